package message

import (
	"io"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestStderrTailKeepsTheEnd(t *testing.T) {
	for _, word := range []string{"caf\351 ", "caf\u00e9 ", "cafe "} {
		s := stderrTail{to: io.Discard}
		io.WriteString(&s, strings.Repeat(word, 300)+"THE-END\n")
		if text := s.text(); !strings.HasSuffix(text, "THE-END") || len(text) > stderrTailBytes ||
			!utf8.ValidString(text) {
			t.Errorf("the end of %q is %q", word, text)
		}
	}
}
