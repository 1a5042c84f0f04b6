package cli

import (
	"strings"
	"testing"

	"github.com/sealmq/sealmq/manage/api"
)

func TestBodiesDoNotCommandATerminal(t *testing.T) {
	const body = "grüß\r\n\x1b]0;x\a\u009b\xff\r\u202e"
	for terminal, want := range map[bool]string{true: "grüß\r\n" + `\x1b]0;x\x07\xc2\x9b\xff\x0d\u202e`, false: body} {
		var stdout, stderr strings.Builder
		o := &Output{Stdout: &stdout, Stderr: &stderr, StdoutTerminal: terminal, StderrTerminal: terminal}
		o.Document(api.Message{Body: []byte(body)})
		o.Say("%s", body)
		if stdout.String() != want || stderr.String() != want+"\n" {
			t.Errorf("%q and %q, want %q", &stdout, &stderr, want)
		}
	}
}

// encoding/json leaves DEL and the controls above it as they are.
func TestJSONDoesNotCommandATerminal(t *testing.T) {
	var stdout strings.Builder
	o := &Output{Stdout: &stdout, StdoutTerminal: true, JSON: true}
	o.Document(api.Message{ContentType: "\x1b\x7f\u009b2J"})
	if !strings.Contains(stdout.String(), `"\u001b\u007f\u009b2J"`) {
		t.Errorf("%q", &stdout)
	}
}

func TestProgressIsNotRepeatedInALog(t *testing.T) {
	var stderr strings.Builder
	o := &Output{Stderr: &stderr, Verbose: true}
	for _, step := range []string{"a", "a", "b", "a"} {
		o.Step("%s", step)
	}
	if stderr.String() != "a\nb\na\n" {
		t.Errorf("%q", &stderr)
	}
}

func TestWrappedProgressIsWiped(t *testing.T) {
	for step, above := range map[string]int{"": 0, "grüß": 0, "12345": 1, "123456789": 2} {
		var stderr strings.Builder
		o := &Output{Stderr: &stderr, StderrTerminal: true, columns: func() int { return 4 }}
		o.Step("%s", step)
		o.Say("done")
		if want := step + "\r\x1b[K" + strings.Repeat("\x1b[A\x1b[K", above) + "done\n"; stderr.String() != want {
			t.Errorf("%q, want %q", &stderr, want)
		}
	}
}
