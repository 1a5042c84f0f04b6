package storage

import (
	"bytes"

	"github.com/sealmq/sealmq/internal/codec"
)

// StatementID is the key of a statement that an organisation has signed. It consists of the hash of a subject, so that
// the statements about a subject are together, and the hash of the statement. Package broker/server reads statements.
type StatementID [32]byte

// NewStatementID returns the key of a statement.
func NewStatementID(subject string, statement []byte) (id StatementID) {
	*(*[16]byte)(id[:]), *(*[16]byte)(id[16:]) = Hash16(subject), Hash16(string(statement))
	return id
}

// PutStatement writes a statement, or deletes it if it is empty.
func (b *Batch) PutStatement(id StatementID, statement []byte) {
	if len(statement) == 0 {
		b.delete(b.key(tableStatement).bytes(id[:]))
		return
	}
	b.v = append(append(b.v[:0], rowVersion), statement...)
	b.set(b.key(tableStatement).bytes(id[:]))
}

// DeleteStatements deletes all statements about a subject.
func (b *Batch) DeleteStatements(subject string) {
	hash := Hash16(subject)
	from := bytes.Clone(b.key(tableStatement).bytes(hash[:]))
	b.deleteRange(from, prefixEnd(from))
}

// StatementsAbout calls fn with each statement about a subject. fn must not retain the statement.
func (r Reader) StatementsAbout(subject string, fn func(StatementID, []byte) error) error {
	hash := Hash16(subject)
	from := r.key(nil, tableStatement).bytes(hash[:])
	return r.scanStatements(from, prefixEnd(from), fn)
}

// Statements calls fn with each statement whose key is above start, which may be empty. fn must not retain the
// statement, and may return [ErrStop].
func (r Reader) Statements(start []byte, fn func(StatementID, []byte) error) error {
	return r.scanStatements(r.key(nil, tableStatement).bytes(start).u8(0), r.key(nil, tableStatement+1), fn)
}

// scanStatements calls fn with the ID and the bytes of each statement whose key is in [from, to).
func (r Reader) scanStatements(from, to []byte, fn func(StatementID, []byte) error) error {
	return r.scan(from, to, func(k, row []byte) error {
		reader := codec.NewReader(row)
		expectRowVersion(&reader)
		statement := reader.Rest()
		if len(k) != 3+len(StatementID{}) {
			reader.Fail(errValue)
		}
		if err := wrapDamaged("statement", reader.Done()); err != nil {
			return err
		}
		return fn(StatementID(k[3:]), statement)
	})
}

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
func (r Reader) Withdrawals(subject, resource string) ([]Withdrawal, error) {
	hash := Hash16(subject)
	title := TitleHash(subject, resource)
	from := r.key(nil, tableWithdrawal).bytes(hash[:])
	if resource != "" {
		from = from.bytes(title[:])
	}
	return r.scanWithdrawals(from)
}

// AllWithdrawals returns the withdrawals about all subjects.
func (r Reader) AllWithdrawals() ([]Withdrawal, error) {
	return r.scanWithdrawals(r.key(nil, tableWithdrawal))
}

// scanWithdrawals returns the withdrawals whose keys begin with prefix.
func (r Reader) scanWithdrawals(prefix []byte) (all []Withdrawal, err error) {
	err = r.scan(prefix, prefixEnd(prefix), func(_, row []byte) error {
		reader := codec.NewReader(row)
		expectRowVersion(&reader)
		all = append(all, ReadWithdrawal(&reader))
		return wrapDamaged("withdrawal", reader.Done())
	})
	return all, err
}
