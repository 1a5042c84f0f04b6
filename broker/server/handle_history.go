package server

import (
	"cmp"

	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// History is what this node has recorded during the last day.
type History interface {
	ReadCluster(*wire.HistoryGet) *wire.HistoryReply
	ReadMailbox(m *wire.HistoryGet, group uint16, mb *storage.Mailbox) *wire.HistoryReply
}

// Deliveries returns how many messages the server has delivered.
func (s *Server) Deliveries() uint64 { return s.activity().Delivered }

// handleHistoryGet returns the history that this node has recorded of the cluster or of one mailbox. It needs no
// leader, because any node may have led a group during the day.
func handleHistoryGet(r *request, m *wire.HistoryGet) (wire.Message, error) {
	if m.FromMillis < 0 || m.UntilMillis < m.FromMillis ||
		m.UntilMillis-m.FromMillis > wire.HistoryPoints*int64(m.StepMillis) {
		return nil, refusal(wire.CodeBadRequest, "the period must have from 0 to %d steps", wire.HistoryPoints)
	}
	if m.Mailbox == "" {
		if err := r.mayOnPattern(wire.ActionStat, ">"); err != nil {
			return nil, err
		}
		return r.server.o.History.ReadCluster(m), nil
	}
	if wire.CheckName(m.Mailbox) != nil {
		return nil, refusal(wire.CodeBadRequest, "the name of the mailbox is not valid")
	}
	return r.runJob(r.account.messageLists, func() (wire.Message, error) {
		g, q := r.server.groupOf(m.Mailbox), mailboxQuestion{name: m.Mailbox}
		if err := g.AnswerOrAsk(r.ctx, question.Quick, &q); err != nil {
			return nil, err
		}
		if q.found == nil {
			return nil, cmp.Or(r.mayOnPattern(wire.ActionStat, m.Mailbox), errNoName)
		}
		if err := r.may(wire.ActionStat, m.Mailbox, q.found.Owner); err != nil {
			return nil, err
		}
		return r.server.o.History.ReadMailbox(m, g.ID(), q.found), nil
	})
}
