package storage

import "github.com/sealmq/sealmq/internal/codec"

// Withdrawal records that a title was withdrawn. It outlasts erasures, so it has no name of a service or a mailbox. Its
// times come from the title. Package broker/server decides which titles it covers.
type Withdrawal struct {
	Title       [16]byte // from [TitleHash]
	Signer      [32]byte
	Endorsement string // of the signer; a string keeps ledger entries comparable

	SinceMillis, IssuedMillis int64
}

// TitleHash identifies what a title says.
func TitleHash(subject, resource string) [16]byte { return Hash16(subject + " " + resource) }

// Append appends the fields of the withdrawal.
func (w *Withdrawal) Append(dst []byte) []byte {
	dst = append(append(dst, w.Title[:]...), w.Signer[:]...)
	return appendInts(codec.AppendBytes8(dst, []byte(w.Endorsement)), w.SinceMillis, w.IssuedMillis)
}

// ReadWithdrawal reads what [Withdrawal.Append] wrote.
func ReadWithdrawal(r *codec.Reader) Withdrawal {
	return Withdrawal{r.Array16(), r.Array32(), string(r.Bytes8()), int64(r.Uvarint()), int64(r.Uvarint())}
}

// PutWithdrawal writes the withdrawal of one of a subject's titles.
func (b *Batch) PutWithdrawal(subject string, w *Withdrawal) {
	b.v = w.Append(append(b.v[:0], rowVersion))
	hash := Hash16(subject)
	id := Hash16(string(b.v))
	b.set(b.key(tableWithdrawal).bytes(hash[:]).bytes(w.Title[:]).bytes(id[:]))
}

// Withdrawals returns the withdrawals of a title, or those of all titles of the subject if resource is empty.
func (r Reader) Withdrawals(subject, resource string) (all []Withdrawal, err error) {
	hash := Hash16(subject)
	title := TitleHash(subject, resource)
	from := r.key(nil, tableWithdrawal).bytes(hash[:])
	if resource != "" {
		from = from.bytes(title[:])
	}
	err = r.scan(from, after(from), func(_, row []byte) error {
		reader := codec.NewReader(row)
		version(&reader)
		all = append(all, ReadWithdrawal(&reader))
		return damaged("withdrawal", reader.Done())
	})
	return all, err
}
