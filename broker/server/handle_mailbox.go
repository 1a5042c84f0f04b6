package server

import (
	"errors"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// defaultPolicy is the policy of every mailbox: no other can be set.
const defaultPolicy = wire.PolicySealedOnly

// named returns the mailbox of a name if the principal may do any of actions with it. If it may not, the error does not
// tell whether the mailbox exists.
func (c *conn) named(g *mailGroup, name string, actions ...wire.Actions) (storage.Mailbox, error) {
	mb, missing := g.Rows().MailboxByName(name)
	if missing != nil && !errors.Is(missing, storage.ErrNotFound) {
		return mb, missing
	}
	var denied error
	for _, a := range actions {
		err := c.may(a, name, mb.Owner)
		switch {
		case err == nil && missing != nil:
			return mb, refusal(wire.CodeNotFound, "there is no mailbox of this name")
		case err == nil:
			return mb, nil
		case denied == nil || errors.Is(err, errStale):
			denied = err
		}
	}
	return storage.Mailbox{}, denied
}

func (c *conn) handleMailboxDelete(request uint32, payload []byte) error {
	var m wire.MailboxDelete
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(wire.SlotOf(m.Name))
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.named(g, m.Name, wire.ActionManage)
	if err == nil && mb.ID != m.ID {
		err = refusal(wire.CodeMailboxGone, "the mailbox of this name has another id")
	}
	if err != nil {
		return c.failErr(request, g, err)
	}
	remove, forget := machine.MailboxDelete{Principal: c.principal, Mailbox: m.ID}, machine.KeyDelete{Mailbox: m.ID}
	done := &deleteDone{plainDone{c, g, request}, m.ID}
	c.proposeAudited(c.mailboxAct(audit.MailboxDelete, &mb, nil), g, &mb, wire.ActionManage,
		node.NewCommand(remove.Append, done), node.NewCommand(forget.Append, node.Nobody{}))
	return nil
}

// deleteDone answers a mailbox delete, and ends the receivers of the mailbox.
type deleteDone struct {
	plainDone
	mailbox [16]byte
}

func (d *deleteDone) Done(o *machine.Outcome, err error) {
	d.plainDone.Done(o, err)
	if err == nil && o.Code == machine.CodeOK {
		d.group.ForgetKey(d.mailbox)
		d.group.deleted(d.mailbox)
	}
}

// plainDone answers a command that has no result beyond its success.
type plainDone struct {
	conn    *conn
	group   *mailGroup
	request uint32
}

func (d *plainDone) Done(o *machine.Outcome, err error) {
	if err == nil && o.Code != machine.CodeOK {
		err = codeError(o.Code)
	}
	if err != nil {
		d.conn.failErr(d.request, d.group, err)
		return
	}
	d.conn.answer(d.request, &wire.Done{})
}
