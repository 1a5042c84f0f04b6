package dev

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/cli"
)

func TestStartWaitsUntilANodeFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said strings.Builder
		d := &dev{App: &cli.App{Out: &cli.Output{Stderr: &said}}, failed: make(chan error, 1)}
		ctx, finish := d.watchStart(t.Context(), "n1/log")
		time.Sleep(time.Hour)
		if _, limited := ctx.Deadline(); ctx.Err() != nil || !limited {
			t.Errorf("after an hour: error %v, deadline %t", ctx.Err(), limited)
		}
		broken := errors.New("the disk is broken")
		d.failed <- broken
		synctest.Wait()
		if ctx.Err() == nil {
			t.Error("the start still waits for a node that has failed")
		}
		if err := finish(); !errors.Is(err, broken) {
			t.Errorf("the start ended with %v", err)
		}
		if strings.Count(said.String(), "n1/log") != 1 {
			t.Errorf("the user was told %q", &said)
		}
	})
}
