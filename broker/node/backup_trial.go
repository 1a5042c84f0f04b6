package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
)

const (
	// trialPatience is how long a node may take for its part in a trial. An operator is waiting.
	trialPatience = 12 * time.Second
	trialLook     = 20 * time.Millisecond
)

// trial is this node's part in a [backup.Trial].
type trial struct {
	backup.Trial
	address string
	found   BackupNode // under the checker's lock
}

// answerTrial answers seedTrial. The first question begins the node's part, and later ones fetch the result.
func (c *checker) answerTrial(q *seedQuestion) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.trial != nil && c.trial.ID == q.id {
		return c.trial.found.append(nil)
	}
	t := &trial{backup.Trial{Cluster: c.node.o.Cluster, Signer: q.signer, ID: q.id}, q.address, c.untested()}
	select {
	case c.trials <- t:
		c.trial = t
	default: // the leader asks again
	}
	return t.found.append(nil)
}

// joinTrials does this node's part in trials, for as long as the node runs.
func (c *checker) joinTrials(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-c.trials:
			c.node.tasks.Go(func(context.Context) { c.join(ctx, t) })
		}
	}
}

func (c *checker) join(ctx context.Context, t *trial) {
	n := c.node
	ctx, cancel := context.WithTimeoutCause(ctx, trialPatience, errors.New("the destination does not respond"))
	defer cancel()
	store, err := n.openDestination(t.address)
	if err == nil {
		defer store.Close()
		err = t.Join(ctx, store, n.o.Node)
	}
	if t.address == n.control.Backups().Destination {
		c.note(t.address, c.verdict(err))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	t.found = c.verdict(err)
}

// tryOn has a member take part in a trial, and reads what it has written.
func (c *checker) tryOn(ctx context.Context, m MemberStatus, t *trial, store destination.Store) BackupNode {
	q := seedQuestion{what: seedTrial, id: t.ID, signer: t.Signer, address: t.address}
	found, answered := c.ask(ctx, m, &q)
	// A node that has answered once is running, and must not pass by falling silent.
	for answered && !found.Tested {
		if background.Sleep(ctx, trialLook) != nil {
			return BackupNode{m.Node, true, "the node did not finish the test in time"}
		}
		found, _ = c.ask(ctx, m, &q)
	}
	if found.Tested && !found.fails() {
		if err := t.Confirm(ctx, store, m.Node); err != nil {
			found.Reason = err.Error()
		}
	}
	return found
}

// tryEverywhere tries a destination out from all nodes. It refuses one that a running node cannot use. newest is the
// number of the newest backup that is there.
func (b *Backups) tryEverywhere(ctx context.Context, address string, signer backup.Signer) (
	found destination.Findings, newest uint64, err error) {
	n := b.node
	t := &trial{Trial: backup.Trial{Cluster: n.o.Cluster, Signer: signer, ID: backup.NewID(time.Now())}}
	var store destination.Store
	if found, newest, err = t.Begin(ctx, address); err == nil {
		store, err = n.openDestination(found.Address)
	}
	if err != nil {
		return found, 0, BackupRefusal(fmt.Sprintf("node %s cannot use the destination: %v", n.o.Node, err))
	}
	defer store.Close()
	t.address = found.Address
	members := n.MemberStatuses()
	all := make([]BackupNode, len(members))
	var work sync.WaitGroup
	for i, m := range members {
		work.Go(func() { all[i] = b.checker.tryOn(ctx, m, t, store) })
	}
	work.Wait()
	if slices.ContainsFunc(all, BackupNode.fails) {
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
	b.checker.noteOthers(t.address, slices.DeleteFunc(all, func(v BackupNode) bool { return v.Node == n.o.Node }))
	return found, newest, nil
}

// refusalOf names the result of each node, and the reason of the first that has failed.
func refusalOf(all []BackupNode) BackupRefusal {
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
	first := all[slices.IndexFunc(all, BackupNode.fails)]
	return BackupRefusal(fmt.Sprintf("node %s cannot use the destination (%s): %s", first.Node,
		strings.Join(each, ", "), first.Reason))
}
