package client

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

// The client's log names no sender and no mailbox, even where it says why a message was not shown.
func TestLogNamesNobody(t *testing.T) {
	f := newFake(t, 1)
	alice := f.client(t, "alice")
	var log bytes.Buffer
	o := f.options(t, "bob")
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	bob := connect(t, o)
	mustCreate(t, bob, "private")
	bob.opts.Pins.Check("alice", key(9))
	mustSend(t, alice, "private", "x")
	bob.Receive(t.Context(), "private")
	bob.Close() // it logs nothing any more
	if !strings.Contains(log.String(), "message not shown") {
		t.Errorf("the log says nothing of the message: %s", &log)
	}
	for _, name := range []string{"alice", "private"} {
		if strings.Contains(log.String(), name) {
			t.Errorf("the log names %s: %s", name, &log)
		}
	}
}
