package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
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
// A new replica takes a snapshot. When it connects, the leader of each group removes the node's old replica, adds the
// new one without a vote, and gives it a vote once it has everything that is committed: see reconfigure.go.

// Replica returns the name of a replacement replica of a node, such as "n2#1".
func Replica(node string, number uint64) string { return node + "#" + strconv.FormatUint(number, 10) }

// SplitReplica returns the node of a replica, and its number, which is 0 for a node's first replica.
func SplitReplica(replica string) (node string, number uint64) {
	return nodeOf(replica), numberOf(replica)
}

// nodeOf returns the name of a replica's node, such as "n2" for "n2#1".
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

// checkReplica returns an error unless replica is a well-formed name of a replica of node.
func checkReplica(replica, node string) error {
	number := numberOf(replica)
	if replica == node || nodeOf(replica) == node && number > 0 && Replica(node, number) == replica {
		return nil
	}
	return fmt.Errorf("%q is not a replica of node %q", replica, node)
}

// admitRequest asks a leader to admit the replica that sends it.
type admitRequest struct{}

// admitted answers admitRequest: true if the replica has a vote.
type admitted bool

func appendAdmitted(dst []byte, a admitted) []byte { return append(dst, bitIf(bool(a), 1)) }

func parseAdmitted(b []byte) (admitted, error) {
	r := codec.NewReader(b)
	a := admitted(readFlags(&r, 1) != 0)
	return a, finishDecoding(&r, "admission reply")
}

// answerAdmit answers a replica that asks to become a voter. It triggers a reconfiguration, and reports whether the
// replica is already a voter. A node that does not lead refuses. The leader needs no such request, but acts sooner
// after one.
func (g *Group) answerAdmit(from string) (admitted, error) {
	if !g.State().Leading {
		return false, errRefused
	}
	g.host.RosterChanged()
	voter := g.findVoter(nodeOf(from))
	return voter != nil && string(voter.ID) == from, nil
}

// Disowned reports whether the peer on a new connection denies that a replica's node is a member of its cluster. It
// returns false for any other reply, or if there is none. The caller must set the deadline of n and close it.
func Disowned(n net.Conn, cluster [16]byte, replica, by string) bool {
	return errors.Is(sendOfflineHello(newConn(n), cluster, replica, by), errNotMember)
}

// sendOfflineHello performs the handshake on behalf of a replica that is not running, and returns the peer's refusal as
// an error.
func sendOfflineHello(c *conn, cluster [16]byte, replica, to string) error {
	b, err := roundTrip(c, frameHello, frameWelcome, appendHello(nil, hello{
		minVersion: protocolVersion, maxVersion: protocolVersion, channel: channelBulk,
		cluster: cluster, from: replica, to: to,
	}))
	if err != nil {
		return err
	}
	w, err := parseWelcome(b)
	return cmp.Or(err, w.refusal.err())
}

// roundTrip sends a frame on a connection that nothing else uses, and returns the reply. It returns [ErrNotFound] if
// the reply has another type.
func roundTrip(c *conn, typ, reply frameType, payload []byte) ([]byte, error) {
	if _, err := c.net.Write(append(appendHead(nil, head{typ: typ, size: len(payload)}), payload...)); err != nil {
		return nil, err
	}
	h, err := readHead(c.r, headBytes+MaxReplyBytes)
	if err != nil {
		return nil, err
	} else if h.typ != reply {
		return nil, ErrNotFound
	}
	b := make([]byte, h.size)
	_, err = io.ReadFull(c.r, b)
	return b, err
}

// AskOnce is [Host.CallPeer] on a new connection, for a replica that is not running. It returns [ErrReplaced] or
// [ErrRemoved] if the node refuses the replica for that reason. The caller must set the deadline of n and close it.
func AskOnce(n net.Conn, cluster [16]byte, replica, node string, question []byte) ([]byte, error) {
	c := newConn(n)
	if err := sendOfflineHello(c, cluster, replica, node); err != nil {
		return nil, err
	}
	return roundTrip(c, frameCall, frameCallReply, question)
}

// isReplaced reports whether the configuration of any running group has a later replica of the same node.
func (h *Host) isReplaced(replica string) bool {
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
	if h.isReplaced(c.replica) {
		return true
	}
	c.checkedBy.Store(running)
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

// requestAdmission asks to be admitted until this replica has a vote or should have none, because leaders of version
// 0.2.0 admit only replicas that ask. It asks all nodes of the cluster, because the configuration in its snapshot may
// lack the leader: that of a restored cluster has only the restored node.
func (g *Group) requestAdmission() {
	tick := time.NewTicker(g.host.o.Timeout / 2)
	defer tick.Stop()
	for !g.HasVote() {
		if w, ok := g.host.o.Roster.Wanted(g.id); ok && !slices.Contains(w.Voters, g.host.o.Node) {
			return
		}
		for _, node := range g.host.o.Roster.Nodes() {
			if node == g.host.o.Node || !g.host.Reachable(node) {
				continue
			}
			// A node that does not lead refuses at once.
			_, err := g.transport.callNode(node, "", channelControl,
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
	number := uint64(time.Now().UnixMilli())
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
	return forceConfiguration(log, c, log.Term()+1, then)
}

// RecoverWith is like [Recover], but the other surviving replicas keep their data and become learners. The caller must
// ensure that none of their logs is ahead of this one, that term is later than all their terms and that of this log,
// and that their rosters refuse the lost replicas.
func RecoverWith(log Log, replica string, survivors []string, term uint64, then ...[]byte) error {
	members := []Member{{Node: replica, Address: replica, Voter: true}} // the roster has the addresses
	for _, other := range survivors {
		members = append(members, Member{Node: other, Address: other})
	}
	return forceConfiguration(log, configurationOf(members), term, then)
}

// LatestConfiguration returns the last configuration in a log after an applied position, or else that of the position.
func LatestConfiguration(log Log, at Applied) ([]byte, error) {
	for index := log.LastIndex(); index > at.Index; index-- {
		if e, err := log.Entry(index); err != nil || e.Kind == uint8(raft.LogConfiguration) {
			return e.Data, err
		}
	}
	return at.Config, nil
}

// End returns the last entry of the group's log and its latest configuration. Neither needs to be committed. ok is
// false if the log is just being truncated.
func (g *Group) End() (index, term uint64, config []byte, ok bool) {
	index, term, ok = g.lastEntry()
	return index, term, raft.EncodeConfiguration(g.raft.GetConfiguration().Configuration()), ok
}

// forceConfiguration appends a configuration and some commands in a new term, without an election.
func forceConfiguration(log Log, c raft.Configuration, term uint64, then [][]byte) error {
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
