package backups

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/storage"
)

// A run retries a failing request for minutes, which is right if the destination is down for all. If only the writing
// node has lost it, another node takes the run over. A periodic test proves nothing, because it may be older than the
// trouble, or have only read.

// handOverAfter is how long a run must have been retrying before other nodes are asked.
const handOverAfter = 15 * time.Second

// trouble is what the leader of the control group knows of a run that is retrying. Only scheduleRuns uses it.
type trouble struct {
	point        [16]byte
	since, asked time.Time
}

// handOverIfCutOff gives a run that has been retrying for a while to a node that can use the destination. That counts
// as a failed attempt, so the last attempt stays where it is.
func (b *Service) handOverIfCutOff(ctx context.Context, run storage.BackupRun, retrying string) {
	t := &b.trouble
	if retrying == "" || t.point != run.Point || t.since.IsZero() {
		*t = trouble{point: run.Point}
		if retrying != "" {
			t.since = time.Now()
		}
		return
	}
	if time.Since(t.since) < handOverAfter || time.Since(t.asked) < collectInterval || run.Failures+1 >= backupTries {
		return
	}
	t.asked = time.Now()
	next := b.findSuccessor(ctx, run.Node, t.since)
	if next == "" {
		return
	}
	err := b.updateRow(ctx, func(row *storage.Backups) error {
		if row.Run != run {
			return errOvertaken
		}
		row.Run.Failures++
		b.assignRun(row, row.Run)
		row.Run.Node = next
		return nil
	})
	if err == nil {
		b.o.Log.Warn("another node takes over the backup, because the writing node cannot use the destination",
			"from", run.Node, "to", next, "err", retrying)
	}
}

// findSuccessor returns a node other than the writer that has passed a whole test of the destination since a time, or
// "". A node without such a test begins one.
func (b *Service) findSuccessor(ctx context.Context, writer string, since time.Time) string {
	address := b.node.Control().Backups().Destination
	for _, node := range b.rankWriters() {
		if node == writer {
			continue
		}
		call := &peerrpc.DestinationCheck{Address: address, WithinMillis: uint64(time.Since(since).Milliseconds())}
		if b.o.Peers.Call(ctx, node, call) == nil && call.Tested && call.Reason == "" {
			return node
		}
	}
	return ""
}
