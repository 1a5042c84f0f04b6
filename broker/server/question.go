package server

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// newQuestionTable returns the table of all questions that a server answers. Package question explains them.
func newQuestionTable(s *Server) question.Table {
	rows := []question.Row{
		handleQuestion(s, (*pageQuestion).answer),
		handleQuestion(s, (*ownersQuestion).answer),
		handleQuestion(s, (*mailboxQuestion).answer),
		handleQuestion(s, (*resolveQuestion).answer),
		handleQuestion(s, (*sendersQuestion).answer),
	}
	rows = slices.Concat(rows, s.storageQuotas.Questions(), s.mailboxQuotas.Questions(), s.receipts.Questions())
	return question.NewTable(rows...)
}

// handleQuestion returns the row for a type of question whose method answer needs the server's mail group.
func handleQuestion[T any, Q interface {
	*T
	peerrpc.Call
}](s *Server, answer func(Q, context.Context, *mailGroup) error) question.Row {
	return question.Handle(func(ctx context.Context, group uint16, q Q) error {
		return answer(q, ctx, s.mail[group-1])
	})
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

// IsLocal reports whether this node reads the group in its own replica. A replica that is arriving or leaving may lag
// without bound, so it is not used.
func (g *mailGroup) IsLocal() bool {
	s := g.server
	return g.Held() && (g.MustLead() == nil || slices.Contains(s.node.Placement(g.ID()).Voters, s.o.Node))
}

// AnswerOrAsk answers a question from this node's replica if the group is local, and asks another node otherwise.
func (g *mailGroup) AnswerOrAsk(ctx context.Context, within time.Duration, q peerrpc.Call) error {
	if g.IsLocal() {
		if err := g.AnswerLocally(ctx, q); !errors.Is(err, storage.ErrAbsent) {
			return err
		}
	}
	return g.AskPeer(ctx, within, q)
}

// AskPeer gets the answer from the group's leader, or else from another node that holds the group. Every failure has
// the code unavailable.
func (g *mailGroup) AskPeer(ctx context.Context, within time.Duration, q peerrpc.Call) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	if encoded, err := g.Ask(ctx, peerrpc.AppendRequest(nil, q)); err == nil {
		if err = peerrpc.Decode(encoded, q.ReplyFields); err == nil {
			return nil
		}
		g.server.repeated.Error("cannot decode the answer of another node", "group", g.ID(), "err", err)
	}
	return refusal(wire.CodeUnavailable, "no node that holds mail group %d can answer for it", g.ID())
}

// AnswerLocally answers a question from this node's replica. Some reads of an absent group return nothing instead of an
// error, so the answer counts only if the node held the group throughout.
func (g *mailGroup) AnswerLocally(ctx context.Context, q peerrpc.Call) error {
	if !g.Held() {
		return storage.ErrAbsent
	}
	err := g.server.questions.Answer(ctx, g.ID(), q)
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
	q, err := g.server.questions.Decode(encoded)
	if err != nil {
		g.server.repeated.Warn("cannot decode the question of another node", "node", from, "err", err)
		return nil, err
	}
	ctx, cancel := context.WithTimeout(g.server.answering.ctx, question.Slow)
	defer cancel()
	if err := g.AnswerLocally(ctx, q); err != nil {
		if !errors.Is(err, question.ErrDeclined) {
			g.server.toFailure(g, err) // This logs an unexpected error.
		}
		return nil, err
	}
	return peerrpc.Encode(nil, q.ReplyFields), nil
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
