package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// sendEach is send --delimiter: it sends each part of the input as a message, as soon as the part is whole.
type sendEach struct {
	*send
	mailbox string
	options []client.SendOption

	read, stored, duplicates int
	failedAt                 int // the number of the first message that failed
	failed                   error
}

// partsAhead is how many parts are read while earlier ones wait for their answers.
const partsAhead = 128

func (e *sendEach) run(ctx context.Context, input io.Reader) error {
	ctx, stop := untilSignal(ctx)
	defer stop()
	c, err := e.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	sender, parts := c.Sender(e.mailbox), make(chan []byte, partsAhead)
	var unread error
	go func() {
		defer close(parts)
		unread = e.split(ctx, input, parts)
	}()
	for more := true; more && e.failed == nil; {
		var first []byte
		select {
		case <-ctx.Done():
			e.fail(e.read+1, context.Canceled)
		case first, more = <-parts:
			if !more {
				e.fail(e.read+1, unread)
			} else if err := e.round(context.WithoutCancel(ctx), sender, first, parts); err != nil {
				return err
			}
		}
	}
	if e.failed != nil {
		return e.failure(needs(wire.ActionSend, e.mailbox, c, e.maybeStored(e.mailbox, e.failed)))
	}
	if e.duplicates > 0 {
		e.out.say("%d message(s) are stored, %d of them from before: nothing was sent twice", e.stored, e.duplicates)
	} else {
		e.out.say("%d message(s) are stored", e.stored)
	}
	return nil
}

// round sends a part and those that wait behind it. Its error is that of stdout.
func (e *sendEach) round(ctx context.Context, sender *client.Sender, first []byte, parts <-chan []byte) error {
	ctx, cancel := e.request(ctx)
	defer cancel()
	bodies, began := [][]byte{first}, time.Now()
	for n := len(parts); n > 0 && e.stored > 0; n-- { // the first goes alone, so that a refusal comes only once
		bodies = append(bodies, <-parts)
	}
	var pending []*client.Pending
	for i, body := range bodies {
		options := e.options
		if e.key != "" {
			options = append(slices.Clip(options), client.Key(fmt.Sprintf("%s/%d", e.key, e.read+i+1)))
		}
		pending = append(pending, sender.Send(ctx, body, options...))
	}
	for i, p := range pending {
		sent, err := p.Wait(context.WithoutCancel(ctx)) // it ends at its own deadline, with the reason
		if e.read++; err != nil {
			e.fail(e.read, err)
			continue
		}
		if e.stored++; sent.Duplicate {
			e.duplicates++
		}
		if e.out.json {
			if err := e.out.document(sentOf(e.mailbox, sent, len(bodies[i]), began)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *sendEach) fail(number int, err error) {
	if e.failed == nil {
		e.failedAt, e.failed = number, err
	}
}

// failure says how far the input has come.
func (e *sendEach) failure(err error) error {
	if e.stored == 0 {
		return err
	}
	p := explain(err)
	if p.exit != exitUnknown {
		p.exit = exitPartial
	}
	text := fmt.Sprintf("message %d: %s; all before it are stored", e.failedAt, p.message)
	if later := e.stored - (e.failedAt - 1); later > 0 {
		text += fmt.Sprintf(", and %d of the next %d", later, e.read-e.failedAt)
	}
	return &failure{exit: p.exit, code: p.code, message: text, hint: p.hint, err: err}
}

// split passes on the parts of the input without their delimiters. The last one needs none.
func (e *sendEach) split(ctx context.Context, input io.Reader, parts chan<- []byte) error {
	scanner, end := bufio.NewScanner(input), e.delimiter
	scanner.Buffer(make([]byte, 64<<10), wire.BodyBytes+len(end))
	scanner.Split(func(data []byte, last bool) (int, []byte, error) {
		if part, _, found := bytes.Cut(data, end); found {
			return len(part) + len(end), part, nil
		}
		if last && len(data) > 0 && scanner.Err() == nil {
			return len(data), data, trueEnd(ctx)
		}
		return 0, nil, nil
	})
	for first := true; scanner.Scan(); first = false {
		part := bytes.Clone(scanner.Bytes())
		if first && (string(end) == "\n" || string(end) == "\r\n") {
			var err error
			if part, err = e.firstLine(part); err != nil {
				return err
			}
		}
		select {
		case parts <- part:
		case <-ctx.Done():
			return context.Canceled
		}
	}
	if errors.Is(scanner.Err(), bufio.ErrTooLong) {
		return usage("no delimiter within 1 MiB, the most that a message may have with --delimiter")
	}
	return scanner.Err()
}

// firstLine returns the first line of a text without its byte-order mark, and tells if its end is not the delimiter.
func (e *sendEach) firstLine(line []byte) ([]byte, error) {
	switch {
	case bytes.HasPrefix(line, []byte{0xff, 0xfe}), bytes.HasPrefix(line, []byte{0xfe, 0xff}):
		return nil, usage("the input is in UTF-16, whose lines end otherwise: save it as UTF-8")
	case len(e.delimiter) == 1 && bytes.ContainsRune(line, '\r'):
		e.out.say(`the first line has a \r, which is sent with it: for lines as Windows ends them, ` +
			`give --delimiter '\r\n'`)
	case bytes.ContainsRune(line, '\n'):
		e.out.say(`the first message has several lines: if they end without \r, give --delimiter '\n'`)
	}
	return bytes.TrimPrefix(line, []byte("\ufeff")), nil
}
