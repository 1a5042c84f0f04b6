package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/codec"
)

// Any node may have to make the next backup, or ship the ledger. So each one keeps checking that it can use the
// destination, and the leader of the control group collects what they find.

const (
	// A node reads at the destination every readCheck, and writes every writeCheck, or as often while that fails.
	readCheck  = 15 * time.Second
	writeCheck = 5 * time.Minute
	// checkPatience is how long a check may take. It may have to list all backups.
	checkPatience = 2 * time.Minute
	// othersLook is how often the leader asks the other nodes what they have found.
	othersLook = 2 * time.Second
)

// BackupNode reports whether a node can use the backup destination.
type BackupNode struct {
	Node   string
	Tested bool
	Reason string // why the test failed or was not run; empty if it passed
}

func (v BackupNode) fails() bool { return v.Tested && v.Reason != "" }

func (v BackupNode) append(dst []byte) []byte {
	if v.Tested {
		return append(append(dst, seedVersion, 1), v.Reason...)
	}
	return append(append(dst, seedVersion, 0), v.Reason...)
}

// checker knows whether nodes can use the destination.
type checker struct {
	node   *Node
	trials chan *trial // for joinTrials

	mu      sync.Mutex
	trial   *trial // the latest one
	address string // that found is about
	found   BackupNode
	doubted error // why a run has failed since
	// What the other nodes have said of othersAddress, while this node leads.
	othersAddress string
	others        []BackupNode
}

func (c *checker) verdict(err error) BackupNode {
	if err != nil {
		return BackupNode{c.node.o.Node, true, err.Error()}
	}
	return BackupNode{c.node.o.Node, true, ""}
}

func (c *checker) untested() BackupNode {
	return BackupNode{c.node.o.Node, false, "the node has not run the test yet"}
}

// own returns what this node has last found of a destination.
func (c *checker) own(address string) BackupNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	if address != "" && c.address == address {
		return c.found
	}
	if t := c.trial; t != nil && t.address == address {
		return t.found
	}
	return c.untested()
}

// nodes returns what is known here of all nodes.
func (c *checker) nodes(address string) []BackupNode {
	all := []BackupNode{c.own(address)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.othersAddress == address {
		all = append(all, c.others...)
	}
	slices.SortFunc(all, func(a, b BackupNode) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

// doubt asks for a check now, because a run has failed.
func (c *checker) doubt(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.doubted = err
}

// run checks the destination for as long as the node runs.
func (c *checker) run(ctx context.Context) {
	for background.NextBeat(ctx, reportLook) == nil {
		if row := c.node.control.Backups(); row.Destination != "" && c.node.control.Fresh() {
			c.watch(ctx, row.Destination, backup.SignerOf(row.Secret))
		}
	}
}

// watch checks a destination until there is another one. It keeps the store open, which bounds the threads that a
// hanging share can hold.
func (c *checker) watch(ctx context.Context, address string, signer backup.Signer) {
	n := c.node
	var w *backup.Watch
	var read, written time.Time
	// A share may show a new file late, so a node looks for the backup that was the newest at the check before.
	settled, insist := newestThere(n.control.Backups()), false
	if tried := c.own(address); tried.Tested && !tried.fails() {
		read, written = time.Now(), time.Now()
		c.note(address, tried)
	}
	for ; n.control.Backups().Destination == address && ctx.Err() == nil; background.NextBeat(ctx, reportLook) {
		c.mu.Lock()
		doubted := c.doubted
		c.doubted = nil
		c.mu.Unlock()
		if doubted == nil && time.Since(read) < readCheck {
			continue
		}
		insist = insist || errors.Is(doubted, destination.ErrRefused)
		var err error
		if w == nil {
			var store destination.Store
			if store, err = n.openDestination(address); err == nil {
				defer store.Close()
				w = backup.NewWatch(store, n.o.Cluster, signer, n.o.Node)
			}
		}
		at, stop := n.backups.whileAt(ctx, address)
		check, cancel := context.WithTimeoutCause(at, checkPatience, errors.New("the destination does not respond"))
		if err == nil {
			err = w.Read(check)
		}
		if err == nil && (doubted != nil || c.own(address).fails() || time.Since(written) >= writeCheck) {
			newest := newestThere(n.control.Backups())
			if err = w.Sees(check, min(settled, newest)); err == nil {
				err = w.Write(check, insist)
				settled, written, insist = newest, time.Now(), errors.Is(err, destination.ErrRefused)
			}
		}
		if cancel(); at.Err() == nil {
			read = time.Now()
			c.note(address, c.verdict(err))
		}
		stop()
	}
}

// newestThere returns the number of the newest backup at the present destination, 0 if there is none.
func newestThere(row *machine.Backups) uint64 {
	if row.Newest.TimeMillis == 0 {
		return 0
	}
	return row.Newest.Number
}

func (c *checker) note(address string, found BackupNode) {
	c.mu.Lock()
	failed := c.address == address && c.found.fails()
	c.address, c.found = address, found
	c.mu.Unlock()
	if found.fails() && !failed {
		c.node.log.Warn("this node cannot use the backup destination", "err", found.Reason)
	} else if failed && !found.fails() {
		c.node.log.Info("this node can use the backup destination again")
	}
}

// answerChecked answers seedChecked.
func (c *checker) answerChecked(address string) []byte { return c.own(address).append(nil) }

// ask asks a member for a verdict on a destination.
func (c *checker) ask(ctx context.Context, m MemberStatus, q *seedQuestion) (found BackupNode, answered bool) {
	switch {
	case !m.Reachable:
		return BackupNode{m.Node, false, "the node is down"}, false
	case m.Level != 0 && m.Level < machine.LevelBackupNotes:
		return BackupNode{m.Node, false, "the node runs an older version"}, false
	}
	answer, err := c.node.askNode(ctx, m.Node, q)
	r := codec.NewReader(answer)
	if err != nil || r.U8() != seedVersion {
		return BackupNode{m.Node, false, "the node does not respond"}, false
	}
	return BackupNode{m.Node, r.U8() == 1, string(r.Rest())}, true
}

// askOthers collects what the other nodes have found, while this node leads the control group.
func (c *checker) askOthers(ctx context.Context) {
	n := c.node
	for background.NextBeat(ctx, othersLook) == nil {
		q := seedQuestion{what: seedChecked, address: n.control.Backups().Destination}
		var others []BackupNode
		if q.address != "" && n.control.MustLead() == nil {
			for _, m := range n.MemberStatuses() {
				if m.Node != n.o.Node {
					found, _ := c.ask(ctx, m, &q)
					others = append(others, found)
				}
			}
		}
		c.noteOthers(q.address, others)
	}
}

func (c *checker) noteOthers(address string, others []BackupNode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.othersAddress, c.others = address, others
}
