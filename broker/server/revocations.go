package server

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

var errRevokedOwner = &hinted{
	refusal(wire.CodeNoKey, "the mailbox still has an identity key that was revoked"),
	"The owner must take the mailbox back, with its newest credentials: sealmq mailbox reclaim --yes",
}

// handleKeyRevoke revokes TLS keys and identity keys of a principal.
func handleKeyRevoke(r *request, m *wire.KeyRevoke) (wire.Message, error) {
	commands, err := buildRevocations(r, m)
	if err != nil {
		return nil, err
	}
	return r.respondInBackground(func() (wire.Message, error) { return commitRevocations(r, commands) })
}

// handleRenewalKeyRevoke is handleKeyRevoke for an operator who renews certificates.
func handleRenewalKeyRevoke(r *request, m *wire.KeyRevoke) (wire.Message, error) {
	commands, err := buildRevocations(r, m)
	if err != nil {
		return nil, err
	}
	return commitRevocations(r, commands)
}

// buildRevocations returns a command for each key of a request that is not revoked yet.
func buildRevocations(r *request, m *wire.KeyRevoke) (commands []machine.KeyRevoke, err error) {
	if err := checkRevocation(r, m); err != nil {
		return nil, err
	}
	control := r.server.control
	add := func(keys [][32]byte, row storage.Revocation, successor []byte) {
		row.Subject = m.Subject
		for _, row.Key = range keys {
			if control.Grants().Revoked().Find(row.Subject, row.Kind, row.Key) == nil {
				commands = append(commands,
					machine.KeyRevoke{Principal: r.principal, Revocation: row, Successor: successor})
			}
		}
	}
	now := control.NowMillis()
	grace := clockSkewMinutes * time.Minute // The clock of another node has dated the last messages.
	if m.Drain {
		grace = org.Overlap
	}
	identity := storage.Revocation{Kind: storage.IdentityKey, TimeMillis: now}
	identity.LastMailMillis = now + grace.Milliseconds()
	add(m.TLSKeys, storage.Revocation{Kind: storage.TLSKey, TimeMillis: now}, nil)
	add(m.IdentityKeys, identity, bytes.Clone(m.Successor))
	return commands, nil
}

// checkRevocation returns an error unless the caller is an operator that may revoke the keys, and the successor, if
// there is one, is a signed name of the subject for a key that stays valid.
func checkRevocation(r *request, m *wire.KeyRevoke) error {
	if err := cmp.Or(mayAdministerLeader(r), checkPrincipalName(m.Subject)); err != nil {
		return err
	}
	switch {
	case !r.isOperator() || r.server.node.NowMillis() > r.expires.UnixMilli():
		return notOperator("only an operator can revoke keys")
	case slices.Contains(m.TLSKeys, r.tlsKey):
		return refusal(wire.CodeBadRequest, "an operator cannot revoke the key that it is using")
	case len(m.Successor) == 0:
		return nil
	}
	s, err := org.Parse(m.Successor)
	if err != nil || s.Kind != org.Name || s.Subject != m.Subject || !s.Genuine() ||
		slices.Contains(m.IdentityKeys, s.Key) {
		return refusal(wire.CodeBadRequest, "the successor is not a signed name of %s for another key", m.Subject)
	}
	return names.CheckNotRevoked(r.server.control.Grants(), s)
}

// commitRevocations commits the revocations, and waits briefly until the reachable nodes have applied them.
func commitRevocations(r *request, commands []machine.KeyRevoke) (wire.Message, error) {
	if err := commitAll(r.server.control, commands, (*machine.KeyRevoke).Append); err != nil {
		return nil, err
	}
	// A node that is away stops serving by itself, and a block has usually shut the keys out already.
	propagationFor(r).wait(addWait, false)
	return &wire.Done{}, nil
}
