package dev

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/cli"
)

func TestClockWatchIsPatientWithRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said strings.Builder
		d := &dev{App: &cli.App{Out: &cli.Output{Stderr: &said}}}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
		defer cancel()
		began, refusals, held := time.Now(), 0, true
		d.watchClock(ctx, func() (bool, error) {
			if time.Since(began) < time.Hour {
				refusals++
				return false, errors.New("refused")
			}
			confirmed := held
			held = false
			return confirmed, nil
		})
		if refusals > 70 {
			t.Errorf("the cluster had to refuse %d confirmations in an hour", refusals)
		}
		lines := strings.Split(strings.TrimSpace(said.String()), "\n")
		if len(lines) != 2 || !strings.Contains(lines[0], "refused") || !strings.Contains(lines[1], "has jumped") {
			t.Errorf("the user was told %q", lines)
		}
	})
}
