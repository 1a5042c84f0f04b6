package server

import (
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

// The log accepts all labels that the protocol does. This line does not compile if the limits differ.
var _ = [1]struct{}{}[wire.LabelsBytes-machine.MaxLabelsBytes]

// handleLabelsGet returns a mailbox's signed labels to anybody who may read the key record that verifies them.
func handleLabelsGet(r *request, m *wire.LabelsGet) (wire.Message, error) {
	g, mb, err := r.mailboxByName(m.Name, resolveActions...)
	if err != nil {
		return nil, err
	}
	signed, err := g.Rows().Labels(mb.Number)
	return &wire.LabelsReply{ID: mb.ID, RecordVersion: mb.KeyVersion, Labels: signed}, err
}

// handleLabelsPut replaces a mailbox's signed labels. Like keys, they are accepted at a low rate while a disk is nearly
// full, because a rekey must be able to sign them again.
func handleLabelsPut(r *request, m *wire.LabelsPut) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionKeys)
	if err == nil && mb.Owner != r.principal {
		err = notOwner("only the owner of the mailbox can change its labels")
	}
	if err == nil {
		err = r.mayStoreKeys(g, mb, len(m.Labels))
	}
	if err != nil {
		return nil, err
	}
	command := machine.LabelsPut{
		Principal: r.principal, Mailbox: mb.ID, Identity: m.OwnerKey, Previous: m.PreviousHash, Labels: m.Labels,
	}
	return r.proposeChange(change{group: g, mailbox: mb, needs: wire.ActionKeys, command: command.Append})
}
