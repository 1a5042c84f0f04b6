package main

import "testing"

func TestBodiesDoNotCommandATerminal(t *testing.T) {
	const body = "grüß\r\n\x1b]0;x\a\u009b\xff\r"
	for o, want := range map[*output]string{
		{stdoutTerminal: true}:             "grüß\r\n" + `\x1b]0;x\x07\xc2\x9b\xff\x0d`,
		{stdoutTerminal: true, json: true}: body,
		{}:                                 body,
	} {
		if got := string(o.harmless([]byte(body))); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
