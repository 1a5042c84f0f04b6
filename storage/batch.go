package storage

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

// Batch collects the changes that consecutive entries of a group make to state/ and keys/. It can be reused after each
// Commit. It is not safe for concurrent use.
type Batch struct {
	stores      *Stores
	group       uint16
	state, keys *pebble.Batch
	k           [maxKey]byte
	v           []byte
	keyed       keyedOrder
	err         error
}

// NewBatch returns an empty batch for the rows of a group.
func (s *Stores) NewBatch(group uint16) *Batch {
	return &Batch{stores: s, group: group, state: s.dbs[State].NewBatch(), keys: s.dbs[Keys].NewBatch()}
}

// Len returns how many rows the batch writes to state/ so far.
func (b *Batch) Len() int { return int(b.state.Count()) }

// Marks records how far a store has applied the group. It is written in the same batch as the rows.
type Marks struct {
	Applied
	TimeMillis    int64
	ConfigChanged bool // write the configuration as well
}

// Commit writes the batch and resets it. It writes keys/ first and then state/, each with its own marks. If the marks
// of a store are nil, the rows for that store are discarded. If the batch has no rows for keys/, the marks of keys/
// stay in memory until [Stores.Flush] writes them.
func (b *Batch) Commit(state, keys *Marks) error {
	if b.err != nil {
		return b.err
	}
	if keys != nil {
		if err := b.commitKeys(keys); err != nil {
			return fmt.Errorf("committing to the keys store: %w", err)
		}
	}
	if state != nil {
		if err := b.commit(b.state, state, state.ConfigChanged); err != nil {
			return fmt.Errorf("committing to the state store: %w", err)
		}
	}
	b.state.Reset()
	b.keys.Reset()
	return nil
}

func (b *Batch) commitKeys(m *Marks) error {
	s := b.stores
	s.keysMu.Lock()
	defer s.keysMu.Unlock()
	if b.keys.Empty() {
		s.keysBehind[b.group] = m.Applied
		return nil
	}
	delete(s.keysBehind, b.group)
	return b.commit(b.keys, m, true)
}

func (b *Batch) commit(batch *pebble.Batch, m *Marks, config bool) error {
	if err := putApplied(batch, b.group, m.Applied, m.TimeMillis, config); err != nil {
		return err
	}
	return batch.Commit(pebble.NoSync)
}

// Close frees the batch's memory.
func (b *Batch) Close() error {
	if err := b.state.Close(); err != nil {
		return err
	}
	return b.keys.Close()
}

func (b *Batch) key(table byte) key { return newKey(b.k[:], b.group, table) }

// set writes b.v as the row of a key. The first error of a batch is kept, and Commit returns it.
func (b *Batch) set(k key) { b.keepError(b.state.Set(k, b.v, nil)) }

func (b *Batch) delete(k key) { b.keepError(b.state.Delete(k, nil)) }

// deleteRange deletes the rows with keys in [from, to). Every such range slows down all later reads from the memtable,
// so only whole windows and whole mailboxes are deleted this way.
func (b *Batch) deleteRange(from, to key) { b.keepError(b.state.DeleteRange(from, to, nil)) }

func (b *Batch) keepError(err error) {
	if b.err == nil {
		b.err = err
	}
}

// PutGroup writes the group's state.
func (b *Batch) PutGroup(g *GroupState) {
	b.v = g.append(b.v[:0])
	b.set(b.key(tableGroup))
}

// PutLevels writes the indexes of the entries that raised the group to each feature level above the first.
func (b *Batch) PutLevels(raised []uint64) {
	b.v = append(b.v[:0], rowVersion)
	for _, index := range raised {
		b.v = codec.AppendU64(b.v, index)
	}
	b.set(b.key(tableLevels))
}

// PutMailbox writes a mailbox.
func (b *Batch) PutMailbox(m *Mailbox) {
	b.v = m.append(b.v[:0])
	b.set(b.key(tableMailbox).u64(m.Number))
}

// AddMailbox writes a new mailbox and the rows that index it by name, ID and owner.
func (b *Batch) AddMailbox(m *Mailbox) {
	b.PutMailbox(m)
	b.v = appendNumber(b.v[:0], m.Number)
	b.set(b.key(tableName).str(m.Name))
	b.set(b.key(tableID).bytes(m.ID[:]))
	owner := Hash16(m.Owner)
	b.set(b.key(tableOwner).bytes(owner[:]).str(m.Name))
}

// AddIdentity indexes a mailbox by its owner's identity key.
func (b *Batch) AddIdentity(m *Mailbox) {
	b.v = appendNumber(b.v[:0], m.Number)
	b.set(b.key(tableIdentity).bytes(m.Identity[:]).str(m.Name))
}

// DeleteIdentity undoes AddIdentity.
func (b *Batch) DeleteIdentity(m *Mailbox) {
	b.delete(b.key(tableIdentity).bytes(m.Identity[:]).str(m.Name))
}

// DeleteMailbox deletes a mailbox with its state, its messages, its key records and its labels. Its sessions and
// deduplication IDs remain until their days and windows are dropped. They are unreachable until then, because mailbox
// numbers are never reused.
func (b *Batch) DeleteMailbox(m *Mailbox, s *MailboxState) {
	b.delete(b.key(tableName).str(m.Name))
	b.delete(b.key(tableID).bytes(m.ID[:]))
	owner := Hash16(m.Owner)
	b.delete(b.key(tableOwner).bytes(owner[:]).str(m.Name))
	b.delete(b.key(tableMailbox).u64(m.Number))
	if m.KeyVersion > 0 {
		b.DeleteIdentity(m)
		b.dropMailbox(tableRecord, m.Number)
	}
	if len(m.Settings) > 0 { // one of them says whether it has a keyring
		b.DeleteKeyring(m.Number)
	}
	b.delete(b.key(tableState).u64(m.Number))
	if s.Next > PageSeqs {
		b.dropMailbox(tablePage, m.Number)
	}
	if s.Waiting() > 0 && s.InlineFirst() > s.Base {
		b.dropMailbox(tableAddress, m.Number)
	}
	if s.Parked.Any() || s.Features != (FeatureCounts{}) {
		b.dropMailbox(tableParked, m.Number)
		b.dropMailbox(tableParkedOrder, m.Number)
		b.dropMailbox(tableParkedID, m.Number)
		b.dropMailbox(tableRetained, m.Number)
	}
	if s.Features.Order.Keys > 0 {
		b.dropMailbox(tableOrderKey, m.Number)
	}
}

func (b *Batch) dropMailbox(table byte, number uint64) {
	var to [maxKey]byte
	b.deleteRange(b.key(table).u64(number), newKey(to[:], b.group, table).u64(number+1))
}

// PutState writes the state of a mailbox.
func (b *Batch) PutState(number uint64, s *MailboxState) {
	b.v = s.append(b.v[:0])
	b.set(b.key(tableState).u64(number))
}

// DeleteKeyRecord deletes a version of a mailbox's key record.
func (b *Batch) DeleteKeyRecord(number, recordVersion uint64) {
	b.delete(b.key(tableRecord).u64(number).u64(recordVersion))
}

// PutKeyRecord writes a version of a mailbox's key record.
func (b *Batch) PutKeyRecord(number, recordVersion uint64, record []byte) {
	b.v = append(append(b.v[:0], rowVersion), record...)
	b.set(b.key(tableRecord).u64(number).u64(recordVersion))
}

// PutKeyring writes the keyring that a mailbox stores for its owner.
func (b *Batch) PutKeyring(number uint64, k *Keyring) {
	b.v = k.append(b.v[:0])
	b.set(b.key(tableKeyring).u64(number))
}

// DeleteKeyring deletes a mailbox's keyring.
func (b *Batch) DeleteKeyring(number uint64) { b.delete(b.key(tableKeyring).u64(number)) }

// PutPage writes a page of delivery states.
func (b *Batch) PutPage(number, page uint64, p *Page) {
	b.v = p.append(b.v[:0])
	b.set(b.key(tablePage).u64(number).u64(page))
}

// DeletePage removes a page.
func (b *Batch) DeletePage(number, page uint64) { b.delete(b.key(tablePage).u64(number).u64(page)) }

// PutAddresses writes the addresses of consecutive messages, starting at sequence number first. All messages must be in
// the same page.
func (b *Batch) PutAddresses(number, first uint64, addresses []Address) {
	b.v = addressRow(addresses).append(b.v[:0])
	b.set(b.key(tableAddress).u64(number).u64(first))
}

// DeleteAddresses deletes the address row that starts at sequence number first.
func (b *Batch) DeleteAddresses(number, first uint64) {
	b.delete(b.key(tableAddress).u64(number).u64(first))
}

// PutSession writes a session header.
func (b *Batch) PutSession(day uint32, number uint64, id [16]byte, s *Session) {
	b.v = s.append(b.v[:0])
	b.set(dayKey(b.k[:], b.group, day, number, sessionHeader, id))
}

// PutLiveSessions writes the live sessions that a sender registered on one day.
func (b *Batch) PutLiveSessions(day uint32, number uint64, sender [16]byte, l *LiveSessions) {
	b.v = l.append(b.v[:0])
	b.set(dayKey(b.k[:], b.group, day, number, sessionCount, sender))
}

// PutProducer writes the counted IDs of a producer.
func (b *Batch) PutProducer(window uint32, number uint64, sender [16]byte, producer [8]byte, p *Producer) {
	b.v = p.append(b.v[:0])
	b.set(producerKey(b.k[:], b.group, window, number, sender, producer))
}

// PutExpiry writes the row of an expiry bucket and a mailbox.
func (b *Batch) PutExpiry(bucket uint32, number uint64, e *Expiry) {
	b.v = e.append(b.v[:0])
	b.set(b.key(tableExpiry).u32(bucket).u64(number))
}

// DeleteExpiry deletes the row of an expiry bucket and a mailbox.
func (b *Batch) DeleteExpiry(bucket uint32, number uint64) {
	b.delete(b.key(tableExpiry).u32(bucket).u64(number))
}

// DropDedup deletes the keyed and counted IDs of the deduplication windows in [from, to).
func (b *Batch) DropDedup(from, to uint32) {
	var end [maxKey]byte
	for _, table := range [...]byte{tableKeyed, tableProducer} {
		b.deleteRange(b.key(table).u8(DedupClass).u32(from), newKey(end[:], b.group, table).u8(DedupClass).u32(to))
	}
}

// DropSessions deletes the sessions that were registered on the days in [from, to).
func (b *Batch) DropSessions(from, to uint32) {
	var end [maxKey]byte
	b.deleteRange(b.key(tableSession).u32(from), newKey(end[:], b.group, tableSession).u32(to))
}

// PutGrant writes a grant.
func (b *Batch) PutGrant(g *Grant) {
	b.v = g.append(b.v[:0])
	b.set(b.key(tableGrant).bytes(g.ID[:]))
}

// DeleteGrant deletes a grant.
func (b *Batch) DeleteGrant(id [8]byte) { b.delete(b.key(tableGrant).bytes(id[:])) }

// PutBlock writes a block.
func (b *Batch) PutBlock(block *Block) {
	b.v = block.append(b.v[:0])
	b.set(b.blockKey(block.Subject))
}

// DeleteBlock deletes the block of a principal.
func (b *Batch) DeleteBlock(subject string) { b.delete(b.blockKey(subject)) }

func (b *Batch) blockKey(subject string) key {
	hash := Hash16(subject)
	return b.key(tableBlock).bytes(hash[:])
}

// PutCertificate writes a certificate.
func (b *Batch) PutCertificate(c *Certificate) {
	b.v = c.append(b.v[:0])
	b.set(b.key(tableRenewal).bytes(c.Key[:]))
}

// DeleteCertificate deletes the certificate for a public key.
func (b *Batch) DeleteCertificate(key [16]byte) { b.delete(b.key(tableRenewal).bytes(key[:])) }

// PutSecret writes one generation of a mailbox's secret to keys/.
func (b *Batch) PutSecret(id [16]byte, generation uint32, secret [32]byte) {
	b.v = append(append(b.v[:0], rowVersion), secret[:]...)
	b.keepError(b.keys.Set(b.key(tableSecret).bytes(id[:]).u32(generation), b.v, nil))
}

// DeleteSecrets removes every generation of a mailbox's secret from keys/.
func (b *Batch) DeleteSecrets(id [16]byte) {
	from := b.key(tableSecret).bytes(id[:])
	b.keepError(b.keys.DeleteRange(from, after(from), nil))
}
