package raftlog

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/raftlog/journal"
)

// A replica is a node with one data directory. Its log holds what it has voted for and acknowledged. So a node that has
// lost its log must not pass for the replica that it was: it comes back as another replica of the same node. Raft knows
// replicas; certificates, addresses and everything outside this package know nodes. The first replica of a node has the
// node's name, each later one the name, "#" and a number that rises.
//
// A new replica takes a seed. Then it asks the leader of each group to admit it. The leader removes the node's old
// replica, adds the new one without a vote, and gives it a vote once it has everything that is committed.

// Replica returns the name of a replacement replica of a node, such as "n2#1".
func Replica(node string, number uint64) string { return node + "#" + strconv.FormatUint(number, 10) }

func nodeOf[T ~string](replica T) string {
	node, _, _ := strings.Cut(string(replica), "#")
	return node
}

// numberOf returns a replica's number: 0 for the first one, and for anything that is not the name of a replica.
func numberOf[T ~string](replica T) uint64 {
	_, number, _ := strings.Cut(string(replica), "#")
	n, _ := strconv.ParseUint(number, 10, 64)
	return n
}

func checkReplica(replica, node string) error {
	number := numberOf(replica)
	if replica == node || nodeOf(replica) == node && number > 0 && Replica(node, number) == replica {
		return nil
	}
	return fmt.Errorf("%q is not a replica of node %q", replica, node)
}

// askAdmit asks a leader to admit the replica that sends it.
type askAdmit struct{}

// admitted answers askAdmit: true if the replica has a vote.
type admitted bool

func appendAdmitted(dst []byte, a admitted) []byte { return append(dst, bit(bool(a), 1)) }

func parseAdmitted(b []byte) (admitted, error) {
	r := codec.NewReader(b)
	a := admitted(flags(&r, 1) != 0)
	return a, finish(&r, "admission reply")
}

// admit takes the next step towards a vote for the replica that asks. It serves one replica at a time: two would wait
// for each other's change of the configuration.
func (g *Group) admit(from string) (admitted, error) {
	if !g.State().Leading || !g.admitting.TryLock() {
		return false, errRefused
	}
	defer g.admitting.Unlock()
	wait := 5 * g.host.o.Timeout
	var old raft.ServerID
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		switch {
		case nodeOf(s.ID) != nodeOf(from):
		case string(s.ID) == from && s.Suffrage == raft.Voter:
			return true, nil
		case string(s.ID) == from:
			if !g.caughtUp(s) {
				return false, nil
			}
			err := g.awaitChange(g.raft.AddVoter(s.ID, s.Address, 0, wait))
			return err == nil, err
		case numberOf(s.ID) >= numberOf(from):
			g.host.repeated.Warn("rejected a replica that is older than the current member",
				"member", s.ID, "replica", from)
			return false, ErrReplaced
		default:
			old = s.ID
		}
	}
	p := g.host.known(nodeOf(from))
	if p == nil {
		return false, errNotMember
	}
	if tell := g.host.o.Admitting; tell != nil {
		if err := tell(g.id, nodeOf(from), from); err != nil {
			return false, err
		}
	}
	if old != "" {
		g.host.log.Info("replacing a replica", "group", g.id, "old", old, "new", from)
		if err := g.awaitChange(g.raft.RemoveServer(old, 0, wait)); err != nil {
			return false, err
		}
	}
	return false, g.awaitChange(g.raft.AddNonvoter(raft.ServerID(from), raft.ServerAddress(p.addressNow()), 0, wait))
}

// awaitChange waits for a change of the configuration, or until the group has stopped.
func (g *Group) awaitChange(f raft.Future) error {
	endWith(f, g.pipeline.stopped)
	return f.Error()
}

// Disowned reports whether the peer on a new connection denies that node is a member of its cluster. It returns false
// for any other reply, or if there is no reply. The caller must set the connection's deadline and close it.
func Disowned(n net.Conn, cluster [16]byte, node, by string) bool {
	c := newConn(n)
	payload := appendHello(nil, hello{
		minVersion: protocolVersion, maxVersion: protocolVersion, channel: channelBulk,
		cluster: cluster, from: node, to: by,
	})
	if _, err := n.Write(append(appendHead(nil, head{typ: frameHello, size: len(payload)}), payload...)); err != nil {
		return false
	}
	var buf [smallFrameBytes]byte
	h, b, err := c.readSmall(&buf)
	if err != nil || h.typ != frameWelcome {
		return false
	}
	w, err := parseWelcome(b)
	return err == nil && w.refusal == refusedNotMember
}

// replaced reports whether a later replica of the same node is a member.
func (h *Host) replaced(replica string) bool {
	for _, g := range *h.running.Load() {
		for _, s := range g.raft.GetConfiguration().Configuration().Servers {
			if nodeOf(s.ID) == nodeOf(replica) && numberOf(s.ID) > numberOf(replica) {
				return true
			}
		}
	}
	return false
}

// replacedSinceHello reports whether a group that has started after the hello of a connection knows that its replica is
// replaced. A host accepts connections before its groups run, and Raft follows any leader with a later term: without
// this check, a leader among the nodes that [Recover] has given up could overwrite the recovered log.
func (h *Host) replacedSinceHello(c *conn) bool {
	running := h.running.Load()
	if c.checkedBy.Load() == running {
		return false
	}
	if h.replaced(c.replica) {
		return true
	}
	c.checkedBy.Store(running)
	return false
}

// caughtUp waits, at most for the timeout, until a replica has applied everything that was committed at the call. It
// reports whether the replica has.
func (g *Group) caughtUp(s raft.Server) bool {
	index := g.raft.CommitIndex()
	for start := time.Now(); time.Since(start) < g.host.o.Timeout; time.Sleep(g.host.o.Timeout / 20) {
		if at, err := g.transport.standingOf(s.ID, s.Address); err == nil && at.applied >= index {
			return true
		}
	}
	return false
}

// HasVote reports whether this replica is a voter in its latest known configuration of the group.
func (g *Group) HasVote() bool {
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		if string(s.ID) == g.host.o.Replica {
			return s.Suffrage == raft.Voter
		}
	}
	return false
}

// join asks to be admitted until this replica has a vote. It asks all nodes of the cluster, because the configuration
// in its snapshot may lack the leader: that of a restored cluster has only the restored node.
func (g *Group) join() {
	tick := time.NewTicker(g.host.o.Timeout / 2)
	defer tick.Stop()
	for !g.HasVote() {
		for _, m := range g.host.o.Members {
			if m.Node == g.host.o.Node || !g.host.Reachable(m.Node) {
				continue
			}
			// A node that does not lead refuses at once.
			_, err := g.transport.callNode(m.Node, raft.ServerAddress(m.Address), channelControl,
				request{typ: frameAdmit, timeout: 12 * g.host.o.Timeout})
			if err == nil {
				break
			}
		}
		select {
		case <-tick.C:
		case <-g.stop:
			return
		}
	}
	g.host.log.Info("this replica is now a voter", "group", g.id, "replica", g.host.o.Replica)
}

// Recover lets a log continue without the other nodes after the quorum is permanently lost. It appends a configuration
// in which this replica is the only voter. Entries that only the lost nodes had are discarded.
//
// The configuration lists every other node with a higher replica number than it has ever had, so a lost node is
// rejected if it returns with its old data. Each element of then is appended as an entry after the configuration, in
// the same write.
func Recover(log Log, replica string, members []Member, then ...[]byte) error {
	number, term := uint64(time.Now().UnixMilli()), log.Term()+1
	var c raft.Configuration
	for _, m := range members {
		s := raft.Server{
			Suffrage: raft.Nonvoter, ID: raft.ServerID(Replica(m.Node, number)), Address: raft.ServerAddress(m.Address),
		}
		if m.Node == nodeOf(replica) {
			s.Suffrage, s.ID = raft.Voter, raft.ServerID(replica)
		}
		c.Servers = append(c.Servers, s)
	}
	if err := checkConfiguration(c); err != nil {
		return err
	}
	if err := log.SetTerm(term); err != nil {
		return err
	}
	entries := []journal.Entry{{
		Index: log.LastIndex() + 1, Term: term, Kind: uint8(raft.LogConfiguration), Data: raft.EncodeConfiguration(c),
	}}
	for i, data := range then {
		entries = append(entries, journal.Entry{
			Index: entries[i].Index + 1, Term: term, Kind: uint8(raft.LogCommand), Data: data,
		})
	}
	return log.Append(entries)
}
