package server

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleResolve tells a sender or receiver everything that it needs to know about a mailbox.
func (c *conn) handleResolve(request uint32, payload []byte) error {
	var m wire.Resolve
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(wire.SlotOf(m.Name))
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.named(g, m.Name, wire.ActionSend, wire.ActionReceive, wire.ActionAck, wire.ActionStat,
		wire.ActionManage, wire.ActionKeys)
	if err != nil {
		return c.failErr(request, g, err)
	}
	reply := &wire.ResolveReply{
		ID: mb.ID, Slot: wire.SlotOf(mb.Name), Group: g.ID(), Leader: c.server.leader(g), Owner: mb.Owner,
		Policy:      defaultPolicy,
		LeaseMillis: uint32(machine.SettingsOf(&mb)[machine.SettingLease]),
		// A shorter life of the mailbox is the nodes' affair: messages of senders that have not heard of a change are
		// good, too.
		TTLMillis:     uint64(timeToLive.Milliseconds()),
		TimeMillis:    g.NowMillis(),
		RecordVersion: mb.KeyVersion,
	}
	if len(mb.Settings) > 0 {
		settings := machine.SettingsOf(&mb)
		reply.SetBackOff(settings[machine.SettingBackOff], settings[machine.SettingBackOffMost])
		reply.SetOpens(wire.Opens(settings[machine.SettingOpens]))
		if where := settings[machine.SettingKeys]; where != machine.KeysUnset {
			reply.SetKeys(uint8(where))
		}
		if ttl := settings[machine.SettingLife]; ttl < reply.TTLMillis {
			reply.SetShortTTL(ttl)
		}
		if mb.SignedLife != nil {
			reply.SetSignedLife(mb.SignedLife)
		}
	}
	if mb.KeyVersion != 0 {
		c.tellIdentity(g, &mb, reply)
		reply.Record, err = g.Rows().KeyRecord(mb.Number, mb.KeyVersion)
		if errors.Is(err, storage.ErrNotFound) {
			err = refusal(wire.CodeUnavailable, "the mailbox has changed while it was read")
		}
		if err != nil {
			return c.failErr(request, g, err)
		}
	}
	c.answer(request, reply)
	return nil
}

// handleKeyRecordPublish stores the next version of a mailbox's key record. Only the owner of the mailbox may publish
// it, which the machine checks again.
func (c *conn) handleKeyRecordPublish(request uint32, payload []byte) error {
	var m wire.KeyRecordPublish
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(m.Mailbox.Slot)
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.mailbox(g, m.Mailbox.ID, wire.ActionKeys)
	if err == nil && mb.Name != m.Name {
		err = refusal(wire.CodeMailboxGone, "the mailbox of this id has another name")
	}
	if err == nil {
		err = c.mayRenew(mb, len(m.Record))
	}
	if err != nil {
		return c.failErr(request, g, err)
	}
	command := machine.KeyRecordPublish{
		Principal: c.principal, Mailbox: m.Mailbox.ID, Version: m.Version, Previous: m.PreviousHash,
		Hash: sha256.Sum256(m.Record), Identity: m.OwnerKey, Record: m.Record,
	}
	proven, err := c.proven(g, mb, &command, m.Lineage())
	if err != nil {
		return c.failErr(request, g, err)
	}
	done := &plainDone{c, g, request}
	if mb.KeyVersion > 0 && mb.Identity != m.OwnerKey {
		kept := proven(nil)
		c.proposeAudited(c.mailboxAct(audit.MailboxRekey, mb, nil, fmt.Sprintf("key=%x", m.OwnerKey)), g, mb,
			wire.ActionKeys, node.NewCommand(func(dst []byte) []byte { return append(dst, kept...) }, done))
		return nil
	}
	if err := c.proposeUse(g, mb, wire.ActionKeys, node.NewCommand(proven, done)); err != nil {
		return c.failErr(request, g, err)
	}
	return nil
}

// handleKeyringGet hands the private keys that a mailbox keeps to its owner, who alone can open them.
func (c *conn) handleKeyringGet(request uint32, payload []byte) error {
	var m wire.KeyringGet
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.ownMailbox(&m.Mailbox)
	if err != nil {
		return c.failErr(request, g, err)
	}
	keyring, err := g.Rows().Keyring(mb.Number)
	if err != nil && !errors.Is(err, storage.ErrNotFound) {
		return c.failErr(request, g, err)
	}
	c.answer(request, &wire.KeyringReply{Version: keyring.Version, Keyring: keyring.Sealed})
	return nil
}

// handleKeyringPut replaces the private keys that a mailbox keeps.
func (c *conn) handleKeyringPut(request uint32, payload []byte) error {
	var m wire.KeyringPut
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.ownMailbox(&m.Mailbox)
	if err == nil {
		err = c.mayRenew(mb, len(m.Keyring))
	}
	if err == nil {
		command := machine.KeyringPut{
			Principal: c.principal, Mailbox: mb.ID, Version: m.Version, Keyring: m.Keyring,
		}
		done := &plainDone{c, g, request}
		err = c.proposeUse(g, mb, wire.ActionKeys, node.NewCommand(command.Append, done))
	}
	if err != nil {
		return c.failErr(request, g, err)
	}
	return nil
}

// ownMailbox returns a mailbox that the connection's principal owns.
func (c *conn) ownMailbox(ref *wire.MailboxRef) (*mailGroup, *storage.Mailbox, error) {
	g, err := c.leading(ref.Slot)
	if err != nil {
		return g, nil, err
	}
	mb, err := c.mailbox(g, ref.ID, wire.ActionKeys)
	if err == nil && mb.Owner != c.principal {
		err = notOwner("only the owner has keys of a mailbox")
	}
	return g, mb, err
}

func (c *conn) handleSessionPut(request uint32, payload []byte) error {
	var m wire.SessionPut
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(m.Mailbox.Slot)
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.mailbox(g, m.Mailbox.ID, wire.ActionSend)
	if err == nil {
		err = c.server.mayStore()
	}
	if err == nil {
		err = c.server.sessions.mayBegin(g, c.principal, mb.ID, len(m.Inits))
	}
	if err == nil {
		err = c.maySpend(mb, m.Inits, nil)
	}
	if err != nil {
		return c.failErr(request, g, err)
	}
	command := machine.SessionPut{Principal: c.principal, Mailbox: mb.ID}
	for _, init := range m.Inits {
		item, err := g.sessionItem(mb, &wire.SessionRef{ID: wire.SessionID(mb.ID, init), Init: init},
			wire.Origin{Principal: c.principal, Lineage: m.Lineage()})
		if err != nil {
			return c.failErr(request, g, err)
		}
		command.Items = append(command.Items, item)
	}
	done := &sessionPutDone{c, g, request}
	if err := c.proposeUse(g, mb, wire.ActionSend, node.NewCommand(command.Append, done)); err != nil {
		return c.failErr(request, g, err)
	}
	return nil
}

// sessionPutDone answers a session put.
type sessionPutDone struct {
	conn    *conn
	group   *mailGroup
	request uint32
}

func (d *sessionPutDone) Done(o *machine.Outcome, err error) {
	if err == nil && o.Code != machine.CodeOK {
		err = codeError(o.Code)
	}
	if err != nil {
		d.conn.failErr(d.request, d.group, err)
		return
	}
	reply := &wire.SessionPutReply{}
	for _, run := range o.Codes {
		for range run.Count {
			reply.Codes = append(reply.Codes, wireCode(run.Code))
		}
	}
	d.conn.answer(d.request, reply)
}

func (c *conn) handleSessionGet(request uint32, payload []byte) error {
	var m wire.SessionGet
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(m.Mailbox.Slot)
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.mailbox(g, m.Mailbox.ID, wire.ActionReceive)
	if err != nil {
		return c.failErr(request, g, err)
	}
	headers, err := g.Headers(mb, m.IDs)
	if err != nil {
		return c.failErr(request, g, err)
	}
	reply := &wire.SessionGetReply{}
	for _, id := range m.IDs {
		origin, init := cutOrigin(headers[id])
		if len(m.IDs) == 1 {
			reply.Options = origin.Options()
		}
		reply.Items = append(reply.Items, wire.SessionRef{ID: id, Init: init})
	}
	c.answer(request, reply)
	return nil
}
