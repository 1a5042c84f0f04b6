package raftlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/raftlog/journal"
)

// Raft does not help a follower that lacks entries which its leader has cut: InstallSnapshot sends no state, only the
// first entry of the leader's log. If the follower does not have that entry, it needs a snapshot: the group's state. It
// takes the snapshot from another node, piece by piece and not through Raft, while the group does not run. This package
// does not know what a snapshot holds: questions and answers are opaque.

// MaxReplyBytes is the maximum size of a reply to [Host.CallPeer].
const MaxReplyBytes = MaxBodyBytes

// maxCallBytes is the maximum size of a request to [Options.ServePeer]. Versions up to 0.2.0 accept only 1 KiB.
const maxCallBytes = 1<<20 + smallFrameBytes

// installRequest tells a follower the first entry of the leader's log, after Raft has found no entry that both have.
type installRequest struct{ index, term uint64 }

// hasEntry answers installRequest. If it is true, Raft goes on after that entry. If not, the follower needs a snapshot,
// and has learned so from the question.
type hasEntry bool

type (
	callRequest []byte
	callReply   []byte
)

func appendInstallRequest(dst []byte, a installRequest) []byte {
	return codec.AppendU64(codec.AppendU64(dst, a.index), a.term)
}

func parseInstallRequest(b []byte) (installRequest, error) {
	r := codec.NewReader(b)
	a := installRequest{index: r.U64(), term: r.U64()}
	return a, finishDecoding(&r, "first entry of a log")
}

func appendHasEntry(dst []byte, has hasEntry) []byte { return append(dst, bitIf(bool(has), 1)) }

func parseHasEntry(b []byte) (hasEntry, error) {
	r := codec.NewReader(b)
	has := hasEntry(readFlags(&r, 1) != 0)
	return has, finishDecoding(&r, "entry lookup reply")
}

// answerInstall reports to the leader whether this follower has the first entry of the leader's log. If not, it calls
// Options.Lacking, because the follower needs a snapshot transfer. It refuses any sender but the current leader.
func (g *Group) answerInstall(from string, a installRequest) (hasEntry, error) {
	if _, leader := g.leader(); leader != from {
		return false, errRefused
	}
	if g.localProgress().applied >= a.index {
		return true, nil
	}
	var l raft.Log
	err := g.logs.GetLog(a.index, &l)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return false, err
	}
	has := hasEntry(err == nil && l.Term == a.term)
	if !has && g.host.o.Lacking != nil {
		g.host.o.Lacking(g.id)
	}
	return has, nil
}

// awaitFollowerEntry asks a follower until it has an entry, or until this node no longer replicates to it. It does not
// return after a single failure, because Raft would then wait far longer before it tries again.
func (t *transport) awaitFollowerEntry(id raft.ServerID, target raft.ServerAddress, leading uint64,
	a installRequest) error {
	tick := time.NewTicker(t.host.o.Timeout)
	defer tick.Stop()
	for {
		b, err := t.call(id, target, channelControl, request{
			typ: frameInstall, payload: appendInstallRequest(nil, a), timeout: t.host.o.Timeout,
		})
		has := hasEntry(false)
		if err == nil {
			has, err = parseHasEntry(b)
		}
		if has {
			return nil
		}
		if !t.replicatesTo(id, leading) {
			return errors.Join(errLacking, err)
		}
		select {
		case <-tick.C:
		case <-t.stop:
			return errStopped
		}
	}
}

// CallPeer sends a request to another node; see [Options.ServePeer]. It returns [ErrNotFound] if that node does not
// have what was requested. Any other error is a connection error, and the caller may retry.
func (h *Host) CallPeer(ctx context.Context, node string, question []byte) ([]byte, error) {
	p := h.findPeer(node)
	if p == nil {
		return nil, errNotMember
	}
	if len(question) > maxCallBytes {
		return nil, ErrTooLarge
	}
	s, err := p.bulk.startCall(request{
		typ: frameCall, payload: question, timeout: h.idleTimeout(channelBulk), stop: ctx.Done(),
	})
	if err != nil {
		return nil, err
	}
	b, err := s.awaitReply(ctx.Done())
	if errors.Is(err, errRefused) {
		return nil, ErrNotFound
	}
	return b, err
}

// answerCall passes a peer's [Host.CallPeer] request to Options.ServePeer and returns the reply. It returns errRefused
// if that function is not set or the reply is too large.
func (h *Host) answerCall(node string, q callRequest) (callReply, error) {
	if h.o.ServePeer == nil {
		return nil, errRefused
	}
	b, err := h.o.ServePeer(node, q)
	if err == nil && len(b) > MaxReplyBytes {
		err = errRefused
	}
	return b, err
}

// Stand sets the applied indexes that this node reports for groups that it has not started yet. The other nodes then
// retain the entries after those indexes.
func (h *Host) Stand(applied map[uint16]uint64) { h.appliedBeforeStart.Store(&applied) }

// progressOfStoppedGroup returns the applied index that [Host.Stand] has set for a group that does not run here, or
// errNoGroup if there is none.
func (h *Host) progressOfStoppedGroup(group uint16) (progress, error) {
	if stands := h.appliedBeforeStart.Load(); stands != nil {
		if at, ok := (*stands)[group]; ok {
			return progress{applied: at}, nil
		}
	}
	return progress{}, errNoGroup
}

// CanGoOnBehind reports whether a log can continue after a snapshot that ends at index, without a gap between them. If
// the log begins immediately after the snapshot, the log must know the term of the preceding entry. A log that was
// reset by an earlier snapshot does not know that term.
func CanGoOnBehind(log Log, index uint64) bool {
	first, prevTerm := log.Base()
	return index >= first || index == first-1 && prevTerm > 0
}

// GoOnBehind makes a log continue after a snapshot that ends at index. If the log contains the snapshot's last entry,
// the whole log is kept, because this node has acknowledged its entries. Otherwise all entries are removed, and an
// empty entry takes the place of the snapshot's last entry. The first entry of every log is therefore committed, and a
// leader can append after it.
func GoOnBehind(log Log, index, term uint64) error {
	if !CanGoOnBehind(log, index) {
		base, _ := log.Base()
		return fmt.Errorf("%w: the log begins at %d, but the snapshot ends at %d", ErrDamaged, base, index)
	}
	has, err := log.TermOf(index)
	if err == nil && has == term {
		return nil
	}
	if err != nil && !errors.Is(err, journal.ErrNotFound) {
		return err
	}
	if err := log.TruncateSuffix(index); err != nil {
		return err
	}
	if err := log.SetBase(index, 0); err != nil {
		return err
	}
	return log.Append([]journal.Entry{{Index: index, Term: term, Kind: uint8(raft.LogNoop)}})
}
