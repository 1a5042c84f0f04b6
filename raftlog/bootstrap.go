package raftlog

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/raftlog/journal"
)

// maxEntriesPerAppend is how many entries Raft puts into one write of the log, one AppendEntries and one call of the
// machine. A few are enough, because entries are large: see BenchmarkPropose.
const maxEntriesPerAppend = 8

// commitTimeout is how long a leader without new entries waits before it tells followers what is committed.
const commitTimeout = 100 * time.Millisecond

// raftConfig returns the Raft settings for a group. They turn off Raft's own snapshots and log compaction, because
// [Group.Cut] compacts the log. Raft reports gains and losses of leadership on won.
func (h *Host) raftConfig(won chan<- bool, group uint16, stop <-chan struct{}) *raft.Config {
	return &raft.Config{
		ProtocolVersion:          raftProtocol,
		LocalID:                  raft.ServerID(h.o.Replica),
		HeartbeatTimeout:         h.o.Timeout,
		ElectionTimeout:          h.o.Timeout,
		LeaderLeaseTimeout:       h.o.Timeout,
		CommitTimeout:            min(h.o.Timeout/10, commitTimeout),
		MaxAppendEntries:         h.entriesPerAppend,
		BatchApplyCh:             true,
		SnapshotInterval:         24 * time.Hour,
		SnapshotThreshold:        math.MaxUint64,
		TrailingLogs:             math.MaxUint64,
		NotifyCh:                 won,
		NoSnapshotRestoreOnStart: true,
		NoLegacyTelemetry:        true,
		Logger:                   raftLogger{out: h.log, repeated: h.repeated, args: []any{"group", group}, stop: stop},
	}
}

// checkLogMatchesMachine returns [ErrDamaged] unless the log contains the last entry that the state machine has durably
// applied, with the same term, and the state machine has a valid configuration. A machine that has applied nothing
// passes.
func checkLogMatchesMachine(log Log, durable Applied) error {
	if durable.Index == 0 {
		return nil
	}
	if _, err := parseConfiguration(durable.Config); err != nil || durable.ConfigIndex == 0 {
		return fmt.Errorf("%w: the state machine is at index %d but has no configuration", ErrDamaged, durable.Index)
	}
	if last := log.LastIndex(); last < durable.Index {
		return fmt.Errorf("%w: the log ends at index %d, but the state machine has applied %d",
			ErrDamaged, last, durable.Index)
	}
	term, err := log.TermOf(durable.Index)
	if errors.Is(err, journal.ErrNotFound) || err == nil && term != durable.Term {
		return fmt.Errorf("%w: the log has term %d at index %d, but the state machine has term %d",
			ErrDamaged, term, durable.Index, durable.Term)
	}
	return err
}

// bootstrap writes the first entry of a new cluster: its configuration, the same bytes on every node. It does nothing
// if the log has ever been used. A log with term 1 and no entry is still unused: a crash in bootstrap can leave that.
func (h *Host) bootstrap(log Log, durable Applied, store *logStore, stable *stableStore) error {
	voted, _ := log.Vote()
	if durable.Index > 0 || log.LastIndex() > 0 || log.Term() > 1 || voted > 0 {
		return nil
	}
	if err := stable.SetUint64([]byte(keyCurrentTerm), 1); err != nil {
		return err
	}
	return store.StoreLog(&raft.Log{
		Index: 1, Term: 1, Type: raft.LogConfiguration, Data: Configuration(h.o.Members),
	})
}

// Configuration encodes the Raft configuration of a group with these members, as stored in [Applied].
func Configuration(members []Member) []byte {
	return raft.EncodeConfiguration(configurationOf(members))
}

// configurationOf builds a Raft configuration from members, sorted by node name so that every node builds the same one.
func configurationOf(members []Member) raft.Configuration {
	members = slices.Clone(members)
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Node, b.Node) })
	var c raft.Configuration
	for _, m := range members {
		suffrage := raft.Nonvoter
		if m.Voter {
			suffrage = raft.Voter
		}
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: suffrage, ID: raft.ServerID(m.Node), Address: raft.ServerAddress(m.Address),
		})
	}
	return c
}

// campaignAsFirstLeader makes this node the first leader of a group that has never had one. It waits until a majority
// would vote for this node, because a campaign that nobody answers uses up the first term. All other nodes campaign
// after the usual timeout, so a preferred leader that is down costs nothing.
func (g *Group) campaignAsFirstLeader() {
	pause := max(g.host.o.Timeout/50, time.Millisecond)
	for {
		if g.raft.CurrentTerm() != 1 || g.raft.LastIndex() != 1 || g.raft.State() != raft.Follower {
			return
		}
		if g.wouldWinFirstElection() {
			if err := g.transport.campaignNow(); err != nil {
				return
			}
			return
		}
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-g.stop:
			timer.Stop()
			return
		}
	}
}

// wouldWinFirstElection asks every voter for a pre-vote for term 2, and reports whether a majority grants it.
func (g *Group) wouldWinFirstElection() bool {
	voters, granted := 0, make(chan bool, len(g.host.o.Members))
	for _, m := range g.host.o.Members {
		if !m.Voter {
			continue
		}
		voters++
		if m.Node == g.host.o.Node {
			granted <- true
			continue
		}
		g.host.work.Go(func() {
			r := g.transport.sendVoteRequest(raft.ServerID(m.Node), raft.ServerAddress(m.Address), framePreVote,
				vote{term: 2, lastIndex: 1, lastTerm: 1}, g.host.o.Timeout/10)
			granted <- r.granted
		})
	}
	yes := 0
	for range voters {
		if <-granted {
			yes++
		}
		if yes > voters/2 {
			return true
		}
	}
	return false
}
