// Package node runs the Raft groups of one cluster member. It connects each group's log to its state machine, proposes
// commands, keeps the cluster's time, balances the leaderships, and compares its state with the other nodes.
//
// The node's other subjects are packages in broker/internal. Package datadir has the data directory, and headers
// encrypts stored session headers. The packages backups, bodies, disks, erasure, membership and snapshot are services.
// Each sees the node through an interface, which a file named *_service.go implements. peer_requests.go routes the
// requests of other nodes. Package broker/restore works on a node that is stopped.
//
// The package must not depend on client connections, requests or authorization. Those belong to package server, which
// is built on this package.
//
// # Flow
//
// [Open] locks the data directory and creates the services. [Node.Start] installs a snapshot if one is needed, opens
// the journal and the stores, starts the groups, and then starts the background tasks, which startTasks lists.
//
// A command goes from [Group.Propose] to the group's proposer, which batches commands into entries and stamps each
// entry with the time. Raft commits the entry, every replica applies it to its state machine, and the proposer passes
// each outcome to its [Completion]. A message's body stays inside its entry, from which [Mail.Body] reads it.
//
// A [MailGroup] exists for every mail group. It has a replica, a [Mail], only while this node holds the group.
//
// # Locks
//
// There is no lock for the whole node. Most mutexes guard only the fields beside them. These have further rules:
//
//   - proposer.mu is held while a command is encoded and its precondition is checked, and is taken before clock.mu.
//     Completions run without it.
//   - MailGroup.mu is held while the function of [MailGroup.Follow] runs.
//   - A pin (see Node.pinMail) keeps a replica from stopping. Whoever keeps one for long must watch Group.life.
//
// # Invariants
//
//   - The stores may lag behind the journal, whose entries a start replays.
//   - Other nodes can call before the groups have started. A handler that needs the groups checks Node.joined first.
//   - [Group.MustLead] fails until the node has compared its clock with the other nodes.
//   - A group below [release.FloorLevel] gets no command from this node but the one that raises it.
//   - All background tasks have returned before the logs and the stores are closed.
package node

import (
	"iter"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/backups"
	"github.com/sealmq/sealmq/broker/internal/bodies"
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/disks"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/snapshot"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// Node is a running node.
type Node struct {
	o        Options
	log      *slog.Logger
	repeated *throttle.Log // for log lines that others can cause, or that repeat as long as something lasts
	opened   time.Time
	clock    *clock
	metrics  *metrics

	dir     *datadir.Dir
	peers   *datadir.PeerKeys
	journal *journal.Journal
	stores  *storage.Stores
	// journalLimit is how large the journal may be before its oldest segments are given up.
	journalLimit int64
	storeSizes   *background.Reading[[]storage.Metrics]
	keyedQuota   keyedQuota
	idle         atomic.Bool  // there has been hardly any mail for a while
	mailBytes    atomic.Int64 // of the entries that mail groups have applied since watchIdle last looked
	checksums    checksums
	alike        *settingsComparison

	snapshots  *snapshot.Service
	membership *membership.Service
	backups    *backups.Service
	bodies     *bodies.Service
	keys       *Keys
	erasures   *Erasures
	disks      *disks.Monitor

	quorumReads QuorumReads

	rpc  *peerrpc.Client
	host *raftlog.Host
	// newestHost is host or, before the node has joined, the one with which it copies a snapshot.
	newestHost atomic.Pointer[raftlog.Host]
	control    *Control
	mail       []*MailGroup                 // groups 1 to N
	joined     atomic.Pointer[[]*MailGroup] // the same, set when the groups that this node holds have started

	tasks        *background.Group // all background work
	fromSnapshot atomic.Bool       // it has started with a snapshot
	noClients    atomic.Bool       // see SetAdmitsClients
	stopping     atomic.Bool
	leaving      atomic.Bool // for a restart
	wiped        atomic.Bool // its keys are destroyed
	fatalOnce    sync.Once
	snapshotOnce sync.Once
	closeOnce    sync.Once
}

// Control returns the control group.
func (n *Node) Control() *Control { return n.control }

// MailGroups returns all mail groups, which are numbered from 1, whether this node holds them or not.
func (n *Node) MailGroups() []*MailGroup { return n.mail }

// Mail returns this node's replicas of mail groups. The node may drop any of them at any time.
func (n *Node) Mail() []*Mail { return slices.Collect(n.heldReplicas()) }

// pinMail returns this node's replica of a mail group, or nil if it has none. The replica runs until unpin is called. A
// caller that needs it for long must give up when [Group.life] ends.
func (n *Node) pinMail(group uint16) (g *Mail, unpin func()) {
	if group == controlGroup || int(group) > len(n.mail) {
		return nil, func() {}
	}
	g = n.mail[group-1].replica.Load()
	if g == nil || !g.pin() {
		return nil, func() {}
	}
	return g, g.unpin
}

// pinGroup is like pinMail, but also accepts the control group.
func (n *Node) pinGroup(group uint16) (*Group, func()) {
	if group == controlGroup {
		return &n.control.Group, func() {}
	}
	g, unpin := n.pinMail(group)
	if g == nil {
		return nil, unpin
	}
	return &g.Group, unpin
}

// heldReplicas iterates over this node's replicas of mail groups. Each is pinned while the body of the loop runs.
func (n *Node) heldReplicas() iter.Seq[*Mail] {
	return func(yield func(*Mail) bool) {
		for _, group := range n.mail {
			g := group.replica.Load()
			if g == nil || !g.pin() {
				continue
			}
			more := yield(g)
			g.unpin()
			if !more {
				return
			}
		}
	}
}

// heldGroups iterates over the control group and then over this node's replicas of mail groups, which it pins as
// heldReplicas does.
func (n *Node) heldGroups() iter.Seq[*Group] {
	return func(yield func(*Group) bool) {
		if !yield(&n.control.Group) {
			return
		}
		for g := range n.heldReplicas() {
			if !yield(&g.Group) {
				return
			}
		}
	}
}

// anyGroup reports whether a condition is true for any group that this node holds.
func (n *Node) anyGroup(is func(*Group) bool) bool {
	for g := range n.heldGroups() {
		if is(g) {
			return true
		}
	}
	return false
}

// startedGroups returns the groups that have started: fewer than all if the node failed to start.
func (n *Node) startedGroups() []*Group {
	if n.control == nil || n.control.proposer == nil {
		return nil
	}
	return slices.Collect(n.heldGroups())
}

// Ready reports whether the node can serve requests. A node is ready when every group in which it votes has a
// known leader and has reached the floor, its grants are up to date, and it has compared its clock with the other
// nodes.
func (n *Node) Ready() bool {
	if n.joined.Load() == nil {
		return false
	}
	isUnready := func(g *Group) bool {
		return (g.Leader() == "" || g.isBelowFloor()) && (g.id == controlGroup || n.votesIn(g.id))
	}
	if n.anyGroup(isUnready) {
		return false
	}
	return n.control.Fresh() && n.clock.compared.Load() && !n.stopping.Load()
}

// Incarnation returns a number that changes when the cluster is restored from a backup. Clients use it to detect a
// restore.
func (n *Node) Incarnation() uint64 { return n.dir.Incarnation() }

// Stop marks the node as shutting down. The node stops reporting ready and cancels long-running work, but it continues
// to serve requests.
func (n *Node) Stop() { n.stopping.Store(true) }

// Stopping reports whether the node is shutting down.
func (n *Node) Stopping() bool { return n.stopping.Load() }

// NowMillis returns this node's time in Unix milliseconds. If the local clock is wrong, the time is corrected from the
// clocks of the other nodes.
func (n *Node) NowMillis() int64 { return n.clock.now() }

// ClockAhead returns how far this node's wall clock is ahead of the other nodes, or 0 if it is within the tolerance.
func (n *Node) ClockAhead() time.Duration { return -n.clock.offset() }

// Opened returns when this node was opened.
func (n *Node) Opened() time.Time { return n.opened }

// Files returns the number of table files in the stores and the number of journal segments. The node must have started.
func (n *Node) Files() (tables, segments int) { return n.stores.Tables(), n.journal.Stats().Segments }

// fatal tells Options.Fatal which error ends the node. Only the first error counts.
func (n *Node) fatal(err error) {
	n.fatalOnce.Do(func() {
		err = datadir.ExplainFatal(n.dir.Path, err)
		datadir.CorrectCureFor(err, len(n.Members()))
		n.o.Fatal(err)
	})
}
