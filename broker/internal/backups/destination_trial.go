package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// trialTimeout is how long a node may take for its part in a trial. An operator is waiting.
	trialTimeout = 12 * time.Second
)

// trial is this node's part in a [backup.Trial].
type trial struct {
	backup.Trial
	address string
	found   NodeResult // under the checker's lock
}

// destinationSetup changes with each "backup init" that a node takes part in, and with the destination.
type destinationSetup struct {
	address string
	trial   *trial
}

// setupOf returns a value that identifies a destination together with this node's latest trial.
func (c *checker) setupOf(address string) destinationSetup {
	c.mu.Lock()
	defer c.mu.Unlock()
	return destinationSetup{address, c.trial}
}

// HandleTrial starts this node's part in a trial at the first call, and reports the result so far at every call.
func (b *Service) HandleTrial(_ string, call *peerrpc.DestinationTrial) error {
	call.Verdict = b.checker.enterTrial(call).verdict()
	return nil
}

// enterTrial queues this node's part in a trial, unless it has done so before, and returns the result so far.
func (c *checker) enterTrial(call *peerrpc.DestinationTrial) NodeResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.trial != nil && c.trial.ID == call.ID {
		return c.trial.found
	}
	t := &trial{backup.Trial{Cluster: c.o.Cluster, Signer: call.Signer, ID: call.ID}, call.Address, c.untestedResult()}
	select {
	case c.trials <- t:
		c.trial = t
	default: // the leader asks again
	}
	return t.found
}

// joinTrials does this node's part in trials, for as long as the node runs.
func (c *checker) joinTrials(ctx context.Context) {
	trials := background.NewGroup(ctx)
	defer trials.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-c.trials:
			trials.Go(func(ctx context.Context) { c.joinTrial(ctx, t) })
		}
	}
}

// joinTrial carries out this node's test of a trial's destination, and stores the result in the trial.
func (c *checker) joinTrial(ctx context.Context, t *trial) {
	ctx, cancel := context.WithTimeoutCause(ctx, trialTimeout, errors.New("the destination does not respond"))
	defer cancel()
	store, err := c.openDestination(t.address)
	if err == nil {
		defer store.Close()
		err = t.Join(ctx, store, c.o.Self)
	}
	if t.address == c.node.Control().Backups().Destination {
		c.recordResult(t.address, c.resultOf(err))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	t.found = c.resultOf(err)
}

// runTrialOn has a member take part in a trial, and reads what it has written.
func (c *checker) runTrialOn(ctx context.Context, m membership.MemberStatus, t *trial,
	store destination.Store) NodeResult {
	call := &peerrpc.DestinationTrial{ID: t.ID, Signer: t.Signer, Address: t.address}
	found, answered := c.askMember(ctx, m, call, &call.Verdict)
	// A node that has answered once is running, and must not pass by falling silent.
	for answered && !found.Tested {
		if beat.Sleep(ctx, fastPoll) != nil {
			return NodeResult{m.Node, true, "the node did not finish the test in time"}
		}
		found, _ = c.askMember(ctx, m, call, &call.Verdict)
	}
	if found.Tested && !found.fails() {
		if err := t.Confirm(ctx, store, m.Node); err != nil {
			found.Reason = err.Error()
		}
	}
	return found
}

// tryDestination tries a destination out from all nodes. It refuses one that a running node cannot use. newest is the
// number of the newest backup that is there.
func (b *Service) tryDestination(ctx context.Context, address string, signer backup.Signer, least uint64) (
	found destination.Findings, newest uint64, err error) {
	t := &trial{Trial: backup.Trial{Cluster: b.o.Cluster, Signer: signer, ID: backup.NewID(time.Now())}}
	var store destination.Store
	found, newest, err = t.Begin(ctx, address, least)
	if err == nil {
		store, err = b.openDestination(found.Address)
	}
	if err != nil {
		return found, 0, Refusal(fmt.Sprintf("node %s cannot use the destination: %v", b.o.Self, err))
	}
	defer store.Close()
	t.address = found.Address
	members := b.node.MemberStatuses()
	all := make([]NodeResult, len(members))
	var work sync.WaitGroup
	for i, m := range members {
		work.Go(func() { all[i] = b.checker.runTrialOn(ctx, m, t, store) })
	}
	work.Wait()
	if slices.ContainsFunc(all, NodeResult.fails) {
		t.Withdraw(ctx, store)
		return found, 0, refusalOf(all)
	}
	for _, v := range all {
		if v.Tested {
			found.Notes = append(found.Notes, fmt.Sprintf("Node %s can read from and write to the destination.",
				v.Node))
		} else {
			found.Notes = append(found.Notes, fmt.Sprintf("Node %s was not tested: %s.", v.Node, v.Reason))
		}
	}
	b.checker.recordOthers(t.address, slices.DeleteFunc(all, func(v NodeResult) bool { return v.Node == b.o.Self }))
	return found, newest, nil
}

// refusalOf names the result of each node, and the reason of the first that has failed.
func refusalOf(all []NodeResult) Refusal {
	var each []string
	for _, v := range all {
		switch {
		case v.fails():
			each = append(each, v.Node+" fails")
		case v.Tested:
			each = append(each, v.Node+" works")
		default:
			each = append(each, v.Node+" was not tested")
		}
	}
	first := all[slices.IndexFunc(all, NodeResult.fails)]
	return Refusal(fmt.Sprintf("node %s cannot use the destination (%s): %s", first.Node,
		strings.Join(each, ", "), first.Reason))
}
