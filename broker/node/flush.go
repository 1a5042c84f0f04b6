package node

import (
	"context"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
)

const (
	// flushEvery and flushBytes bound what a restart replays from the journal.
	flushEvery = 30 * time.Second
	flushBytes = 256 << 20
	// flushPoll is how often the node looks whether a flush is due.
	flushPoll = time.Second
)

// flushPeriodically flushes the stores every flushEvery, or earlier if the journal has grown by flushBytes. So a
// restart has little to replay, and an idle node gives its memory back.
func (n *Node) flushPeriodically(ctx context.Context) {
	last, lastBytes := time.Now(), n.journal.Stats().FlushedBytes
	for background.NextBeat(ctx, flushPoll) == nil {
		written := n.journal.Stats().FlushedBytes
		if !isFlushDue(written-lastBytes, time.Since(last)) {
			continue
		}
		last, lastBytes = time.Now(), written
		if err := n.flushStores(ctx); err != nil && ctx.Err() == nil {
			n.fatal(fmt.Errorf("flushing the stores: %w", err))
		}
	}
}

// isFlushDue reports whether the stores must be flushed, given the journal's growth and the time since the last flush.
func isFlushDue(bytes uint64, after time.Duration) bool {
	return bytes > 0 && (bytes >= flushBytes || after >= flushEvery)
}

// flushStores makes everything that was applied durable in the stores.
func (n *Node) flushStores(ctx context.Context) error {
	for g := range n.heldReplicas() {
		if err := g.machine.WriteOut(); err != nil {
			return err
		}
	}
	return n.stores.Flush(ctx)
}

// drainL0 moves the stores' files out of level 0 while the journal grows, until ctx ends: see [storage.Stores.DrainL0].
// It may have to wait for other compactions, so it is not part of flushPeriodically.
func (n *Node) drainL0(ctx context.Context) {
	for last := uint64(0); background.NextBeat(ctx, flushPoll) == nil; {
		written := n.journal.Stats().FlushedBytes
		if written == last || n.disks.Space.OwnIsFull() {
			continue
		}
		last = written
		if moved, err := n.stores.DrainL0(ctx); err != nil && ctx.Err() == nil {
			n.fatal(fmt.Errorf("compacting the stores: %w", err))
		} else if moved > 0 {
			n.log.Debug("moved files out of L0", "files", moved)
		}
	}
}
