package raftlog

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/internal/codec"
)

// progressRequest and readIndexRequest are requests that this package answers itself: Raft knows nothing of them.
type (
	progressRequest  struct{}
	readIndexRequest struct{}
)

// progress is a node's term in a group, and the index up to which it has applied the log.
type progress struct{ term, applied uint64 }

// readIndex is an index no lower than that of any entry committed before the leader was asked.
type readIndex uint64

func appendProgress(dst []byte, s progress) []byte {
	return codec.AppendU64(codec.AppendU64(dst, s.term), s.applied)
}

func parseProgress(b []byte) (progress, error) {
	r := codec.NewReader(b)
	s := progress{term: r.U64(), applied: r.U64()}
	return s, finishDecoding(&r, "standing")
}

func appendReadIndex(dst []byte, index readIndex) []byte { return codec.AppendU64(dst, uint64(index)) }

func parseReadIndex(b []byte) (readIndex, error) {
	r := codec.NewReader(b)
	index := readIndex(r.U64())
	return index, finishDecoding(&r, "read index")
}

// ReadIndex returns an index that is at least as high as every entry committed before the call. A node that has applied
// the log up to that index can serve linearizable reads. ReadIndex asks the leader, which confirms its leadership with
// a majority. Raft's leader lease is not sufficient, because a process that was suspended would still consider its
// lease valid.
func (g *Group) ReadIndex(ctx context.Context) (uint64, error) {
	index, err := runWithContext(ctx, func() (readIndex, error) {
		term, leader, leads := g.leadership.current()
		switch {
		case leads:
			return g.leaderReadIndex()
		case leader == "":
			return 0, fmt.Errorf("%w: group %d has no known leader in term %d", ErrUnconfirmed, g.id, term)
		}
		// The leader may take up to the timeout to ask a majority.
		b, err := g.transport.call(raft.ServerID(leader), g.replicaAddress(leader), channelControl,
			request{typ: frameReadIndex, timeout: 2 * g.host.o.Timeout})
		if err != nil {
			return 0, fmt.Errorf("asking node %s: %w", leader, err)
		}
		return parseReadIndex(b)
	})
	return uint64(index), err
}

// AwaitApplied waits until this node has applied the log up to an index.
func (g *Group) AwaitApplied(ctx context.Context, index uint64) error {
	for {
		moved := g.logs.unapplied.nextAdvance()
		if g.Status().Applied >= index {
			return nil
		}
		select {
		case <-moved:
		case <-time.After(internalEntriesLook):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// internalEntriesLook is how often AwaitApplied looks for Raft's own entries, which never reach the state machine.
const internalEntriesLook = 20 * time.Millisecond

// Witness is what one replica contributes to a quorum read. If a leader and a majority of its voters are in the same
// term, no later leader was elected before they were asked.
type Witness struct {
	Replica string
	Term    uint64
	Voters  []string // empty unless the replica leads in Term, and has applied the entries of all earlier terms
}

// Witness returns this replica's part of a quorum read.
func (g *Group) Witness() Witness {
	led := g.State()
	w := Witness{Replica: g.host.o.Replica, Term: g.raft.CurrentTerm()}
	if led.Leading && led.Term == w.Term {
		for _, s := range g.listVoters() {
			w.Voters = append(w.Voters, string(s.ID))
		}
	}
	return w
}

// listVoters returns the voters of the latest configuration that this replica knows.
func (g *Group) listVoters() (voters []raft.Server) {
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s)
		}
	}
	return voters
}

// AppliedBy asks another node for its applied index in this group.
func (g *Group) AppliedBy(ctx context.Context, node string) (uint64, error) {
	s, err := runWithContext(ctx, func() (progress, error) {
		for _, s := range g.raft.GetConfiguration().Configuration().Servers {
			if nodeOf(s.ID) == node {
				return g.transport.fetchProgress(s.ID, s.Address)
			}
		}
		return progress{}, errNotMember
	})
	if err != nil {
		return 0, fmt.Errorf("asking node %s: %w", node, err)
	}
	return s.applied, nil
}

// runWithContext runs ask in a goroutine and returns its result. If ctx ends first, it returns the cause and leaves ask
// running.
func runWithContext[T any](ctx context.Context, ask func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	answers := make(chan answer, 1)
	go func() {
		value, err := ask()
		answers <- answer{value, err}
	}()
	select {
	case a := <-answers:
		return a.value, a.err
	case <-ctx.Done():
		var none T
		return none, context.Cause(ctx)
	}
}

// answerRequest dispatches a peer's request about this group to its handler or to Raft, and returns the response. gone
// is closed when the peer's connection dies.
func (g *Group) answerRequest(from string, command any, gone <-chan struct{}) (any, error) {
	switch c := command.(type) {
	case installRequest:
		return g.answerInstall(from, c)
	case admitRequest:
		return g.answerAdmit(from)
	case progressRequest:
		return g.localProgress(), nil
	case readIndexRequest:
		return g.leaderReadIndex()
	case *raft.RequestPreVoteRequest:
		return g.answerPreVote(from, c, gone)
	case *raft.RequestVoteRequest:
		return g.answerVote(from, c, gone)
	}
	return g.transport.deliverPeerCommand(from, command, gone)
}

// localProgress returns this node's current term and applied index in the group.
func (g *Group) localProgress() progress {
	return progress{term: g.raft.CurrentTerm(), applied: g.logs.unapplied.appliedIndex(g.raft.AppliedIndex())}
}

// leaderReadIndex returns the durable commit index for a linearizable read, after a quorum has confirmed that this node
// still leads. It returns [ErrNotLeader] until the leader has applied an entry of its own term, because it does not
// know before then what earlier leaders have committed.
func (g *Group) leaderReadIndex() (readIndex, error) {
	s := g.State()
	if !s.Leading {
		return 0, ErrNotLeader
	}
	index := readIndex(min(g.raft.CommitIndex(), g.logs.unsynced.durableIndex()))
	if !g.confirmLeadership(s.Term) {
		return 0, fmt.Errorf("%w: this node in term %d", ErrUnconfirmed, s.Term)
	}
	return index, nil
}

// confirmLeadership asks the voters for their terms, and reports whether a majority is still in the given term. If so,
// no other leader was elected before the call, because its voters would be in a later term.
func (g *Group) confirmLeadership(term uint64) bool {
	voters := g.listVoters()
	confirms := make(chan bool, len(voters))
	for _, s := range voters {
		if string(s.ID) == g.host.o.Replica {
			confirms <- g.raft.CurrentTerm() == term
			continue
		}
		go func() {
			at, err := g.transport.fetchProgress(s.ID, s.Address)
			confirms <- err == nil && at.term == term
		}()
	}
	needed := len(voters)/2 + 1
	for open := len(voters); open >= needed && needed > 0; open-- {
		if <-confirms {
			needed--
		}
	}
	return needed == 0
}

// replicaAddress returns a replica's address in the group's configuration.
func (g *Group) replicaAddress(replica string) raft.ServerAddress {
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		if string(s.ID) == replica {
			return s.Address
		}
	}
	return ""
}
