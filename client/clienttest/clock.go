package clienttest

import (
	"context"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/rig"
)

const day = 24 * time.Hour

// aheadMost is how far the clock can be moved before certificates end.
const aheadMost = pki.LeafLifetime - day

// Now returns the cluster's time, which is the real time plus the sum of all [Cluster.Advance] calls.
func (c *Cluster) Now() time.Time { return c.rig.Now() }

// Advance moves the clock of the nodes, and of their clients in this process, forward by d. The total is limited to 364
// days. The clock keeps running from the new time.
//
// When Advance returns, expired leases have been released, delayed messages that are due are ready, and expired
// messages are no longer delivered. Running receivers have renewed any keys that were due. Deduplication windows and
// rate limits also follow this clock.
//
// The clock jumps, as it does when a machine wakes from sleep. A running handler loses its lease if d is longer than
// the lease. To avoid that, call [Cluster.WaitIdle] first.
//
// Context deadlines, [client.Wait], delays between request retries, pins, the stores of [client.Once] and other
// processes use the real time. Code that computes times itself, as for [client.At], should use [Cluster.Now].
func (c *Cluster) Advance(d time.Duration) {
	c.t.Helper()
	if d < 0 || d > aheadMost-c.rig.Ahead() {
		c.t.Fatalf("clienttest: Advance(%v): the clock can only move forward, and certificates expire after %d "+
			"days in total",
			d, aheadMost/day)
	}
	c.rig.Move(d)
	if !c.hasMajority() {
		return
	}
	c.await("moving the clock", func(ctx context.Context) error {
		if !c.rig.CatchUp(ctx, rig.Nodes) {
			return notYet("no leader has caught up")
		}
		c.rig.CatchUp(ctx, rig.Clients)
		return nil
	})
}

// WaitIdle waits until the mailbox has no ready or leased messages, and returns the mailbox. It may still contain
// delayed messages, dead letters, and messages that wait behind those because of their ordering keys.
//
// With a wildcard pattern, WaitIdle waits for all matching mailboxes, and at least one must exist. The message and byte
// counts in the result are then sums over these mailboxes.
func (c *Cluster) WaitIdle(mailbox string) (m client.Mailbox) {
	c.t.Helper()
	c.await("waiting for the receivers of "+mailbox, func(ctx context.Context) (err error) {
		if m, err = c.counts(ctx, mailbox); err == nil && m.Ready+m.Leased > 0 {
			return notYet(fmt.Sprintf("%d messages are still ready, and %d leased", m.Ready, m.Leased))
		}
		return err
	})
	return m
}

// counts returns a mailbox, or the sums of those that match a pattern.
func (c *Cluster) counts(ctx context.Context, mailbox string) (client.Mailbox, error) {
	if !client.IsPattern(mailbox) {
		return c.admin.ShowMailbox(ctx, mailbox)
	}
	sum := client.Mailbox{Name: mailbox}
	all, err := client.Collect(c.admin.Mailboxes(ctx, client.MailboxFilter{Pattern: mailbox}))
	if err == nil && len(all) == 0 {
		err = notYet("no mailbox matches")
	}
	for _, m := range all {
		sum.Ready, sum.Leased, sum.Parked = sum.Ready+m.Ready, sum.Leased+m.Leased, sum.Parked+m.Parked
		sum.Dead, sum.Expired, sum.Dropped = sum.Dead+m.Dead, sum.Expired+m.Expired, sum.Dropped+m.Dropped
		sum.Bytes, sum.Behind, sum.HeldKeys = sum.Bytes+m.Bytes, sum.Behind+m.Behind, sum.HeldKeys+m.HeldKeys
	}
	return sum, err
}
