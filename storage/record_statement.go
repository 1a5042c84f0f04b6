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
	b.deleteRange(from, after(from))
}

// StatementsAbout calls fn with each statement about a subject. fn must not retain the statement.
func (r Reader) StatementsAbout(subject string, fn func(StatementID, []byte) error) error {
	hash := Hash16(subject)
	from := r.key(nil, tableStatement).bytes(hash[:])
	return r.scanStatements(from, after(from), fn)
}

// Statements calls fn with each statement whose key is above start, which may be empty. fn must not retain the
// statement, and may return [ErrStop].
func (r Reader) Statements(start []byte, fn func(StatementID, []byte) error) error {
	return r.scanStatements(r.key(nil, tableStatement).bytes(start).u8(0), r.key(nil, tableStatement+1), fn)
}

func (r Reader) scanStatements(from, to []byte, fn func(StatementID, []byte) error) error {
	return r.scan(from, to, func(k, row []byte) error {
		reader := codec.NewReader(row)
		version(&reader)
		statement := reader.Rest()
		if len(k) != 3+len(StatementID{}) {
			reader.Fail(errValue)
		}
		if err := damaged("statement", reader.Done()); err != nil {
			return err
		}
		return fn(StatementID(k[3:]), statement)
	})
}
