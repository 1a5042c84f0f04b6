package main

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// harmless returns a body as it may be written to stdout. A terminal would obey control characters that another service
// has sent, so there they become escapes, as do bytes that are not text.
func (o *output) harmless(body []byte) []byte {
	if !o.stdoutTerminal || o.json {
		return body
	}
	var shown []byte
	for len(body) > 0 {
		r, size := utf8.DecodeRune(body)
		layout := r == '\n' || r == '\t' || r == '\r' && len(body) > 1 && body[1] == '\n'
		for _, b := range body[:size] {
			if unicode.IsControl(r) && !layout || r == utf8.RuneError && size == 1 {
				shown = fmt.Appendf(shown, `\x%02x`, b)
			} else {
				shown = append(shown, b)
			}
		}
		body = body[size:]
	}
	return shown
}
