package storage

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/sealmq/sealmq/internal/codec"
)

// An omission records that a restore has left out an entry of the ledger. The entry stays at the destination, so the
// row keeps later restores from applying it. Omissions are no part of the ledger: otherwise whoever can add an entry
// could undo an erasure.

// LedgerID identifies a ledger entry by its content and its time. It ignores the number, which changes when a restore
// repeats the entry.
type LedgerID [16]byte

// LedgerIDOf returns the ID of an encoded entry, even if this version cannot decode it.
func LedgerIDOf(row []byte) LedgerID {
	var e LedgerEntry
	if e.Decode(row) == nil {
		e.Number = 0
		row = e.Append(nil)
	}
	sum := sha256.Sum256(codec.PAE("sealmq/ledger-id/v1", row))
	return LedgerID(sum[:])
}

// Name returns the short form of the ID, by which operators name the entry.
func (id LedgerID) Name() string { return hex.EncodeToString(id[:8]) }

// Omissions is a set of omitted ledger entries.
type Omissions map[LedgerID]bool

// addRow decodes the row of an omission and adds its ledger ID to the set.
func (o *Omissions) addRow(row []byte) error {
	if *o == nil {
		*o = Omissions{}
	}
	r := codec.NewReader(row)
	expectRowVersion(&r)
	(*o)[r.Array16()] = true
	return wrapDamaged("omission", r.Done())
}

// PutOmission records that a ledger entry is omitted.
func (b *Batch) PutOmission(id LedgerID) {
	b.v = append(append(b.v[:0], rowVersion), id[:]...)
	b.set(b.key(tableOmission).bytes(id[:]))
}

// Omissions returns the ledger entries that restores have omitted.
func (r Reader) Omissions() (all Omissions, err error) {
	err = r.scan(r.key(nil, tableOmission), r.key(nil, tableOmission+1), func(_, row []byte) error {
		return all.addRow(row)
	})
	return all, err
}
