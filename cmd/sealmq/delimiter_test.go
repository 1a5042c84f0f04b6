package main

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestDelimiterEscapes(t *testing.T) {
	for text, want := range map[string]string{`\r\n`: "\r\n", `\0`: "\x00", `\xff→\\`: "\xff→\\", `\036`: "\x1e"} {
		var d delimiter
		if err := d.Set(text); err != nil || string(d) != want {
			t.Errorf("%s: %q, %v", text, d, err)
		}
	}
	for _, text := range []string{`\`, `\q`, `\x1`, "n"} {
		if new(delimiter).Set(text) == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestEndsOfBodies(t *testing.T) {
	for _, tt := range []struct {
		delimiter        delimiter
		terminal         bool
		sent, want, said string
	}{
		{nil, true, "a|b\n||c\nd", "a\nb\n\nc\nd\n", ""},
		{nil, false, "a|b", "ab", "add --delimiter"},
		{nil, false, "a\n|\x00b", "a\n\x00b", ""},
		{delimiter{}, false, "a|b", "ab", ""},
		{delimiter("\r\n"), false, "a\r\n|b\r|\n", "a\r\nb\r\r\n\n\r\n", ""},
		{delimiter("\r\n"), false, "a\r\nb", "a\r\nb\r\n", "has the delimiter in it"},
	} {
		var stdout, stderr strings.Builder
		out := &output{stdout: &stdout, stderr: &stderr, stdoutTerminal: tt.terminal}
		b := &bodies{out: out, delimiter: tt.delimiter, several: true}
		for body := range strings.SplitSeq(tt.sent, "|") {
			io.Copy(b, iotest.OneByteReader(strings.NewReader(body)))
			b.end()
		}
		said := stderr.String()
		if stdout.String() != tt.want || !strings.Contains(said, tt.said) || tt.said == "" && said != "" {
			t.Errorf("%q: wrote %q, said %q", tt.sent, &stdout, said)
		}
	}
}

func TestInputThatBreaksOffSendsNoHalfMessage(t *testing.T) {
	for end, want := range map[error]int{io.EOF: 2, io.ErrClosedPipe: 1} {
		parts, input := make(chan []byte, 9), io.MultiReader(strings.NewReader("a,b"), iotest.ErrReader(end))
		err := splitInput(t.Context(), input, delimiter(","), parts)
		if len(parts) != want || (err == nil) != (end == io.EOF) {
			t.Errorf("%v: %d parts, %v", end, len(parts), err)
		}
	}
}
