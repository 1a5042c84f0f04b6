package server

import (
	"strings"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

func (c *conn) handleMailboxExplain(request uint32, payload []byte) error {
	var m wire.MailboxExplain
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(wire.SlotOf(m.Name))
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.named(g, m.Name, wire.ActionStat)
	if err != nil {
		return c.failErr(request, g, err)
	}
	condition, err := g.explain(&mb)
	if err != nil {
		return c.failErr(request, g, err)
	}
	c.answer(request, &condition)
	return nil
}

func (g *mailGroup) explain(mb *storage.Mailbox) (wire.MailboxCondition, error) {
	rows, closer, err := g.Messages()
	if err != nil {
		return wire.MailboxCondition{}, err
	}
	defer closer.Close()
	state, err := rows.MailboxState(mb.Number)
	if err != nil {
		return wire.MailboxCondition{}, err
	}
	return g.condition(rows, mb, &state, g.NowMillis())
}

// surveyPart is how many mailboxes are looked at in one go.
const surveyPart = 8 << 10

// handleMailboxSurvey serves only those who may see every mailbox: nobody else can make a node read them all.
func (c *conn) handleMailboxSurvey(request uint32, payload []byte) error {
	var m wire.MailboxSurvey
	if err := m.Decode(payload); err != nil {
		return err
	}
	if err := c.mayAll(wire.ActionStat, ">"); err != nil {
		return c.failErr(request, nil, err)
	}
	if m.Group == 0 || int(m.Group) > len(c.server.mail) {
		return c.failErr(request, nil, refusal(wire.CodeBadRequest, "there is no such mail group"))
	}
	g := c.server.mail[m.Group-1]
	if err := g.MustLead(); err != nil {
		return c.failErr(request, g, err)
	}
	return c.job(request, g, c.account.listings, func() (wire.Message, error) {
		defer c.batchPace().rest()
		return g.survey(&m)
	})
}

func (g *mailGroup) survey(m *wire.MailboxSurvey) (*wire.MailboxSurveyReply, error) {
	rows, closer, err := g.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	reply, now, limit := new(wire.MailboxSurveyReply), g.NowMillis(), int(m.Limit)
	reply.Rest, err = rows.Occupied(m.From, surveyPart, func(mb *storage.Mailbox, s *storage.MailboxState) error {
		if !strings.HasPrefix(mb.Name, m.Prefix) || mb.Name <= m.After {
			return nil
		}
		c, err := g.condition(rows, mb, s, now)
		if err != nil || m.Troubles != 0 && c.Troubles&m.Troubles == 0 {
			return err
		}
		reply.Count(c.Troubles)
		if reply.Items = append(reply.Items, c); len(reply.Items) > 2*limit {
			reply.Items = m.By.First(reply.Items, limit)
		}
		return nil
	})
	reply.Items = m.By.First(reply.Items, limit)
	return reply, err
}
