package backups

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/schema"
)

// Any node may have to make the next backup, or ship the ledger. So each one keeps checking that it can use the
// destination, and the leader of the control group collects what they find.

const (
	// checkTimeout is how long a check may take.
	checkTimeout = 2 * time.Minute
	// collectInterval is how often the leader asks the other nodes what they have found.
	collectInterval = 2 * time.Second
)

// NodeResult reports whether a node can use the backup destination.
type NodeResult struct {
	Node   string
	Tested bool
	Reason string // why the test failed or was not run; empty if it passed
}

// fails reports whether the node has tested the destination and cannot use it.
func (v NodeResult) fails() bool { return v.Tested && v.Reason != "" }

// verdict returns the result in the form that nodes send each other.
func (v NodeResult) verdict() peerrpc.Verdict {
	return peerrpc.Verdict{Tested: v.Tested, Reason: v.Reason}
}

// checker knows whether nodes can use the destination.
type checker struct {
	*env
	trials chan *trial // for joinTrials

	mu      sync.Mutex
	trial   *trial // the latest one
	address string // the destination that this node has tested last
	found   NodeResult
	runErr  error // the error of a run that has failed since that test
	// wholeAt is when the last test of that destination began that has read and written, and has passed.
	wholeAt time.Time
	// The results of the other nodes for othersAddress. Only the leader of the control group has them.
	othersAddress string
	others        []NodeResult
}

// resultOf returns this node's result for a test that has ended with err.
func (c *checker) resultOf(err error) NodeResult {
	if err != nil {
		return NodeResult{c.o.Self, true, err.Error()}
	}
	return NodeResult{c.o.Self, true, ""}
}

// untestedResult returns this node's result for a destination that it has not tested yet.
func (c *checker) untestedResult() NodeResult {
	return NodeResult{c.o.Self, false, "the node has not run the test yet"}
}

// ownResult returns the result of this node's last test of a destination.
func (c *checker) ownResult(address string) NodeResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	if address != "" && c.address == address {
		return c.found
	}
	if t := c.trial; t != nil && t.address == address {
		return t.found
	}
	return c.untestedResult()
}

var errOtherRun = errors.New("another node's run cannot use the destination")

// recentResult is ownResult for a whole test that began within some time. Without one, it asks for such a test.
func (c *checker) recentResult(address string, within time.Duration) NodeResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.address == address && time.Since(c.wholeAt) <= within {
		return c.found
	}
	c.runErr = cmp.Or(c.runErr, errOtherRun)
	return c.untestedResult()
}

// allResults returns the known results of all nodes for a destination, sorted by node.
func (c *checker) allResults(address string) []NodeResult {
	all := []NodeResult{c.ownResult(address)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.othersAddress == address {
		all = append(all, c.others...)
	}
	slices.SortFunc(all, func(a, b NodeResult) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

// requestCheck asks for a check now, because a run has failed.
func (c *checker) requestCheck(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.runErr = err
}

// run checks the destination for as long as the node runs.
func (c *checker) run(ctx context.Context) {
	for background.NextBeat(ctx, idlePoll) == nil {
		if row := c.node.Control().Backups(); row.Destination != "" && c.node.Control().Fresh() {
			c.watchDestination(ctx, row.Destination, backup.SignerOf(row.Secret))
		}
	}
}

// watchDestination checks a destination until there is another one. It keeps the store open, which bounds the threads
// that a hanging share can hold.
func (c *checker) watchDestination(ctx context.Context, address string, signer backup.Signer) {
	var w *backup.Watch
	var read, written time.Time
	// A share may show a new file late, so a node looks for the backup that was the newest at the check before.
	settled := newestAtDestination(c.node.Control().Backups())
	insist := false
	if tried := c.ownResult(address); tried.Tested && !tried.fails() {
		read = time.Now()
		written = time.Now()
		c.recordResult(address, tried)
	}
	for ; c.node.Control().Backups().Destination == address && ctx.Err() == nil; background.NextBeat(ctx, idlePoll) {
		c.mu.Lock()
		runErr := c.runErr
		c.runErr = nil
		c.mu.Unlock()
		if runErr == nil && time.Since(read) < backup.ReadCheck {
			continue
		}
		insist = insist || errors.Is(runErr, destination.ErrRefused)
		var err error
		if w == nil {
			var store destination.Store
			store, err = c.openDestination(address)
			if err == nil {
				defer store.Close()
				w = backup.NewWatch(store, c.o.Cluster, signer, c.o.Self)
			}
		}
		began, whole := time.Now(), false
		at, stop := c.whileDestination(ctx, address)
		check, cancel := context.WithTimeoutCause(at, checkTimeout, errors.New("the destination does not respond"))
		if err == nil {
			err = w.Read(check)
		}
		if err == nil && (runErr != nil || c.ownResult(address).fails() || time.Since(written) >= backup.WriteCheck) {
			newest := newestAtDestination(c.node.Control().Backups())
			err = w.Sees(check, min(settled, newest))
			if err == nil {
				err = w.Write(check, insist)
				whole = err == nil
				settled = newest
				written = time.Now()
				insist = errors.Is(err, destination.ErrRefused)
			}
		}
		cancel()
		if at.Err() == nil {
			read = time.Now()
			c.recordResult(address, c.resultOf(err))
			if whole {
				c.noteWholeTest(began)
			}
		}
		stop()
	}
}

// newestAtDestination returns the number of the newest backup at the present destination, 0 if there is none.
func newestAtDestination(row *machine.Backups) uint64 {
	if row.Newest.TimeMillis == 0 {
		return 0
	}
	return row.Newest.Number
}

// recordResult stores this node's result for a destination, and logs when the destination begins or ceases to fail.
func (c *checker) recordResult(address string, found NodeResult) {
	c.mu.Lock()
	failed := c.address == address && c.found.fails()
	if c.address != address {
		c.wholeAt = time.Time{}
	}
	c.address = address
	c.found = found
	c.mu.Unlock()
	if found.fails() && !failed {
		c.o.Log.Warn("this node cannot use the backup destination", "err", found.Reason)
	} else if failed && !found.fails() {
		c.o.Log.Info("this node can use the backup destination again")
	}
}

func (c *checker) noteWholeTest(began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wholeAt = began
}

// HandleCheck reports the result of this node's last test of a destination.
func (b *Service) HandleCheck(_ string, call *peerrpc.DestinationCheck) error {
	if call.WithinMillis == 0 {
		call.Verdict = b.checker.ownResult(call.Address).verdict()
	} else {
		call.Verdict = b.checker.recentResult(call.Address, schema.DurationOf(call.WithinMillis)).verdict()
	}
	return nil
}

// askMember sends a call to a member. reply must be the verdict within that call.
func (c *checker) askMember(ctx context.Context, m membership.MemberStatus, call peerrpc.Call,
	reply *peerrpc.Verdict) (found NodeResult, answered bool) {
	if !m.Reachable {
		return NodeResult{m.Node, false, "the node is down"}, false
	}
	if c.o.Peers.Call(ctx, m.Node, call) != nil {
		return NodeResult{m.Node, false, "the node does not respond"}, false
	}
	return NodeResult{m.Node, reply.Tested, reply.Reason}, true
}

// collectResults collects what the other nodes have found, while this node leads the control group.
func (c *checker) collectResults(ctx context.Context) {
	for background.NextBeat(ctx, collectInterval) == nil {
		call := &peerrpc.DestinationCheck{Address: c.node.Control().Backups().Destination}
		var others []NodeResult
		if call.Address != "" && c.node.Control().MustLead() == nil {
			for _, m := range c.node.MemberStatuses() {
				if m.Node != c.o.Self {
					found, _ := c.askMember(ctx, m, call, &call.Verdict)
					others = append(others, found)
				}
			}
		}
		c.recordOthers(call.Address, others)
	}
}

// recordOthers stores the results of the other nodes for a destination.
func (c *checker) recordOthers(address string, others []NodeResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.othersAddress = address
	c.others = others
}
