package node

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/sys/process"
)

// Disk space and memory make a busy node fast: a long journal, spare segments, caches. An idle node gives them back.

const (
	// A node is idle when its mail groups have not applied busyBytes in any idlePoll for idleAfter. The control group
	// does not count, because each backup writes records there that grow with the number of its keys.
	busyBytes = 8 << 10
	idlePoll  = time.Second
	idleAfter = 20 * time.Second
	// tidyBytes is how much must have been written, or have died, before an idle node tidies up again.
	tidyBytes = 4 << 20
)

// watchIdle detects when there has been hardly any mail for a while, and then releases spare disk space and memory. It
// runs until ctx ends.
func (n *Node) watchIdle(ctx context.Context) {
	after, busy := cmp.Or(n.o.Testing.IdleAfter, idleAfter), time.Now()
	written, live, untidy := uint64(0), int64(0), int64(tidyBytes) // a start leaves garbage too
	swept := int64(0)
	for background.NextBeat(ctx, idlePoll) == nil {
		writtenNow, liveNow := n.journal.Stats().FlushedBytes, n.bodies.LiveBytes()
		mailBytes := n.mailBytes.Swap(0)
		if mailBytes >= busyBytes {
			busy = time.Now()
		}
		untidy += int64(writtenNow-written) + max(live-liveNow, 0)
		written, live = writtenNow, liveNow
		idle := time.Since(busy) >= after
		wasIdle := n.idle.Swap(idle)
		if wasIdle != idle {
			process.PauseHugePages(idle)
		}
		if !idle {
			continue
		}
		if !n.disks.Space.OwnIsFull() { // else the spares might not be had again
			n.journal.Rest()
		}
		// The relocator sweeps an idle node only after it has given up segments, which may be after the last tidy.
		if sweptNow := n.stores.SweptBytes(); untidy >= tidyBytes || sweptNow != swept {
			untidy, swept = 0, sweptNow
			if err := n.releaseUnusedResources(ctx); err != nil && ctx.Err() == nil {
				n.fatal(fmt.Errorf("compacting the stores: %w", err))
			}
		}
	}
}

// releaseUnusedResources removes deleted rows and bodies from the disk, empties the caches, and gives their memory to
// the system.
func (n *Node) releaseUnusedResources(ctx context.Context) error {
	if !n.disks.Space.OwnIsFull() { // both take space before they give any
		if err := n.flushStores(ctx); err != nil {
			return err
		}
		if err := n.stores.Shrink(ctx, n.disks.Space.Usage().Free/4); err != nil {
			return err
		}
	}
	n.stores.ForgetBlocks()
	n.host.ForgetEntries()
	runtime.GC() // pooled buffers outlive one collection
	debug.FreeOSMemory()
	return nil
}
