//go:build unix

package prove

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"
)

// term is the time that one node leads a group.
type term struct{ Group, Term uint64 }

// leaders returns who has led each group in each term, according to the nodes' logs.
func (c *cluster) leaders() map[term]string {
	all := map[term]string{}
	for _, n := range slices.Concat(c.Nodes, c.former) {
		for line := range strings.Lines(string(read(n.LogFile()))) {
			var said struct {
				term
				Msg, Leader string
			}
			if json.Unmarshal([]byte(line), &said) == nil && said.Msg == "leader changed" {
				all[said.term] = said.Leader
			}
		}
	}
	return all
}

// leader returns the node that led a group last.
func (c *cluster) leader(group uint64) (name string) {
	last := uint64(0)
	for in, leader := range c.leaders() {
		if in.Group == group && in.Term > last {
			last, name = in.Term, leader
		}
	}
	return name
}

// disturb kills one or two nodes, shuts them down, or stops them for a while, which may be shorter or longer than a
// leader is believed. It returns which of these it did, once all nodes run again.
func (c *cluster) disturb(rng *rand.Rand) (how string) {
	c.t.Helper()
	names := []string{"n1", "n2", "n3"}
	rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	names = names[:1+rng.IntN(2)]
	switch how = []string{"killed", "stopped", "shut down"}[rng.IntN(3)]; how {
	case "killed":
		for _, name := range names {
			must(c.t, c.Kill(name))
		}
	case "stopped":
		c.signal(names, syscall.SIGSTOP)
		time.Sleep(time.Duration(100+rng.IntN(3000)) * time.Millisecond)
		c.signal(names, syscall.SIGCONT)
	case "shut down":
		c.shutDown(names)
	}
	c.start()
	return how
}

// shutDown makes nodes finish what they have begun, and waits until they have ended.
func (c *cluster) shutDown(names []string) {
	c.t.Helper()
	pids := c.PIDs()
	c.signal(names, syscall.SIGTERM)
	for _, name := range names {
		for syscall.Kill(pids[name], 0) == nil {
			time.Sleep(time.Millisecond)
		}
		must(c.t, c.Kill(name)) // so that the cluster knows that the node has ended
	}
}

// goOn makes a stopped node continue after a while.
func (c *cluster) goOn(name string, after time.Duration) {
	pid := c.PIDs()[name]
	time.AfterFunc(after, func() { syscall.Kill(pid, syscall.SIGCONT) })
}
