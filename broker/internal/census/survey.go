package census

import (
	"strings"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Explain returns the condition of a mailbox from a new snapshot, with its last ack and the messages that hold
// up their ordering keys.
func (s *Service) Explain(group uint16, mb *storage.Mailbox) (wire.MailboxCondition, error) {
	g := s.mail[group-1]
	rows, closer, err := g.Messages()
	if err != nil {
		return wire.MailboxCondition{}, err
	}
	defer closer.Close()
	state, err := rows.MailboxState(mb.Number)
	if err != nil {
		return wire.MailboxCondition{}, err
	}
	c, err := g.assessMailbox(rows, mb, &state, g.NowMillis(), s.o.NewOwnerCheck())
	if g.isBoundByRate(mb, &state) {
		c.SetUsesWholeRate()
	}
	if err == nil {
		c.SetLastAck(g.FindLastAck(mb, g.NowMillis()))
		err = g.addBlockers(&c, rows, mb, &state)
	}
	return c, err
}

// surveyPart is the number of mailboxes that one survey request scans.
const surveyPart = 8 << 10

// Survey scans up to surveyPart mailboxes of a group. It returns the first ones that match the request, in the
// requested order, and where the scan continues.
func (s *Service) Survey(group uint16, m *wire.MailboxSurvey) (*wire.MailboxSurveyReply, error) {
	g := s.mail[group-1]
	rows, closer, err := g.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	reply, now, limit := new(wire.MailboxSurveyReply), g.NowMillis(), int(m.Limit)
	owners := s.o.NewOwnerCheck()
	look := func(mb *storage.Mailbox, state *storage.MailboxState) error {
		if !strings.HasPrefix(mb.Name, m.Prefix) || mb.Name <= m.After || m.Troubles == 0 && state.OnlyRetained() {
			return nil
		}
		c, err := g.assessForSurvey(rows, mb, state, now, owners)
		if err != nil || m.Troubles != 0 && c.Troubles&m.Troubles == 0 {
			return err
		}
		reply.Count(c.Troubles)
		reply.Items = append(reply.Items, c)
		if len(reply.Items) > 2*limit {
			reply.Items = m.By.First(reply.Items, limit)
		}
		return nil
	}
	if m.Troubles&wire.SendTroubles != 0 {
		reply.Rest, err = rows.Surveyed(m.From, surveyPart, look)
	} else {
		reply.Rest, err = rows.Occupied(m.From, surveyPart, look)
	}
	reply.Items = m.By.First(reply.Items, limit)
	return reply, err
}
