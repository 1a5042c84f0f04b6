package main

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// TestEveryAnswerHasAnExitCode fails if a code of the protocol has no exit code, or if its exit code has changed,
// because scripts depend on them.
func TestEveryAnswerHasAnExitCode(t *testing.T) {
	var b bytes.Buffer
	for n := 1; n < wire.Codes(); n++ {
		code := wire.Code(n)
		if _, known := fail.NodeExits[code]; !known {
			t.Errorf("nodeExits lacks %v", code)
		}
		answer := &client.Error{Code: client.Code(code.String()), Outcome: code.Outcome()}
		exit := fail.Explain(answer).Exit
		if !slices.ContainsFunc(fail.ExitCodes, func(e fail.ExitCode) bool { return e.Code == exit }) {
			t.Errorf("`sealmq help exit-codes` does not explain %d", exit)
		}
		fmt.Fprintf(&b, "%s %d\n", code, exit)
	}
	golden(t, "exits.golden", b.Bytes())
}
