package node

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// deadWarnings counts the log lines about dead letters.
type deadWarnings struct {
	slog.Handler
	count atomic.Int32
}

func (*deadWarnings) Enabled(context.Context, slog.Level) bool { return true }

func (w *deadWarnings) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "dead letters") {
		w.count.Add(1)
	}
	return nil
}

func TestEndingDeadLettersAreNotLoggedAtEveryCount(t *testing.T) {
	n, warnings := newLoneNode(t), &deadWarnings{Handler: slog.DiscardHandler}
	n.log = slog.New(warnings)
	g := startOn(t, n, crashfs.New()).Mail()[0]
	ending := storage.DeadCounts{All: 1, Soon: 1, MailboxesSoon: 1}
	g.warnOfDead(ending)
	g.warnOfDead(ending)
	if count := warnings.count.Load(); count != 1 {
		t.Errorf("got %d warnings", count)
	}
}
