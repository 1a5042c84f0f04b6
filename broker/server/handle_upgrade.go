package server

import (
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/wire"
)

// handleUpgradeFinish raises the feature level of a group that this node leads. That is refused as long as a node does
// not know the level, or cannot be asked: a node that does not know it would end.
func (c *conn) handleUpgradeFinish(request uint32, payload []byte) error {
	var m wire.UpgradeFinish
	if err := m.Decode(payload); err != nil {
		return err
	}
	s := c.server
	if int(m.Group) > len(s.mail) {
		return c.failControl(request, refusal(wire.CodeBadRequest, "there is no group %d", m.Group))
	}
	g := s.groups()[m.Group]
	decide := func() error {
		if err := c.mayAll(wire.ActionAdmin, ">"); err != nil {
			return err
		}
		return s.allKnow(m.Level)
	}
	err := g.MustLead()
	if err == nil && m.Level == 0 {
		err = refusal(wire.CodeBadRequest, "levels begin at 1")
	}
	if err == nil {
		raise := node.NewCommand((&machine.Raise{Level: m.Level}).Append, &raiseDone{c, g, request})
		err = c.underRight(decide, func(stands func() bool) error { return g.Propose(stands, raise) })
	}
	if err != nil {
		c.failIn(request, g, err)
	}
	return nil
}

// allKnow returns an error unless all nodes know a feature level.
func (s *Server) allKnow(level uint8) error {
	for _, m := range s.node.Members() {
		switch {
		case m.Level == 0:
			return refusal(wire.CodePreconditionFailed,
				"node %s does not answer: nobody knows which version it runs", m.Node)
		case m.Level < level:
			return refusal(wire.CodePreconditionFailed, "node %s runs an older version", m.Node)
		}
	}
	return nil
}

// raiseDone answers a request that raised the level of a group.
type raiseDone struct {
	conn    *conn
	group   Group
	request uint32
}

func (d *raiseDone) Done(o *machine.Outcome, err error) {
	if err == nil && o.Code != machine.CodeOK {
		err = codeError(o.Code)
	}
	if err != nil {
		d.conn.failWith(d.request, d.conn.server.failure(d.group, err))
		return
	}
	d.conn.answer(d.request, &wire.Done{})
}
