package server

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// A question is work that needs a replica of a mail group. A node that lacks the group sends the question to a node
// that holds it. One value contains both the question and its answer. A question may be answered more than once.
type question interface {
	peerrpc.Call
	// answer fills in the answer from this node's replica.
	answer(context.Context, *mailGroup) error
}

// questions has a row for each type of question. docs/internals/node-formats.md describes their encodings.
var questions = peerrpc.NewTable(
	peerrpc.Handle(answerQuestion[*pageQuestion]),
	peerrpc.Handle(answerQuestion[*ownersQuestion]),
	peerrpc.Handle(answerQuestion[*usageQuestion]),
	peerrpc.Handle(answerQuestion[*mailboxQuestion]),
	peerrpc.Handle(answerQuestion[*resolveQuestion]),
	peerrpc.Handle(answerQuestion[*sealQuestion]),
	peerrpc.Handle(answerQuestion[*delayedQuestion]),
	peerrpc.Handle(answerQuestion[*shipment]),
	peerrpc.Handle(answerQuestion[*bytesQuestion]),
	peerrpc.Handle(answerQuestion[*sendersQuestion]),
	peerrpc.Handle(answerQuestion[*evictQuestion]),
)

// answerQuestion answers the question of another node from this node's replica.
func answerQuestion[Q question](g *mailGroup, q Q) error {
	ctx, cancel := context.WithTimeout(g.server.answering.ctx, slowAnswer)
	defer cancel()
	return g.answerLocally(ctx, q)
}

// messageField encodes or decodes a message of the client protocol as a field of a question.
func messageField(f *peerrpc.Fields, m *wire.Message) {
	var of wire.Type
	var payload []byte
	if !f.Decoding() {
		of = (*m).Type()
		payload = (*m).Append(nil)
	}
	peerrpc.Uvarint(f, &of)
	f.Bytes(&payload)
	if f.Decoding() {
		var err error
		*m, err = wire.Decode(of, payload)
		f.Fail(err)
	}
}

const (
	// questionRoom limits the items of a question or an answer, in bytes. The encoding must not exceed 1 MiB.
	questionRoom = 512 << 10
	// quickAnswer is how long a node waits for an answer that takes a few reads. slowAnswer applies to listings, which
	// are throttled, and to commits.
	quickAnswer = 2 * time.Second
	slowAnswer  = 10 * time.Second
)

// isLocal reports whether this node reads the group in its own replica. A replica that is arriving or leaving may lag
// without bound, so it is not used.
func (g *mailGroup) isLocal() bool {
	s := g.server
	return g.Held() && (g.MustLead() == nil || slices.Contains(s.node.Placement(g.ID()).Voters, s.o.Node))
}

// canAskPeers reports whether all nodes answer questions. A group reaches that level only when every node supports it.
func (s *Server) canAskPeers() bool {
	reached := func(g *mailGroup) bool { return g.Held() && g.Level() >= machine.LevelReceipts }
	return s.control.Level() >= machine.LevelReceipts || slices.ContainsFunc(s.mail, reached)
}

// splitByLocality separates the groups that this node reads in its own replicas from the others.
func splitByLocality(groups []*mailGroup) (local, remote []*mailGroup) {
	for _, g := range groups {
		if g.isLocal() {
			local = append(local, g)
		} else {
			remote = append(remote, g)
		}
	}
	return local, remote
}

// answerOrAsk answers a question from this node's replica if the group is local, and asks another node otherwise.
func (g *mailGroup) answerOrAsk(ctx context.Context, within time.Duration, q question) error {
	if g.isLocal() {
		if err := g.answerLocally(ctx, q); !errors.Is(err, storage.ErrAbsent) {
			return err
		}
	}
	return g.askPeer(ctx, within, q)
}

// askPeer gets the answer from the group's leader, or else from another node that holds the group. Every failure has
// the code unavailable.
func (g *mailGroup) askPeer(ctx context.Context, within time.Duration, q question) error {
	if g.server.canAskPeers() {
		ctx, cancel := context.WithTimeout(ctx, within)
		defer cancel()
		if encoded, err := g.Ask(ctx, peerrpc.AppendRequest(nil, q)); err == nil {
			if err = peerrpc.Decode(encoded, q.ReplyFields); err == nil {
				return nil
			}
			g.server.repeated.Error("cannot decode the answer of another node", "group", g.ID(), "err", err)
		}
	}
	return refusal(wire.CodeUnavailable, "no node that holds mail group %d can answer for it", g.ID())
}

// answerLocally answers a question from this node's replica. Some reads of an absent group return nothing instead of an
// error, so the answer counts only if the node held the group throughout.
func (g *mailGroup) answerLocally(ctx context.Context, q question) error {
	if !g.Held() {
		return storage.ErrAbsent
	}
	err := q.answer(ctx, g)
	if !g.Held() {
		return storage.ErrAbsent
	}
	return err
}

// answerPeer answers the encoded question of another node. After an error, that node tries the next holder.
func (g *mailGroup) answerPeer(from string, encoded []byte) ([]byte, error) {
	if !g.server.answering.enter() {
		return nil, node.ErrStopping
	}
	defer g.server.answering.leave()
	q, err := questions.Decode(encoded)
	if err != nil {
		g.server.repeated.Warn("cannot decode the question of another node", "node", from, "err", err)
		return nil, err
	}
	if err := questions.Dispatch(g, q); err != nil {
		g.server.toFailure(g, err) // This logs an unexpected error.
		return nil, err
	}
	return peerrpc.Encode(nil, q.(question).ReplyFields), nil
}

// forEachGroupConcurrently calls do for all groups concurrently, and returns the error of the first group that failed.
func forEachGroupConcurrently[G Group](groups []G, do func(i int, g G) error) error {
	failures := make([]error, len(groups))
	var all sync.WaitGroup
	for i, g := range groups {
		all.Go(func() { failures[i] = do(i, g) })
	}
	all.Wait()
	for _, err := range failures {
		if err != nil {
			return err
		}
	}
	return nil
}

// answering tracks the questions of other nodes that are being answered, so that none outlasts the server.
type answering struct {
	ctx    context.Context
	cancel func()
	mu     sync.Mutex
	active sync.WaitGroup
}

// enter registers an answer in progress, and the caller must then call leave. It returns false after stop.
func (a *answering) enter() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ctx.Err() != nil {
		return false
	}
	a.active.Add(1)
	return true
}

func (a *answering) leave() { a.active.Done() }

// stop cancels all answers and waits for them.
func (a *answering) stop() {
	a.mu.Lock()
	a.cancel()
	a.mu.Unlock()
	a.active.Wait()
}
