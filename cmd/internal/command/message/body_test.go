package message

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/cli"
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
		{delimiter("\r\n"), false, "a\r\nb", "a\r\nb\r\n", "contains the delimiter"},
	} {
		var stdout, stderr strings.Builder
		out := &cli.Output{Stdout: &stdout, Stderr: &stderr, StdoutTerminal: tt.terminal}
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

// split returns the messages of an input with a | behind each, and what was said about it.
func split(ctx context.Context, input io.Reader, end string) (messages, said string, err error) {
	var stderr strings.Builder
	e := &sendEach{send: &send{App: &cli.App{Out: &cli.Output{Stderr: &stderr}}, delimiter: delimiter(end)}}
	parts := make(chan part, 9)
	err = e.split(ctx, input, parts)
	for range len(parts) {
		messages += string((<-parts).body) + "|"
	}
	return messages, stderr.String(), err
}

func TestInputThatBreaksOffSendsNoHalfMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for end, want := range map[error]string{io.EOF: "a|b|", io.ErrClosedPipe: "a|"} {
			got, _, err := split(t.Context(), io.MultiReader(strings.NewReader("a,b"), iotest.ErrReader(end)), ",")
			if got != want || (err == nil) != (end == io.EOF) {
				t.Errorf("%v: %s, %v", end, got, err)
			}
		}
	})
}

// Ctrl-C also ends the program that fills the pipe, and the end of the pipe may be noticed before the signal.
func TestSignalJustBehindTheEndOfTheInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		soon := func() context.Context {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(10*time.Millisecond, cancel)
			return ctx
		}
		got, _, err := split(soon(), strings.NewReader("whole,hal"), ",")
		if got != "whole|" || !errors.Is(err, context.Canceled) {
			t.Errorf("parts: %s, %v", got, err)
		}
		if _, err := io.ReadAll(interruptible(soon(), strings.NewReader("hal"))); !errors.Is(err, context.Canceled) {
			t.Errorf("a large body: %v", err)
		}
	})
}

func TestLinesAsWindowsSavesThem(t *testing.T) {
	for _, tt := range []struct{ input, end, want, said string }{
		{"\ufeffa\r\n\ufeffb\r\n", "\r\n", "a|\ufeffb|", ""},
		{"a\r\nb\r\n", "\n", "a|b|", ""},
		{"a\nb\r\n", "\n", "a|b|", ""},
		{"a\nb\n\n", "\n", "a|b|", ""},
		{"\ufeff\r\na\r\n\r\nb\r", "\n", "a|b|", ""},
		{"a\r\n\r\nb\r\n\r\n", "\r\n", "a|b|", ""},
		{"b\xe4r \x00 \n \t\n", "\n", "b\xe4r \x00 |", ""},
		{"a\r,,b", ",", "a\r||b|", ""},
		{"a\nb\n", "\r\n", "", `--delimiter '\n'`},
		{"a\rb\r", "\n", "", `'\r' for lines`},
		{"a\rb\nc", "\n", "a\rb|c|", "line break"},
		{"\xff\xfea\x00\r\x00\n\x00", "\n", "", "UTF-16"},
		{"\xfe\xff\x00a\x00\r\x00\n", "\r\n", "", "UTF-16"},
		{"\xff\xfe\r,\ufeff,", ",", "\xff\xfe\r|\ufeff|", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			got, said, err := split(t.Context(), strings.NewReader(tt.input), tt.end)
			if err != nil {
				said = err.Error()
			}
			if got != tt.want || tt.said == "" && said != "" || tt.said != "" && strings.Count(said, tt.said) != 1 {
				t.Errorf("%q: %q, and said %q", tt.input, got, said)
			}
		})
	}
}

// The number is a part of the idempotency key, so it must not depend on which lines are sent.
func TestEmptyLinesKeepTheirNumbers(t *testing.T) {
	e, parts := &sendEach{send: &send{delimiter: delimiter("\n")}}, make(chan part, 2)
	if err := e.split(t.Context(), strings.NewReader("\na\n\nb\n"), parts); err != nil {
		t.Fatal(err)
	}
	if a, b := <-parts, <-parts; a.number != 2 || b.number != 4 {
		t.Errorf("got %d and %d", a.number, b.number)
	}
}
