package bench

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/manage/local"
)

// Nodes are the processes of a cluster that the benchmark started.
type Nodes struct {
	Cluster   *local.Cluster
	Placement Placement // the CPU of each node and of the client; nil if they are not pinned
	// Sockets are where the nodes report their allocations: see [Profiler.Serve]. Without them, Usage has none.
	Sockets []string
	// AddOperator adds an operator to a restored cluster, with a context that uses it.
	AddOperator func(*local.Cluster) error

	operator client.Options
	spent    Usage // by processes that were killed
}

// NewNodes pins each node of a running cluster to a CPU, so that the nodes interfere with each other as little as
// possible. operator holds the options of a client that may query the cluster's status.
func NewNodes(c *local.Cluster, operator client.Options) *Nodes {
	n := &Nodes{Cluster: c, operator: operator}
	var names []string
	for _, node := range c.Nodes {
		names = append(names, node.Name)
	}
	n.Placement = ChoosePlacement(names)
	if n.Placement.Keep(c.PIDs()) != nil { // the system does not allow it
		n.Placement = nil
	}
	return n
}

// Usage returns what the nodes have used so far.
func (n *Nodes) Usage() (Usage, error) {
	var pids []int
	for _, pid := range n.Cluster.PIDs() {
		pids = append(pids, pid)
	}
	u, err := UsageOf(pids, n.dirs())
	if err == nil {
		u.AllocatedBytes, err = Allocated(n.Sockets)
	}
	u.CPU += n.spent.CPU
	u.WrittenBytes += n.spent.WrittenBytes
	return u, err
}

func (n *Nodes) dirs() (dirs []string) {
	for _, node := range n.Cluster.Nodes {
		dirs = append(dirs, node.Options.DataDir)
	}
	return dirs
}

// forgetPages makes the system drop the nodes' files from its memory.
func (n *Nodes) forgetPages() error { return forgetPages(n.dirs()) }

// kill ends nodes at once, without letting them finish anything.
func (n *Nodes) kill(names ...string) error {
	pids := n.Cluster.PIDs()
	for _, name := range names {
		if u, err := processUsage(pids[name]); err == nil {
			n.spent.CPU += u.CPU
			n.spent.WrittenBytes += u.WrittenBytes
		}
		if err := n.Cluster.Kill(name); err != nil {
			return err
		}
	}
	return nil
}

func (n *Nodes) killAll() error {
	for _, node := range n.Cluster.Nodes {
		if err := n.kill(node.Name); err != nil {
			return err
		}
	}
	return nil
}

// start starts the nodes that are not running, and returns when all nodes are ready.
func (n *Nodes) start(ctx context.Context) error {
	if err := n.Cluster.Start(ctx); err != nil {
		return err
	}
	return n.Placement.Keep(n.Cluster.PIDs())
}

// hang suspends a node, and leaves its threads a moment to stop.
func (n *Nodes) hang(name string) error {
	defer time.Sleep(100 * time.Millisecond)
	return n.Cluster.Suspend(name)
}

// leader returns the node that leads a mailbox, and its term. It waits for one.
func (n *Nodes) leader(ctx context.Context, c *client.Client, mailbox string) (node string, term uint64, err error) {
	for err == nil {
		m, failed := c.ShowMailbox(ctx, mailbox) // fails if no leader comes
		if failed != nil {
			return "", 0, failed
		}
		s, failed := admin.New(c).Status(ctx)
		if failed != nil {
			return "", 0, failed
		}
		for _, g := range s.Groups {
			if g.Group == m.Group && g.Leader != "" {
				return g.Leader, g.Term, nil
			}
		}
		err = beat.Sleep(ctx, caughtUpEvery)
	}
	return "", 0, err
}

// caughtUpEvery is how often catchUp asks the cluster how far its nodes are.
const caughtUpEvery = 10 * time.Millisecond

// catchUp returns when a node has applied everything that was committed at the time of the call.
func (n *Nodes) catchUp(ctx context.Context, c *client.Client, node string) error {
	first, err := admin.New(c).Status(ctx)
	for s := first; err == nil; s, err = admin.New(c).Status(ctx) {
		behind := false
		for _, g := range s.Groups {
			for _, then := range first.Groups {
				behind = behind || then.Group == g.Group && g.Applied[node] < then.Commit
			}
		}
		if !behind {
			return nil
		}
		if err := beat.Sleep(ctx, caughtUpEvery); err != nil {
			return err
		}
	}
	return err
}
