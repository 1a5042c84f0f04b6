package main

import (
	"bytes"
	"errors"
	"strconv"
	"strings"
)

// delimiter is the value of --delimiter: what ends a message in a stream of several. It is nil if the flag is not
// given.
type delimiter []byte

func (d *delimiter) Type() string   { return "string" }
func (d *delimiter) String() string { return string(*d) }

// Set reads escapes, because shells pass a line feed only with trouble, and a zero byte not at all.
func (d *delimiter) Set(text string) error {
	if text == "n" || text == "0" || text == "t" || text == "rn" {
		return errors.New(`the shell has probably removed a backslash: write it in quotes, as in '\n'`)
	}
	*d = delimiter{}
	for text != "" {
		if text[0] != '\\' {
			*d, text = append(*d, text[0]), text[1:]
		} else if r, wide, rest, err := strconv.UnquoteChar(text, 0); err == nil && !wide {
			*d, text = append(*d, byte(r)), rest
		} else if rest, zero := strings.CutPrefix(text, `\0`); zero {
			*d, text = append(*d, 0), rest
		} else {
			return errors.New(`the escapes are \n, \r, \t, \0, \\ and \xHH`)
		}
	}
	return nil
}

// bodies writes the bodies of messages to stdout, each in any number of writes and then its end.
type bodies struct {
	out       *output
	delimiter delimiter
	several   bool // more than one may come

	tail   []byte // the last bytes of this body, as many as the delimiter has
	inside bool   // this body has the delimiter before its end
	binary bool
	warned bool
}

func (b *bodies) ending() []byte {
	if b.delimiter == nil {
		return []byte("\n")
	}
	return b.delimiter
}

func (b *bodies) Write(part []byte) (int, error) {
	if end := b.ending(); len(end) > 0 && len(part) > 0 {
		b.tail = append(b.tail, part...)
		b.inside = b.inside || bytes.Contains(b.tail[:len(b.tail)-1], end)
		b.tail = append(b.tail[:0], b.tail[max(0, len(b.tail)-len(end)):]...)
		b.binary = b.binary || bytes.IndexByte(part, 0) >= 0
	}
	if err := b.out.body(part); err != nil {
		return 0, err
	}
	return len(part), nil
}

// end ends a body with the delimiter, or on a terminal with a line feed, unless it has that end already.
func (b *bodies) end() error {
	ended, inside, text := bytes.Equal(b.tail, b.ending()), b.inside, !b.binary
	b.tail, b.inside, b.binary = b.tail[:0], false, false
	if b.delimiter == nil && !b.out.stdoutTerminal {
		if b.several && text && !ended {
			b.warn(`nothing is written between the messages: for a line each, add --delimiter '\n'`)
		}
		return nil
	}
	if inside && !b.out.stdoutTerminal {
		b.warn("a message has the delimiter in it, and will be read as several: choose another one, or -o json")
	}
	if ended {
		return nil
	}
	return b.out.body(b.ending())
}

func (b *bodies) warn(text string) {
	if !b.warned {
		b.warned = true
		b.out.say("%s", text)
	}
}

// write writes a whole body.
func (b *bodies) write(body []byte) error {
	if _, err := b.Write(body); err != nil {
		return err
	}
	return b.end()
}
