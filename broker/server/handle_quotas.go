package server

import (
	"errors"

	"github.com/sealmq/sealmq/broker/internal/quotas"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

var errQuota = &hinted{
	refusal(wire.CodeFull, "the owner of the mailbox has reached its storage quota"),
	"The owner can see what uses the space: sealmq mailbox explain MAILBOX. An operator can see and raise the " +
		"quota: sealmq quota ls",
}

var errGrowing = &hinted{
	refusal(wire.CodeFull, "the mailbox keeps growing, and the disk of a node is short of space"),
	"Let its receivers catch up, or free some space. The owner or an operator can see more: " +
		"sealmq mailbox explain MAILBOX",
}

// handleQuotaSet sets or removes a storage quota. It admits only operators, because a service with the admin permission
// could lift its own quota.
func handleQuotaSet(r *request, m *wire.QuotaSet) (wire.Message, error) {
	switch err := mayAdministerLeader(r); {
	case err != nil:
		return nil, err
	case !r.isOperator():
		return nil, notOperator("only an operator can change storage quotas")
	case m.Owner != machine.EveryOwner && (!machine.IsService(m.Owner) || checkPrincipalName(m.Owner) != nil):
		return nil, refusal(wire.CodeBadRequest, "%q is not the name of a service, and a quota cannot have a pattern",
			m.Owner)
	case m.Bytes > machine.MaxLimit:
		return nil, refusal(wire.CodeBadRequest, "a quota can be at most %d bytes", uint64(machine.MaxLimit))
	}
	command := machine.QuotaPut{Principal: r.principal, Quota: storage.Quota{Owner: m.Owner, Bytes: m.Bytes}}
	return r.proposeControl(">", command.Append, nil, func(o *machine.Outcome) (wire.Message, error) {
		if o.Code == machine.CodeNotFound {
			return nil, refusal(wire.CodeNotFound, "there is no such quota")
		}
		propagationFor(r).wait(addWait, false)
		return &wire.Done{}, nil
	})
}

// handleQuotaList lists quotas with their usage. Every owner may see its own.
func handleQuotaList(r *request, m *wire.QuotaList) (wire.Message, error) {
	s := r.server
	if err := r.mayInspectOrIsSelf(m.Only); err != nil {
		return nil, err
	}
	return r.runListing([]Group{s.control}, func(func() error) (wire.Message, error) {
		return s.storageQuotas.ListUsage(r.ctx, m.Only)
	})
}

// recordBytes returns the size with which items count towards a quota.
func recordBytes(items []wire.SendItem) (bytes uint64) {
	var header []byte
	for i := range items {
		header = wire.AppendClearHeader(header[:0], &items[i].Header)
		bytes += uint64(1 + len(header) + len(items[i].Sealed) + items[i].Header.SharedBytes())
	}
	return bytes
}

// admitUnderQuota returns an error if the owner's quota leaves no room for a send. Otherwise it returns the value of
// [machine.QuotaTerms.Ceiling] for its items.
func (c *conn) admitUnderQuota(g *mailGroup, m *wire.Send, mb *storage.Mailbox) (ceiling uint64, err error) {
	if !c.server.storageQuotas.IsFull(mb.Owner) || c.hasOnlyDuplicates(g, m, mb) {
		return 0, nil
	}
	ceiling, err = c.server.storageQuotas.AdmitSend(g.ID(), quotas.Send{
		Sender: c.principal, Mailbox: mb, FirstBytes: recordBytes(m.Items[:1]), AllBytes: recordBytes(m.Items),
	})
	if errors.Is(err, quotas.ErrFull) {
		return 0, errQuota
	}
	return ceiling, err
}

// admitGrowth returns an error if a disk is tight, and a send would add to a mailbox that keeps growing.
func (c *conn) admitGrowth(g *mailGroup, m *wire.Send, mb *storage.Mailbox) error {
	if !g.growth.IsLimited() || len(m.Items) == 0 {
		return nil
	}
	allowed := quotas.ForOthers
	if linkOf(&m.Items[0].Header) != nil {
		allowed = quotas.ForUploads
	} else if c.principal == mb.Owner {
		allowed = quotas.ForOwner
	}
	if err := g.mayGrow(mb, allowed); err != nil && !c.hasOnlyDuplicates(g, m, mb) {
		return err
	}
	return nil
}

// mayGrow returns an error if a disk is tight, and a mailbox has grown by so many allowances.
func (g *mailGroup) mayGrow(mb *storage.Mailbox, allowed quotas.Allowances) error {
	err := g.growth.Admit(mb, allowed)
	if errors.Is(err, quotas.ErrGrowing) {
		return errGrowing
	}
	return err
}
