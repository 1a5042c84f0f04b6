package clienttest

import (
	"context"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client/admin"
)

// Nodes returns the names of all nodes: n1, n2 and so on.
func (c *Cluster) Nodes() []string {
	var names []string
	for _, n := range c.tree.Nodes {
		names = append(names, n.Name)
	}
	return names
}

// Leader returns the name of the node that serves the mailboxes. If an election is in progress, Leader waits for it.
func (c *Cluster) Leader() string {
	c.t.Helper()
	if !c.hasMajority() {
		c.t.Fatal("clienttest: there is no leader, because too many nodes were killed: call Revive first")
	}
	return c.awaitLeaders()
}

// Kill simulates a crash of the named nodes, or of all nodes if none is named. The cluster is unavailable while it has
// no quorum.
func (c *Cluster) Kill(nodes ...string) {
	c.t.Helper()
	if len(nodes) == 0 {
		nodes = c.running()
	}
	for _, name := range nodes {
		c.must(c.tree.Kill(name), "Kill")
		c.down.Store(name, true)
	}
}

// Revive restarts all killed nodes with their existing data, and returns when they are serving.
func (c *Cluster) Revive() {
	c.t.Helper()
	c.do("starting the nodes", c.tree.Start)
	c.down.Clear()
	c.Advance(0) // the clock may have been moved meanwhile
}

// Restart simulates a crash of all nodes and restarts them with their existing data.
func (c *Cluster) Restart() {
	c.t.Helper()
	c.Kill()
	c.Revive()
}

// Failover kills the leader, waits until another node has taken over, and returns the name of the killed node. It first
// revives any killed nodes, so it can be called repeatedly.
func (c *Cluster) Failover() (killed string) {
	c.t.Helper()
	if len(c.tree.Nodes) < 3 {
		c.t.Fatal("clienttest: a failover requires three nodes: use StartWith(t, Options{Nodes: 3})")
	}
	c.Revive()
	killed = c.Leader()
	c.Kill(killed)
	c.awaitLeaders()
	return killed
}

func (c *Cluster) running() []string {
	return slices.DeleteFunc(c.Nodes(), func(name string) bool {
		_, down := c.down.Load(name)
		return down
	})
}

func (c *Cluster) hasMajority() bool { return len(c.running()) > len(c.tree.Nodes)/2 }

// awaitLeaders waits until every group has a leader that runs, and all features. It returns the leader of the one mail
// group.
func (c *Cluster) awaitLeaders() (leader string) {
	c.t.Helper()
	c.await("waiting for a leader", func(ctx context.Context) error {
		s, err := admin.New(c.admin).Status(ctx)
		if err != nil {
			return notYet(err.Error())
		}
		level := 0
		for _, n := range s.Nodes {
			level = max(level, n.Level)
		}
		for _, g := range s.Groups {
			if leader = g.Leader; !slices.Contains(c.running(), leader) || g.Level < level {
				return notYet(fmt.Sprintf("group %d is led by %q, at level %d of %d", g.Group, leader, g.Level, level))
			}
		}
		return nil
	})
	return leader
}
