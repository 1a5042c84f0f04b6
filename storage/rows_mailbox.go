package storage

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

var errValue = errors.New("a field has an invalid value")

// Mailbox holds the properties of a mailbox that seldom change.
type Mailbox struct {
	Number        uint64 // in its group; the key
	ID            [16]byte
	Name, Owner   string
	CreatedMillis int64
	KeyVersion    uint64 // of the current key record, 0 if there is none
	KeyHash       [32]byte
	Identity      [32]byte // the owner's identity key in the current key record
	// Settings contains the settings that differ from their defaults, in ascending order of number.
	Settings []Setting
	// SignedTTL is the owner's signed statement of a TTL above 14 days, which senders verify. It may be nil.
	SignedTTL []byte
	// ReceiptConsent is the owner's signed consent to signed receipts, which its receivers verify. It may be nil.
	ReceiptConsent []byte
	// KeysUntil is when the current key record expires, in Unix minutes. It is 0 if the record was published before
	// feature level 4.
	KeysUntil uint32
	// Extension is the newest extension of a key record that the owner has signed, which senders verify. It may be nil.
	Extension []byte
	Imported  Imported
	// IdentityMillis is when Identity replaced an earlier key, or 0 if it is the original key.
	IdentityMillis int64
	Lineage        []byte // of Identity, for senders to verify; nil if there is none
}

// Imported records the progress of an import from a mailbox in another cluster. It is zero if there was no import.
type Imported struct {
	Source  [16]byte
	Through uint64 // the highest source sequence number that was processed
	Last    uint64 // the local sequence number of the last imported message
}

// Setting is the value of one mailbox setting. Package broker/machine defines the numbers.
type Setting struct {
	Number uint8 // from 1
	Value  uint64
}

func (m *Mailbox) append(dst []byte) []byte {
	if m.KeysUntil != 0 || len(m.Extension) > 0 {
		dst = codec.AppendBytes8(codec.AppendU32(append(dst, expiryVersion), m.KeysUntil), m.Extension)
	}
	if len(m.ReceiptConsent) > 0 {
		dst = codec.AppendBytes8(append(dst, consentVersion), m.ReceiptConsent)
	}
	if m.IdentityMillis != 0 || len(m.Lineage) > 0 {
		dst = codec.AppendBytes(codec.AppendUvarint(append(dst, identityVersion), uint64(m.IdentityMillis)), m.Lineage)
	}
	if i := m.Imported; i != (Imported{}) {
		dst = append(append(dst, importedVersion), i.Source[:]...)
		dst = codec.AppendUvarint(codec.AppendUvarint(dst, i.Through), i.Last)
	}
	if len(m.Settings) > 0 {
		dst = append(dst, settingsVersion)
	} else {
		dst = append(dst, rowVersion)
	}
	dst = append(dst, m.ID[:]...)
	dst = codec.AppendBytes8(dst, []byte(m.Name))
	dst = codec.AppendBytes8(dst, []byte(m.Owner))
	dst = codec.AppendUvarint(dst, uint64(m.CreatedMillis))
	dst = codec.AppendUvarint(dst, m.KeyVersion)
	if m.KeyVersion > 0 {
		dst = append(dst, m.KeyHash[:]...)
		dst = append(dst, m.Identity[:]...)
	}
	if len(m.Settings) > 0 {
		dst = codec.AppendUvarint(dst, uint64(len(m.Settings)))
		for _, s := range m.Settings {
			dst = codec.AppendUvarint(append(dst, s.Number), s.Value)
		}
		dst = codec.AppendBytes8(dst, m.SignedTTL)
	}
	return dst
}

func (m *Mailbox) decode(row []byte) error {
	r := codec.NewReader(row)
	var keysUntil uint32
	var extension []byte
	if len(row) > 0 && row[0] == expiryVersion {
		r.U8()
		keysUntil = r.U32()
		extension = append(extension, r.Bytes8()...)
		if keysUntil == 0 && extension == nil {
			r.Fail(errValue)
		}
		row = row[len(row)-r.Len():]
	}
	var consent []byte
	if len(row) > 0 && row[0] == consentVersion {
		r.U8()
		consent = bytes.Clone(r.Bytes8())
		if len(consent) == 0 {
			r.Fail(errValue)
		}
		row = row[len(row)-r.Len():]
	}
	var since int64
	var lineage []byte
	if len(row) > 0 && row[0] == identityVersion {
		r.U8()
		since = int64(r.Uvarint())
		lineage = append(lineage, r.Bytes(len(row))...)
		if since == 0 && lineage == nil {
			r.Fail(errValue)
		}
		row = row[len(row)-r.Len():]
	}
	var imported Imported
	if len(row) > 0 && row[0] == importedVersion {
		r.U8()
		imported = (Imported{r.Array16(), r.Uvarint(), r.Uvarint()})
		if imported.Source == [16]byte{} {
			r.Fail(errValue)
		}
	}
	v := readVersion(&r, rowVersion, settingsVersion)
	*m = Mailbox{Number: m.Number, ID: r.Array16(), Name: string(r.Bytes8()), Owner: string(r.Bytes8())}
	m.CreatedMillis = int64(r.Uvarint())
	m.KeyVersion = r.Uvarint()
	m.Imported = imported
	m.IdentityMillis = since
	m.Lineage = lineage
	m.ReceiptConsent = consent
	m.KeysUntil = keysUntil
	m.Extension = extension
	if m.KeyVersion > 0 {
		m.KeyHash = r.Array32()
		m.Identity = r.Array32()
	}
	if v == settingsVersion {
		m.readSettings(&r)
	}
	return wrapDamaged("mailbox", r.Done())
}

func (m *Mailbox) readSettings(r *codec.Reader) {
	last := uint8(0)
	for range r.Count(math.MaxUint8, 2) {
		s := Setting{Number: r.U8(), Value: r.Uvarint()}
		if s.Number <= last || s.Value == 0 {
			r.Fail(errValue)
		}
		last = s.Number
		m.Settings = append(m.Settings, s)
	}
	if len(m.Settings) == 0 {
		r.Fail(errValue)
	}
	if signed := r.Bytes8(); len(signed) > 0 {
		m.SignedTTL = bytes.Clone(signed)
	}
}

// appendNumber appends the row that leads from a name, an id, an owner or an identity key to a mailbox.
func appendNumber(dst []byte, number uint64) []byte {
	return codec.AppendU64(append(dst, rowVersion), number)
}

// decodeNumber returns the mailbox number in an index row that appendNumber wrote.
func decodeNumber(row []byte) (uint64, error) {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	number := r.U64()
	return number, wrapDamaged("mailbox number", r.Done())
}

// Index is a list of mailboxes in the order of their names.
type Index struct {
	table byte
	of    []byte
}

// AllNames returns the index of all mailboxes.
func AllNames() Index { return Index{table: tableName} }

// OwnedBy returns the index of an owner's mailboxes.
func OwnedBy(principal string) Index { return OwnedByHash(Hash16(principal)) }

// OwnedByHash is [OwnedBy] for the [Hash16] of a principal.
func OwnedByHash(owner [16]byte) Index { return Index{tableOwner, owner[:]} }

// SignedBy returns the index of the mailboxes whose key record contains the given identity key.
func SignedBy(identity [32]byte) Index { return Index{tableIdentity, identity[:]} }

// Names iterates over an index as it was when [Reader.Names] was called. Reading a name is much cheaper than reading
// its mailbox.
type Names struct {
	rows   Reader
	prefix key
	iter   *pebble.Iterator
}

// Names returns an iterator over an index. Call Seek first, and Close when done.
func (r Reader) Names(in Index) (*Names, error) {
	prefix := r.key(nil, in.table).bytes(in.of)
	iter, err := r.state.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	return &Names{r, prefix, iter}, err
}

// Seek moves to the first name at or after from and returns it. It returns "" at the end and after an error.
func (n *Names) Seek(from string) string {
	return n.currentName(n.iter.Error() == nil && n.iter.SeekGE(cloneKey(n.prefix).str(from)))
}

// Next moves to the next name and returns it. It returns "" at the end and after an error.
func (n *Names) Next() string { return n.currentName(n.iter.Next()) }

// currentName returns the mailbox name at the iterator, or "" if found is false.
func (n *Names) currentName(found bool) string {
	if !found {
		return ""
	}
	return string(n.iter.Key()[len(n.prefix):])
}

// Mailbox reads the mailbox with the current name. It returns [ErrNotFound] if the mailbox has since been deleted.
func (n *Names) Mailbox() (Mailbox, error) {
	row, err := n.iter.ValueAndErr()
	if err != nil {
		return Mailbox{}, err
	}
	number, err := decodeNumber(row)
	if err != nil {
		return Mailbox{}, err
	}
	return n.rows.Mailbox(number)
}

// Close closes the iterator and returns the error that stopped the iteration, if any.
func (n *Names) Close() error { return n.iter.Close() }

// Owners counts the mailboxes of each owner (see [Hash16]).
func (r Reader) Owners() (map[[16]byte]int, error) {
	owners := map[[16]byte]int{}
	table := r.key(nil, tableOwner)
	return owners, r.scan(table, prefixEnd(table), func(k, _ []byte) error {
		if len(k) < len(table)+16 {
			return wrapDamaged("owner", errValue)
		}
		owners[[16]byte(k[len(table):])]++
		return nil
	})
}

// Unused reports whether none of the given names and IDs belongs to a mailbox. For many keys it is much faster than
// individual lookups, each of which reopens every recent file of the store.
func (r Reader) Unused(names []string, ids [][16]byte) (unused bool, err error) {
	keys := make([]key, 0, len(names)+len(ids))
	for _, name := range names {
		keys = append(keys, r.key(nil, tableName).str(name))
	}
	for _, id := range ids {
		keys = append(keys, r.key(nil, tableID).bytes(id[:]))
	}
	slices.SortFunc(keys, slices.Compare)
	iter, err := r.state.NewIter(mostlyAbsent)
	if err != nil {
		return false, err
	}
	used := slices.ContainsFunc(keys, func(k key) bool { return iter.SeekPrefixGE(k) || iter.Error() != nil })
	return !used, closeAfter(iter, iter.Error())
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
		b.deleteMailboxRows(tableRecord, m.Number)
	}
	if len(m.Settings) > 0 { // one of them says whether it has a keyring
		b.DeleteKeyring(m.Number)
	}
	b.delete(b.key(tableState).u64(m.Number))
	if s.Next > PageSeqs {
		b.deleteMailboxRows(tablePage, m.Number)
	}
	if s.Waiting() > 0 && s.InlineFirst() > s.Base {
		b.deleteMailboxRows(tableAddress, m.Number)
	}
	if s.Parked.Any() || s.Features != (FeatureCounts{}) {
		b.deleteMailboxRows(tableParked, m.Number)
		b.deleteMailboxRows(tableParkedOrder, m.Number)
		b.deleteMailboxRows(tableParkedID, m.Number)
		b.deleteMailboxRows(tableRetained, m.Number)
	}
	if s.Features.Order.Keys > 0 {
		b.deleteMailboxRows(tableOrderKey, m.Number)
	}
}

// deleteMailboxRows deletes all rows of a mailbox in one table, as one range.
func (b *Batch) deleteMailboxRows(table byte, number uint64) {
	var to [maxKey]byte
	b.deleteRange(b.key(table).u64(number), newKey(to[:], b.group, table).u64(number+1))
}

// MailboxByName finds a mailbox by its name.
func (r Reader) MailboxByName(name string) (Mailbox, error) {
	var k [maxKey]byte
	return r.readMailboxByIndexKey(r.key(k[:], tableName).str(name))
}

// MailboxByID finds a mailbox by its id.
func (r Reader) MailboxByID(id [16]byte) (Mailbox, error) {
	var k [maxKey]byte
	return r.readMailboxByIndexKey(r.key(k[:], tableID).bytes(id[:]))
}

// readMailboxByIndexKey reads the mailbox number under a key of the name or ID index, and returns that mailbox.
func (r Reader) readMailboxByIndexKey(k key) (Mailbox, error) {
	var number uint64
	err := getRow(r.state, k, func(row []byte) (err error) {
		number, err = decodeNumber(row)
		return err
	})
	if err != nil {
		return Mailbox{}, err
	}
	return r.Mailbox(number)
}

// Mailbox returns a mailbox by its number.
func (r Reader) Mailbox(number uint64) (Mailbox, error) {
	var k [maxKey]byte
	m := Mailbox{Number: number}
	err := getRow(r.state, r.key(k[:], tableMailbox).u64(number), m.decode)
	return m, err
}

// List returns up to limit mailboxes whose names begin with prefix and come after afterName, in the order of names.
func (r Reader) List(prefix, afterName string, limit int) ([]Mailbox, error) {
	return r.listNames(AllNames(), prefix, afterName, limit)
}

// ByOwner returns up to limit mailboxes of an owner whose names come after afterName, in the order of names.
func (r Reader) ByOwner(principal, afterName string, limit int) ([]Mailbox, error) {
	return r.listNames(OwnedBy(principal), "", afterName, limit)
}

// ByIdentity returns, in name order, up to limit mailboxes whose key record contains the given identity key and whose
// names come after afterName.
func (r Reader) ByIdentity(identity [32]byte, afterName string, limit int) ([]Mailbox, error) {
	return r.listNames(SignedBy(identity), "", afterName, limit)
}

// listNames returns up to limit mailboxes of an index whose names have the prefix and follow afterName, in name order.
func (r Reader) listNames(in Index, prefix, afterName string, limit int) (out []Mailbox, err error) {
	names, err := r.Names(in)
	if err != nil {
		return nil, err
	}
	defer func() { err = closeAfter(names, err) }()
	name := names.Seek(max(prefix, afterName+"\x00"))
	for ; name != "" && strings.HasPrefix(name, prefix) && len(out) < limit; name = names.Next() {
		if m, err := names.Mailbox(); err == nil {
			out = append(out, m)
		} else if !errors.Is(err, ErrNotFound) {
			return nil, err
		}
	}
	return out, nil
}

func cloneKey(k key) key { return append(key(nil), k...) }
