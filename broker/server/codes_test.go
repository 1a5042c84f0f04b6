package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/wire"
)

// TestEveryCodeHasOne checks that each code of the machine becomes one for clients. A refusal by the machine is
// definite, and the client's code must say so too.
func TestEveryCodeHasOne(t *testing.T) {
	known := 0
	for c := machine.Code(0); !strings.HasPrefix(c.String(), "code_"); c++ {
		known++
		code := wireCode(c)
		done := c == machine.CodeOK || c == machine.CodeDied // a nack that kills has succeeded
		if (code == wire.CodeOK) != done || code == wire.CodeInternal ||
			code.Outcome() != wire.Definite {
			t.Errorf("%v becomes %v", c, code)
		}
	}
	if known != len(wireCodes) {
		t.Errorf("the machine has %d codes, the table %d", known, len(wireCodes))
	}
	if got := wireCode(200); got != wire.CodeInternal {
		t.Errorf("an unknown code becomes %v", got)
	}
}

func TestFailuresSayWhatIsKnown(t *testing.T) {
	s := newFakeNode(t).server()
	for _, x := range []struct {
		err     error
		code    wire.Code
		outcome wire.Outcome
	}{
		{node.ErrStopping, wire.CodeShuttingDown, wire.Definite},
		{node.ErrBusy, wire.CodeOverloaded, wire.Definite},
		{node.ErrTooLarge, wire.CodeTooLarge, wire.Definite},
		{errStale, wire.CodeUnavailable, wire.Definite},
		{fmt.Errorf("wrapped: %w", errNoMailbox), wire.CodeMailboxGone, wire.Definite},
		{codeError(machine.CodeIDConflict), wire.CodeIDConflict, wire.Definite},
		{errors.New("anything"), wire.CodeInternal, wire.Unknown},
	} {
		f := s.toFailure(s.mail[0], x.err)
		if f.Code != x.code || f.Code.Outcome() != x.outcome {
			t.Errorf("%v becomes %v, %v", x.err, f.Code, f.Code.Outcome())
		}
		if (f.RetryAfterMillis != 0) != waitHelps(f.Code) {
			t.Errorf("%v: wait %d ms", x.err, f.RetryAfterMillis)
		}
		if strings.Contains(f.Detail, "anything") {
			t.Errorf("an inner error is told: %q", f.Detail)
		}
	}
	for code := range wire.Codes() {
		if c := wire.Code(code); waitHelps(c) && !c.Retryable() {
			t.Errorf("waiting helps %v, which is not retried", c)
		}
	}
}

func TestClipKeepsTextWhole(t *testing.T) {
	long := strings.Repeat("é", wire.TextBytes)
	got := clipText(long)
	if len(got) > wire.TextBytes || len(got) < wire.TextBytes-1 || !strings.HasPrefix(long, got) {
		t.Errorf("%d bytes, %q", len(got), got[len(got)-4:])
	}
	f := wire.Failure{Code: wire.CodeInternal, Detail: got}
	if err := new(wire.Failure).Decode(f.Append(nil)); err != nil {
		t.Error(err)
	}
}
