package storage

import "bytes"

// Mentions counts the rows about messages that contain the hash of a principal, by what they are for.
type Mentions struct {
	Sessions   uint64 // headers of the sessions under which the principal has sent
	MessageIDs uint64 // IDs of its recent messages, for deduplication
	Leases     uint64
	Other      uint64 // rows of any other table
}

// Mentions searches the rows of a mail group, from the states of its mailboxes to its receipts. It looks for the hash
// in every table but those of addresses, so that it also finds the rows of later features. It calls step before each
// row, and stops if that fails. Use it on a snapshot.
func (r Reader) Mentions(principal string, step func() error) (m Mentions, err error) {
	hash := Hash16(principal)
	count := func(k, row []byte) error {
		if err := step(); err != nil || !bytes.Contains(k, hash[:]) && !bytes.Contains(row, hash[:]) {
			return err
		}
		return m.countRow(hash, k, row)
	}
	for _, tables := range [][2]byte{
		{tableState, tableAddress}, {tableAddress + 1, tableRetained}, {tableRetained + 1, tableAudit},
	} {
		if err := r.scan(r.key(nil, tables[0]), r.key(nil, tables[1]), count); err != nil {
			return m, err
		}
	}
	return m, nil
}

// countRow counts a row that contains the hash.
func (m *Mentions) countRow(hash [16]byte, k, row []byte) error {
	switch k[2] {
	case tableState:
		var s MailboxState
		err := s.decode(row)
		for _, p := range s.Producers {
			if p.Sender == hash {
				m.MessageIDs++
			}
		}
		for _, l := range s.Page.Leases {
			if l.Principal == hash {
				m.Leases++
			}
		}
		return err
	case tableKeyed:
		return eachKeyed(k, row, func(id *KeyedRow) error {
			if id.Sender == hash {
				m.MessageIDs++
			}
			return nil
		})
	case tableProducer, tableKeptID:
		m.MessageIDs++
	case tableSession, tableHeader, tableHeaderCheck:
		m.Sessions++
	case tablePage, tableParked:
		m.Leases++
	default:
		m.Other++
	}
	return nil
}
