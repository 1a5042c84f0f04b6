package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Erasures is a node's interface to the cluster's erasures. See [node.Erasures].
type Erasures interface {
	All() ([]node.Erasure, error)
	Deleted(node.Erasure) (bool, error)
	Status(node.Erasure) node.ErasureStatus
}

const (
	// eraseCheckEvery is how often the leader of a mail group looks for erased mailboxes to delete.
	eraseCheckEvery = 250 * time.Millisecond
)

var errNotErased = refusal(wire.CodeNotFound, "no such mailbox was erased")

// handleMailboxErase only adds the mailbox to the ledger. All further steps follow from that entry, even after a crash.
// It requires admin rather than manage, because no restore undoes an erasure and every node rewrites all of its files.
func handleMailboxErase(r *request, m *wire.MailboxErase) (wire.Message, error) {
	s := r.server
	g := s.groupOf(m.Name)
	if err := mayAdministerLeader(r); err != nil {
		return nil, err
	}
	if erased, err := s.isErased(g.ID(), m.ID); erased || err != nil {
		return &wire.Done{}, err
	}
	q := mailboxQuestion{name: m.Name, current: true}
	switch err := g.AnswerOrAsk(r.ctx, question.Slow, &q); {
	case err != nil:
		return nil, err
	case q.found == nil:
		return nil, errNoName
	case q.found.ID != m.ID:
		return nil, errOtherID
	}
	if err := r.mayEndAudit(q.found); err != nil {
		return nil, err
	}
	command := machine.EraseNamed{
		Erase:    machine.Erase{Principal: r.principal, Group: g.ID(), Mailbox: m.ID},
		NameHash: storage.ErasedNameOf(m.ID, m.Name), Audited: audit.NameHash(m.Name),
	}
	return r.proposeControl(">", command.Append, nil, func(*machine.Outcome) (wire.Message, error) {
		return &wire.Done{}, nil
	})
}

// isErased reports whether the ledger erases a mailbox.
func (s *Server) isErased(group uint16, id [16]byte) (bool, error) {
	all, err := s.o.Erasures.All()
	return slices.ContainsFunc(all, func(e node.Erasure) bool { return e.Mailbox == id && e.Group == group }), err
}

// deleteErased deletes the mailboxes that the ledger erases, while this node leads their group.
func (g *mailGroup) deleteErased(ctx context.Context) {
	look := time.NewTicker(eraseCheckEvery)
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
		for done < len(all) && (all[done].Group != g.ID() || g.deleteErasedMailbox(ctx, all[done])) {
			done++
		}
	}
}

// deleteErasedMailbox deletes an erased mailbox and its secret, unless that is done already, and waits for the result.
// It reports whether the mailbox is gone.
func (g *mailGroup) deleteErasedMailbox(ctx context.Context, e node.Erasure) bool {
	if deleted, err := g.server.o.Erasures.Deleted(e); deleted || err != nil {
		return deleted
	}
	remove, forget := machine.MailboxDelete{Mailbox: e.Mailbox}, machine.KeyDelete{Mailbox: e.Mailbox}
	done := make(chan error, 1)
	forgotten := completion(func(_ *machine.Outcome, err error) { done <- err })
	if g.Propose(nil, node.NewCommand(remove.Append, node.Nobody{}), node.NewCommand(forget.Append, forgotten)) != nil {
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
	g.handleMailboxDeleted(e.Mailbox)
	// Nodes can cut the deletion from their logs only when an entry follows it.
	g.Propose(nil, node.NewCommand(new(machine.Tick).Append, node.Nobody{}))
	return true
}

// handleErasureGet returns this node's signed statement of the progress of an erasure.
func handleErasureGet(r *request, m *wire.ErasureGet) (wire.Message, error) {
	s := r.server
	if err := r.mayInspect(">"); err != nil {
		return nil, err
	}
	if s.control.CatchUp(context.Background()) != nil {
		return nil, errStale
	}
	e, err := s.findErasure(m.Name, m.ID)
	if err != nil {
		return nil, err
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
	reply.Members = s.node.Outstanding()
	reply.Signature, reply.Certificate, err = s.o.Sign(reply.Signed())
	return reply, err
}

// findErasure returns the last erasure of a mailbox with that name and, unless that is zero, that id.
func (s *Server) findErasure(name string, id [16]byte) (node.Erasure, error) {
	all, err := s.o.Erasures.All()
	for _, e := range slices.Backward(all) {
		if e.Group != GroupOf(name, len(s.mail)) {
			continue
		}
		if e.Mailbox == id && e.Name == (storage.ErasedName{}) ||
			(e.Mailbox == id || id == [16]byte{}) && e.Name == storage.ErasedNameOf(e.Mailbox, name) {
			return e, nil
		}
	}
	return node.Erasure{}, cmp.Or(err, errNotErased)
}
