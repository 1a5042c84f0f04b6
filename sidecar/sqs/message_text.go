package sqs

import (
	"encoding/binary"
	"unicode/utf8"
)

// text is a JSON string that is decoded to bytes, which saves a copy of each message body.
type text []byte

func (t *text) UnmarshalText(b []byte) error {
	*t = append(text{}, b...)
	return nil
}

// isText reports whether SQS can carry b as a body or as the value of an attribute. It allows the characters of XML.
func isText(b []byte) bool {
	const ones = 0x0101010101010101
	for len(b) > 0 {
		if len(b) >= 8 {
			// The high bit of a byte is set if it is not ASCII, or after the subtraction if it is a control character.
			if w := binary.LittleEndian.Uint64(b); (w|(w-0x20*ones))&(0x80*ones) == 0 {
				b = b[8:]
				continue
			}
		}
		r, size := utf8.DecodeRune(b)
		switch {
		case r < ' ' && r != '\t' && r != '\n' && r != '\r':
			return false
		case r == utf8.RuneError && size == 1, r == 0xfffe, r == 0xffff:
			return false
		}
		b = b[size:]
	}
	return true
}

// isPrintable reports whether s consists of the ASCII characters from first to '~'.
func isPrintable(s string, first byte) bool {
	for i := range len(s) {
		if s[i] < first || s[i] > '~' {
			return false
		}
	}
	return true
}

// escapes has the character that follows the backslash, for each byte that a JSON string must escape.
var escapes = func() (table [256]byte) {
	for c := range ' ' {
		table[c] = 'u'
	}
	table['"'], table['\\'], table['\t'], table['\n'], table['\r'] = '"', '\\', 't', 'n', 'r'
	return table
}()

// appendQuoted appends s, which must be valid UTF-8, as a JSON string.
func appendQuoted[S ~string | ~[]byte](dst []byte, s S) []byte {
	const digits = "0123456789abcdef"
	dst = append(dst, '"')
	start := 0
	for i := range len(s) {
		escape := escapes[s[i]]
		if escape == 0 {
			continue
		}
		dst = append(append(dst, s[start:i]...), '\\', escape)
		if escape == 'u' {
			dst = append(dst, '0', '0', digits[s[i]>>4], digits[s[i]&15])
		}
		start = i + 1
	}
	return append(append(dst, s[start:]...), '"')
}
