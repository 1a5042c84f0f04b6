package storage

import (
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/codec"
)

// What can be read from the rows of a backup without planting all of them. They come in pages like those of a
// [NodeSnapshot], one group at a time. Each function returns [ErrStop] when later pages have nothing for it.

// eachBackupRow calls fn with the rows of a page up to those of the table last. rest is the key without group and
// table.
func eachBackupRow(page []byte, last byte, fn func(table byte, rest, k, row []byte) error) error {
	for r := codec.NewReader(page); r.Len() > 0; {
		k := r.Bytes(r.Len())
		row := r.Bytes(r.Len())
		if len(k) < 3 {
			r.Fail(errValue)
		}
		if err := r.Err(); err != nil {
			return wrapDamaged("backup rows", err)
		}
		if k[2] > last {
			return ErrStop
		}
		if err := fn(k[2], k[3:], k, row); err != nil {
			return err
		}
	}
	return nil
}

// MailboxesIn calls fn with the mailboxes in a page of a mail group.
func MailboxesIn(page []byte, fn func(*Mailbox)) error {
	return eachBackupRow(page, tableMailbox, func(table byte, rest, _, row []byte) error {
		if table != tableMailbox || len(rest) != 8 {
			return nil
		}
		m := Mailbox{Number: binary.BigEndian.Uint64(rest)}
		err := m.decode(row)
		if err == nil {
			fn(&m)
		}
		return err
	})
}

// An ErasureSearch collects the erasures, and the rest of the ledger, in the backup pages of the control group.
type ErasureSearch struct {
	Ledger  Ledger
	Entries []LedgerEntry // the erasures
	Others  []LedgerEntry
	Omitted Omissions

	names map[mailboxIn]ErasedName
}

// Add searches the next page. It returns [ErrStop] when no later page is needed.
func (s *ErasureSearch) Add(page []byte) error {
	return eachBackupRow(page, tableErasedName, func(table byte, rest, _, row []byte) (err error) {
		switch {
		case table == tableOmission:
			err = s.Omitted.addRow(row)
		case table == tableLedger && len(rest) == 0:
			err = s.Ledger.decode(row)
		case table == tableLedger && len(rest) == 8:
			var e LedgerEntry
			if err = e.Decode(row); err == nil && e.Kind == LedgerErasure {
				s.Entries = append(s.Entries, e)
			} else if err == nil {
				s.Others = append(s.Others, e)
			}
		case table == tableErasedName && len(rest) == 2+16:
			var name ErasedName
			err = name.decode(row)
			if s.names == nil {
				s.names = map[mailboxIn]ErasedName{}
			}
			s.names[mailboxIn{binary.BigEndian.Uint16(rest), [16]byte(rest[2:])}] = name
		}
		return err
	})
}

// Name returns the hashed name of an erased mailbox. It is zero if the rows do not contain it.
func (s *ErasureSearch) Name(e *LedgerEntry) ErasedName {
	return s.names[mailboxIn{e.Group, e.Mailbox}]
}

// A MailboxSearch finds a mailbox by name in the backup pages of its group.
type MailboxSearch struct {
	Name  string
	Found *Mailbox // nil if the mailbox was not found

	number uint64
	named  bool
}

// Add searches the next page. It returns [ErrStop] when no later page is needed.
func (s *MailboxSearch) Add(page []byte) error {
	return eachBackupRow(page, tableMailbox, func(table byte, rest, _, row []byte) (err error) {
		switch {
		case table == tableName && string(rest) == s.Name:
			s.number, err = decodeNumber(row)
			s.named = true
		case !s.named && (table > tableName || table == tableName && string(rest) > s.Name):
			return ErrStop
		case table == tableMailbox && hasMailboxPrefix(rest, s.number):
			s.Found = &Mailbox{Number: s.number}
			if err = s.Found.decode(row); err == nil {
				return ErrStop
			}
		}
		return err
	})
}

// hasMailboxPrefix reports whether a key, without its group and table, begins with a mailbox's number.
func hasMailboxPrefix(rest []byte, number uint64) bool {
	return len(rest) >= 8 && binary.BigEndian.Uint64(rest) == number
}

// AppendMailboxRows appends to dst the rows of a page that are needed to read one mailbox, its key records, its
// messages and their session headers.
func AppendMailboxRows(dst, page []byte, number uint64) ([]byte, error) {
	err := eachBackupRow(page, tableHeader, func(table byte, rest, k, row []byte) error {
		if table == tableSession && len(rest) >= 4 {
			rest = rest[4:] // the day
		}
		if table >= tableMailbox && hasMailboxPrefix(rest, number) {
			dst = codec.AppendBytes(codec.AppendBytes(dst, k), row)
		}
		return nil
	})
	return dst, err
}
