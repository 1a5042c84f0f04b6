package storage

import "github.com/sealmq/sealmq/internal/codec"

// AuditHead describes the extent of the audit log, or of the access records in a mail group. Both contain the events
// from Dropped+1 to Last.
type AuditHead struct {
	Dropped, Last uint64
	Hash          [32]byte // of the last event
	Members       uint64   // the index of the last configuration that has an event
	Days          []uint64 // the value of Last at each recent change of day, oldest first
}

func (h *AuditHead) append(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendUvarint(append(dst, rowVersion), h.Dropped), h.Last)
	dst = codec.AppendUvarint(codec.AppendUvarint(append(dst, h.Hash[:]...), h.Members), uint64(len(h.Days)))
	for _, last := range h.Days {
		dst = codec.AppendUvarint(dst, last)
	}
	return dst
}

func (h *AuditHead) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*h = AuditHead{Dropped: r.Uvarint(), Last: r.Uvarint(), Hash: r.Array32(), Members: r.Uvarint()}
	for range r.Count(len(row), 1) {
		h.Days = append(h.Days, r.Uvarint())
	}
	return wrapDamaged("head of the audit log", r.Done())
}

// AuditAccount tracks a principal's recent additions to the audit log.
type AuditAccount struct {
	FreeMillis int64 // when the principal's allowance is fully replenished
	// Refused and Routine count the refusals and routine actions of the current hour. Told is the number of those
	// refusals that already have an event.
	Refused, Told, Routine uint64
}

func (a *AuditAccount) append(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendUvarint(append(dst, rowVersion), uint64(a.FreeMillis)), a.Refused)
	return codec.AppendUvarint(codec.AppendUvarint(dst, a.Told), a.Routine)
}

func (a *AuditAccount) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*a = AuditAccount{int64(r.Uvarint()), r.Uvarint(), r.Uvarint(), r.Uvarint()}
	return wrapDamaged("account of the audit log", r.Done())
}

// PutAuditHead writes the head of the audit log.
func (b *Batch) PutAuditHead(h *AuditHead) {
	b.v = h.append(b.v[:0])
	b.set(b.key(tableAudit))
}

// PutAuditEvent writes an event, whose bytes are opaque to this package.
func (b *Batch) PutAuditEvent(number uint64, event []byte) {
	b.v = append(b.v[:0], event...)
	b.set(b.key(tableAudit).u64(number))
}

// DeleteAuditEvents deletes the events from first to last.
func (b *Batch) DeleteAuditEvents(first, last uint64) {
	if first == last {
		b.delete(b.key(tableAudit).u64(first))
		return
	}
	b.deleteRange(b.key(tableAudit).u64(first), newKey(nil, b.group, tableAudit).u64(last+1))
}

// PutAuditAccount writes the account of a principal.
func (b *Batch) PutAuditAccount(principal string, a *AuditAccount) {
	b.v = a.append(b.v[:0])
	b.set(b.key(tableAccount).str(principal))
}

// DeleteAuditAccount deletes the account of a principal.
func (b *Batch) DeleteAuditAccount(principal string) { b.delete(b.key(tableAccount).str(principal)) }

// AuditHead returns the head of the audit log.
func (r Reader) AuditHead() (h AuditHead, err error) {
	err = ignoreNotFound(getRow(r.state, r.key(nil, tableAudit), h.decode))
	return h, err
}

// AuditEvents calls fn with the retained events from first to last. fn must not keep their bytes.
func (r Reader) AuditEvents(first, last uint64, fn func(event []byte) error) error {
	if first > last {
		return nil
	}
	return r.scan(r.key(nil, tableAudit).u64(first), r.key(nil, tableAudit).u64(last+1),
		func(_, row []byte) error { return fn(row) })
}

// AuditAccounts returns all accounts, by principal.
func (r Reader) AuditAccounts() (map[string]AuditAccount, error) {
	all := map[string]AuditAccount{}
	return all, r.scan(r.key(nil, tableAccount), r.key(nil, tableAccount+1), func(k, row []byte) error {
		var a AuditAccount
		err := a.decode(row)
		all[string(k[3:])] = a
		return err
	})
}
