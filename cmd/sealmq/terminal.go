package main

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// harmless returns text as it may be written to a terminal, which would obey control characters that another service
// has sent. They become escapes, as do bytes that are not text and marks that turn a line around. JSON gets escapes of
// its own kind, and means what it meant.
func harmless(text []byte, json bool) []byte {
	shown := make([]byte, 0, len(text))
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		layout := r == '\n' || r == '\t' || r == '\r' && len(text) > 1 && text[1] == '\n'
		control := unicode.IsControl(r) && !layout || r == utf8.RuneError && size == 1
		switch {
		case control && json, r >= '\u202a' && unicode.Is(unicode.Bidi_Control, r):
			shown = fmt.Appendf(shown, `\u%04x`, r)
		case control:
			for _, b := range text[:size] {
				shown = fmt.Appendf(shown, `\x%02x`, b)
			}
		default:
			shown = append(shown, text[:size]...)
		}
		text = text[size:]
	}
	return shown
}
