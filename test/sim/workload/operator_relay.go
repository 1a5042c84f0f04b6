package workload

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	jobRelayed  = world.Declare("job passed to another group during a backup")
	jobRestored = world.Declare("passed job found in an exact backup")
)

// maxHops bounds the CPU time of a relay.
const maxHops = 30

// A relay passes one job back and forth between two mailboxes. It acknowledges the job only after the next send is
// confirmed, so the job is in one of the mailboxes at every instant.
type relay []*mailbox

// startRelay creates a relay with its job, and runs it from the start of a backup until stop is called. It returns nil
// if a fault prevents that.
func (t *turn) startRelay() (r relay, stop func()) {
	groups := t.world.Groups()
	first := t.rng.IntN(groups)
	for len(r) < 2 {
		owner, suffix := t.owners[0], fmt.Sprint("relay-", t.serial.Add(1))
		if int(server.GroupOf(owner.name+"."+suffix, groups)) == 1+(first+len(r))%groups {
			r = append(r, t.declare(owner, suffix, model.Settings{TTL: longTTL, Lease: 5 * time.Second}))
		}
	}
	if !t.ensure(r[0]) || !t.ensure(r[1]) || !t.sendPlain(r[0].owner, r[0]) {
		return nil, func() {}
	}
	ctx, cancel := context.WithCancel(t.ctx)
	worker := t.fork()
	var running sync.WaitGroup
	running.Go(func() {
		for !t.world.BackupRunning() && world.Sleep(ctx, 20*time.Millisecond) {
		}
		for hop := 0; hop < maxHops && ctx.Err() == nil && worker.passJob(r[hop%2], r[1-hop%2]); hop++ {
			if groups > 1 {
				t.world.Count(jobRelayed)
			}
		}
	})
	return r, func() {
		cancel()
		running.Wait()
	}
}

// passJob moves a job to another mailbox, and reports whether every step was confirmed.
func (t *turn) passJob(from, to *mailbox) bool {
	jobs, _ := t.pull(from.owner, model.Request{From: from.name, Max: 1}, time.Second)
	return len(jobs) == 1 && t.sendPlain(from.owner, to) && t.conclude(jobs[0], model.Ack, 0)
}

// checkExact restores the latest backup, which calls itself exact, and requires the job of the relay in it.
func (t *turn) checkExact(r relay) {
	restored := t.rehearse()
	hasJob := func(m restore.RestoredMailbox) bool {
		return (m.Name == r[0].name || m.Name == r[1].name) && m.Ready > 0
	}
	switch {
	case restored == nil:
	case !slices.ContainsFunc(restored.Mailboxes, hasJob):
		t.world.Failf("an exact backup lacks the job that passed between %s and %s", r[0].name, r[1].name)
	case restored.Done > 0:
		t.world.Failf("an exact backup lacks the bodies of %d messages", restored.Done)
	default:
		t.world.Count(jobRestored)
	}
}
