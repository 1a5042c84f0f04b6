package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Erasures are the erasures of the cluster: see [node.Erasures].
type Erasures interface {
	All() ([]node.Erasure, error)
	CatchUp(ctx context.Context, group uint16) bool
	Deleted(node.Erasure) (bool, error)
	Status(node.Erasure) node.ErasureStatus
}

const (
	// eraseLook is how often the leader of a mail group looks for erased mailboxes to delete.
	eraseLook = 250 * time.Millisecond
)

var errNotErased = refusal(wire.CodeNotFound, "no such mailbox was erased")

// handleMailboxErase only enters the mailbox into the ledger. All else follows from that entry, whoever crashes. It
// takes more than the right to delete: no restore undoes it, and every node writes all its files again.
func (c *conn) handleMailboxErase(request uint32, payload []byte) error {
	var m wire.MailboxErase
	if err := m.Decode(payload); err != nil {
		return err
	}
	s := c.server
	g := s.mail[slotGroup(wire.SlotOf(m.Name), len(s.mail))-1]
	err := cmp.Or(s.control.MustLead(), c.mayAll(wire.ActionAdmin, ">"), needsLevel(s.control, machine.LevelErasure))
	if err != nil {
		return c.failControl(request, err)
	}
	if erased, err := s.erased(g.ID(), m.ID); err != nil {
		return c.failControl(request, err)
	} else if erased {
		c.answer(request, &wire.Done{})
		return nil
	}
	if !s.o.Erasures.CatchUp(context.Background(), g.ID()) {
		return c.failControl(request, refusal(wire.CodeUnavailable, "this node is behind the mailbox's group"))
	}
	mb, err := c.named(g, m.Name, wire.ActionAdmin)
	if err == nil && mb.ID != m.ID {
		err = refusal(wire.CodeMailboxGone, "the mailbox of this name has another id")
	}
	if err != nil {
		return c.failControl(request, err)
	}
	command := machine.EraseNamed{
		Erase:    machine.Erase{Principal: c.principal, Group: g.ID(), Mailbox: m.ID},
		NameHash: storage.ErasedNameOf(m.ID, m.Name), Audited: audit.NameHash(m.Name),
	}
	return c.proposeControl(request, ">", command.Append, func(*machine.Outcome) { c.answer(request, &wire.Done{}) })
}

// erased reports whether the ledger erases a mailbox.
func (s *Server) erased(group uint16, id [16]byte) (bool, error) {
	all, err := s.o.Erasures.All()
	return slices.ContainsFunc(all, func(e node.Erasure) bool { return e.Mailbox == id && e.Group == group }), err
}

// deleteErased deletes the mailboxes that the ledger erases, while this node leads their group.
func (g *mailGroup) deleteErased(ctx context.Context) {
	look := time.NewTicker(eraseLook)
	defer look.Stop()
	for done := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if g.MustLead() != nil {
			done = 0
			continue
		}
		all, _ := g.server.o.Erasures.All() // the node logs why it cannot read them
		for done < len(all) && (all[done].Group != g.ID() || g.deleteOne(ctx, all[done])) {
			done++
		}
	}
}

// deleteOne reports whether the mailbox is gone.
func (g *mailGroup) deleteOne(ctx context.Context, e node.Erasure) bool {
	if deleted, err := g.server.o.Erasures.Deleted(e); deleted || err != nil {
		return deleted
	}
	remove, forget := machine.MailboxDelete{Mailbox: e.Mailbox}, machine.KeyDelete{Mailbox: e.Mailbox}
	done := make(eraseDone, 1)
	if g.Propose(nil, node.NewCommand(remove.Append, node.Nobody{}), node.NewCommand(forget.Append, done)) != nil {
		return false
	}
	select {
	case <-ctx.Done():
		return false
	case err := <-done:
		if err != nil {
			return false
		}
	}
	g.deleted(e.Mailbox)
	// Nodes can cut the deletion from their logs only when an entry follows it.
	g.Propose(nil, node.NewCommand(new(machine.Tick).Append, node.Nobody{}))
	return true
}

type eraseDone chan error

func (d eraseDone) Done(_ *machine.Outcome, err error) { d <- err }

// handleErasureGet signs what this node knows of an erasure.
func (c *conn) handleErasureGet(request uint32, payload []byte) error {
	var m wire.ErasureGet
	if err := m.Decode(payload); err != nil {
		return err
	}
	s := c.server
	if err := c.mayAll(wire.ActionAdmin, ">"); err != nil {
		return c.failControl(request, err)
	}
	if !s.o.Erasures.CatchUp(context.Background(), s.control.ID()) {
		return c.failControl(request, errStale)
	}
	e, err := s.findErasure(m.Name, m.ID)
	if err != nil {
		return c.failControl(request, err)
	}
	status := s.o.Erasures.Status(e)
	reply := &wire.ErasureStatement{
		Cluster: s.o.Cluster, Incarnation: s.node.Incarnation(), ID: e.Mailbox, AskedMillis: e.TimeMillis,
		Node: s.o.Node, TimeMillis: s.node.NowMillis(), Erased: status.Erased, Doing: printable(status.Doing),
		Backups: status.Backups, Shipped: status.Shipped, SecretsUntilMillis: status.SecretsUntilMillis,
	}
	if status.SecretsUnknown {
		reply.SecretsUntilMillis = wire.SecretsUnknownMillis
	}
	if e.Name != (storage.ErasedName{}) {
		reply.Name = m.Name
	}
	for _, member := range s.o.Members {
		reply.Members = append(reply.Members, member.Node)
	}
	slices.Sort(reply.Members)
	if reply.Signature, reply.Certificate, err = s.o.Sign(reply.Signed()); err != nil {
		return c.failControl(request, err)
	}
	c.answer(request, reply)
	return nil
}

// findErasure returns the last erasure of a mailbox with that name and, unless that is zero, that id.
func (s *Server) findErasure(name string, id [16]byte) (node.Erasure, error) {
	all, err := s.o.Erasures.All()
	for _, e := range slices.Backward(all) {
		if e.Group != slotGroup(wire.SlotOf(name), len(s.mail)) {
			continue
		}
		if e.Mailbox == id && e.Name == (storage.ErasedName{}) ||
			(e.Mailbox == id || id == [16]byte{}) && e.Name == storage.ErasedNameOf(e.Mailbox, name) {
			return e, nil
		}
	}
	return node.Erasure{}, cmp.Or(err, errNotErased)
}
