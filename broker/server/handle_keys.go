package server

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// resolveActions are the permissions of which any one is enough to read what a mailbox's owner has signed.
var resolveActions = []wire.Actions{
	wire.ActionSend, wire.ActionReceive, wire.ActionAck, wire.ActionStat, wire.ActionManage, wire.ActionKeys,
}

// handleResolve returns everything that a sender or receiver needs to know about a mailbox.
func handleResolve(r *request, m *wire.Resolve) (wire.Message, error) {
	g, mb, err := r.mailboxByName(m.Name, resolveActions...)
	if err != nil {
		return nil, err
	}
	return resolveReply(r.caller, g, mb)
}

// resolveReply describes a mailbox of g as this node's replica has it.
func resolveReply(c *caller, g *mailGroup, mb *storage.Mailbox) (_ wire.Message, err error) {
	reply := &wire.ResolveReply{
		ID: mb.ID, Slot: wire.SlotOf(mb.Name), Group: g.ID(), Leader: c.server.leaderHint(g), Owner: mb.Owner,
		Policy:      defaultPolicy,
		LeaseMillis: uint32(machine.SettingsOf(mb)[machine.SettingLease]),
		// The nodes enforce a shorter TTL of the mailbox, so messages from senders that are unaware of a change remain
		// valid.
		TTLMillis:     uint64(timeToLive.Milliseconds()),
		TimeMillis:    g.NowMillis(),
		RecordVersion: mb.KeyVersion,
	}
	reply.SetHeldMillis(g.clockHoldMillis())
	reply.SetSQSRules()
	if len(mb.Settings) > 0 {
		settings := machine.SettingsOf(mb)
		reply.SetBackOff(settings[machine.SettingBackOff], settings[machine.SettingBackOffMost])
		reply.SetOpens(wire.Opens(settings[machine.SettingOpens]))
		if settings[machine.SettingOrder] == machine.OrderStrict {
			reply.SetStrict()
		}
		if where := settings[machine.SettingKeys]; where != machine.KeysUnset {
			reply.SetKeys(uint8(where))
		}
		if ttl := settings[machine.SettingLife]; ttl < reply.TTLMillis {
			reply.SetShortTTL(ttl)
		}
		if mb.ReceiptConsent != nil {
			reply.SetReceiptConsent(mb.ReceiptConsent)
		}
		if mb.SignedTTL != nil {
			reply.SetSignedLife(mb.SignedTTL)
		}
		reply.SetExtension(mb.Extension)
	}
	if mb.KeyVersion != 0 {
		addIdentity(c, mb, reply)
		reply.Record, err = g.Rows().KeyRecord(mb.Number, mb.KeyVersion)
		if errors.Is(err, storage.ErrNotFound) {
			err = refusal(wire.CodeUnavailable, "the mailbox changed while it was being read")
		}
	}
	return reply, err
}

// handleKeyRecordPublish stores the next version of a mailbox's key record. Only the owner of the mailbox may publish
// it, which the machine checks again.
func handleKeyRecordPublish(r *request, m *wire.KeyRecordPublish) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionKeys)
	if err == nil && mb.Name != m.Name {
		err = refusal(wire.CodeMailboxGone, "the mailbox with this id has a different name")
	}
	if err == nil {
		err = r.mayStoreKeys(g, mb, len(m.Record))
	}
	if err == nil {
		err = checkRecordDate(m.Record, m.OwnerKey, g.latestRecordDate(mb, m))
	}
	if err != nil {
		return nil, err
	}
	command := machine.KeyRecordPublish{
		Principal: r.principal, Mailbox: m.Mailbox.ID, Version: m.Version, Previous: m.PreviousHash,
		Hash: sha256.Sum256(m.Record), Identity: m.OwnerKey, Record: m.Record,
	}
	build, err := publishCommand(r, g, mb, &command, m.Lineage())
	if err != nil {
		return nil, err
	}
	c := change{group: g, mailbox: mb, needs: wire.ActionKeys, command: build}
	if mb.KeyVersion > 0 && mb.Identity != m.OwnerKey {
		c.act = r.newMailboxEvent(audit.MailboxRekey, mb, nil, fmt.Sprintf("key=%x", m.OwnerKey))
	}
	return r.proposeChange(c)
}

// handleKeyringGet returns a mailbox's stored keyring to its owner. Only the owner can decrypt the keyring.
func handleKeyringGet(r *request, m *wire.KeyringGet) (wire.Message, error) {
	g, mb, err := authorizeOwner(r, &m.Mailbox)
	if err != nil {
		return nil, err
	}
	keyring, err := g.Rows().Keyring(mb.Number)
	if err != nil && !errors.Is(err, storage.ErrNotFound) {
		return nil, err
	}
	all := parseKeyrings(keyring.Sealed)
	reply := &wire.KeyringReply{Version: keyring.Version, Keyring: all.current}
	if n := int(m.Kept()); n > 0 && n <= len(all.kept) {
		reply.Keyring = all.kept[n-1].sealed
		reply.SetKeptFrom(all.kept[n-1].identity)
	}
	return reply, nil
}

// handleKeyringPut replaces a mailbox's stored keyring.
func handleKeyringPut(r *request, m *wire.KeyringPut) (wire.Message, error) {
	g, mb, err := authorizeOwner(r, &m.Mailbox)
	if err == nil {
		err = r.mayStoreKeys(g, mb, len(m.Keyring))
	}
	if err != nil {
		return nil, err
	}
	stored, err := r.composeKeyrings(g, mb, m)
	if err != nil {
		return nil, err
	}
	command := machine.KeyringPut{Principal: r.principal, Mailbox: mb.ID, Version: m.Version, Keyring: stored}
	return r.proposeChange(change{group: g, mailbox: mb, needs: wire.ActionKeys, command: command.Append})
}

// authorizeOwner returns a mailbox and its group if this node leads the group, and the caller owns the mailbox and has
// the keys permission on it.
func authorizeOwner(r *request, ref *wire.MailboxRef) (*mailGroup, *storage.Mailbox, error) {
	g, mb, err := r.mailboxByID(*ref, wire.ActionKeys)
	if err == nil && mb.Owner != r.principal {
		err = notOwner("only the owner of the mailbox can read or replace its keyring")
	}
	return g, mb, err
}

// handleSessionPut stores session headers in a mailbox, and replies with a code for each.
func handleSessionPut(r *request, m *wire.SessionPut) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionSend)
	if err == nil {
		err = r.server.mayStore(g)
	}
	if err == nil {
		err = r.server.sessions.admitSessions(r.principal, mb.ID, len(m.Inits))
	}
	if err == nil {
		err = r.chargeRateLimits(mb, m.Inits, nil)
	}
	if err != nil {
		return nil, err
	}
	command := machine.SessionPut{Principal: r.principal, Mailbox: mb.ID}
	for _, init := range m.Inits {
		item, err := g.sealSessionItem(mb, &wire.SessionRef{ID: wire.SessionID(mb.ID, init), Init: init},
			wire.Origin{Principal: r.principal, Lineage: m.Lineage()})
		if err != nil {
			return nil, err
		}
		command.Items = append(command.Items, item)
	}
	results := func(o *machine.Outcome) wire.Message {
		reply := &wire.SessionPutReply{}
		for _, run := range o.Codes {
			reply.Codes = append(reply.Codes, slices.Repeat([]wire.Code{wireCode(run.Code)}, int(run.Count))...)
		}
		return reply
	}
	return r.proposeChange(change{
		group: g, mailbox: mb, needs: wire.ActionSend, command: command.Append, reply: results,
	})
}

// handleSessionGet returns the requested session headers of a mailbox to a receiver.
func handleSessionGet(r *request, m *wire.SessionGet) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionReceive)
	if err != nil {
		return nil, err
	}
	headers, err := g.Headers(mb, m.IDs)
	if err != nil {
		return nil, err
	}
	reply := &wire.SessionGetReply{}
	for _, id := range m.IDs {
		origin, init := cutOrigin(headers[id])
		if len(m.IDs) == 1 {
			reply.Options = origin.Options()
		}
		reply.Items = append(reply.Items, wire.SessionRef{ID: id, Init: init})
	}
	return reply, nil
}

// addIdentity adds the lineage of the owner's key to a reply. The owner also learns which key may take over the
// mailbox, because it must know that before it replaces the private keys.
func addIdentity(c *caller, mb *storage.Mailbox, reply *wire.ResolveReply) {
	reply.SetLineage(mb.Lineage)
	if mb.Owner != c.principal {
		return
	}
	var key [32]byte
	if (machine.IdentityProof{ReplacesMillis: c.replacement.Millis}).Replaces(mb) {
		key = c.replacement.Key
	}
	reply.SetReplacement(key)
}

// publishCommand returns the command that publishes a key record, with the caller's proof for its identity key.
func publishCommand(r *request, g *mailGroup, mb *storage.Mailbox, publish *machine.KeyRecordPublish, steps []byte,
) (appendCommand func([]byte) []byte, err error) {
	if len(steps) > lineage.MaxBytes {
		return nil, errLongLineage
	}
	// The state machine trusts the key that the request names. Once the owner has signed a record, a new record must be
	// signed too.
	if mb.KeyVersion > 0 && !lineage.SignedRecord(publish.Identity, publish.Record) {
		current, err := g.Rows().KeyRecord(mb.Number, mb.KeyVersion)
		if err != nil {
			return nil, err
		}
		if lineage.SignedRecord(mb.Identity, current) {
			return nil, notOwner("the key record is not signed by the owner's identity key")
		}
	}
	command := &machine.KeyRecordProven{KeyRecordPublish: *publish}
	command.Lineage = steps
	if r.replacement.Key == publish.Identity {
		command.ReplacesMillis = r.replacement.Millis
	}
	if len(steps) == 0 && command.ReplacesMillis == 0 {
		return publish.Append, nil
	}
	return command.Append, nil
}

// handleKeyLookup finds key records by their owner or signer, among the mailboxes that the principal may see.
func handleKeyLookup(r *request, m *wire.KeyLookup) (wire.Message, error) {
	return r.listGroups(m.Group, m)
}

// lookUpKeys returns a page of the key records that match a lookup, from the groups in part.
func lookUpKeys(c *caller, m *wire.KeyLookup, part scope) (wire.Message, error) {
	in := storage.SignedBy(m.IdentityKey)
	if m.By == wire.LookupPrincipal {
		in = storage.OwnedBy(m.Principal)
	}
	found, more, err := c.listVisibleMailboxes(query{
		groups: part.groups, in: in, after: m.After, limit: int(m.Limit), use: wire.ActionSend, step: part.step,
	})
	if err != nil {
		return nil, err
	}
	reply := &wire.KeyLookupReply{}
	size := 0
	for i := range found {
		if err := part.step(); err != nil {
			return nil, err
		}
		mb := &found[i].Mailbox
		item := wire.KeyRecordItem{Name: mb.Name, ID: mb.ID, RecordVersion: mb.KeyVersion}
		item.SetExtension(mb.Extension)
		if mb.KeyVersion != 0 {
			item.Record, err = found[i].group.Rows().KeyRecord(mb.Number, mb.KeyVersion)
			if errors.Is(err, storage.ErrNotFound) {
				continue // deleted while we read
			}
			if err != nil {
				return nil, err
			}
		}
		size += keyRecordSize(&item)
		if size > part.room {
			found, more = found[:i], true
			break
		}
		reply.Items = append(reply.Items, item)
	}
	if more {
		reply.Next = found[len(found)-1].Name
	}
	return reply, nil
}

// keyRecordSize returns the most that an item adds to a page.
func keyRecordSize(item *wire.KeyRecordItem) int { return 250 + len(item.Name) + len(item.Record) }

const (
	// originMark starts a stored header that is preceded by its origin. A bare header starts with its version, which is
	// at least 1.
	originMark = 0
	// originRoom is the maximum size of an origin in a delivery.
	originRoom = 16 + 255 + lineage.MaxBytes
)

var errLongLineage = refusal(wire.CodeBadRequest, "the identity's lineage exceeds %d bytes", lineage.MaxBytes)

// isEmptyOrigin reports whether an origin is empty. The origin of an imported session contains at most a lineage.
func isEmptyOrigin(o wire.Origin) bool { return o.Principal == "" && len(o.Lineage) == 0 }

// withOrigin returns the stored form of a session header.
func withOrigin(o wire.Origin, header []byte) []byte {
	if isEmptyOrigin(o) {
		return header
	}
	b := codec.AppendBytes8([]byte{originMark}, []byte(o.Principal))
	return append(codec.AppendBytes(b, o.Lineage), header...)
}

// cutOrigin splits a stored session header into its origin, which may be empty, and the header itself. It is the
// reverse of withOrigin.
func cutOrigin(stored []byte) (o wire.Origin, header []byte) {
	if len(stored) == 0 || stored[0] != originMark {
		return o, stored
	}
	r := codec.NewReader(stored[1:])
	o.Principal, o.Lineage = string(r.Bytes8()), r.Bytes(lineage.MaxBytes)
	return o, r.Rest()
}
