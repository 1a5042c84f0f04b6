package storage

import (
	"errors"
	"strings"

	"github.com/sealmq/sealmq/internal/codec"
)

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

func newKeyCopy(k key) key { return append(key(nil), k...) }

// KeyRecord returns a version of a mailbox's key record.
func (r Reader) KeyRecord(number, recordVersion uint64) (record []byte, err error) {
	err = get(r.state, r.key(nil, tableRecord).u64(number).u64(recordVersion), func(row []byte) error {
		reader := codec.NewReader(row)
		version(&reader)
		record = append([]byte(nil), reader.Rest()...)
		return damaged("key record", reader.Done())
	})
	return record, err
}

// Keyring returns the keyring that a mailbox stores for its owner.
func (r Reader) Keyring(number uint64) (k Keyring, err error) {
	return k, get(r.state, r.key(nil, tableKeyring).u64(number), k.decode)
}

// MailboxKey returns a generation of a mailbox's secret.
func (r Reader) MailboxKey(id [16]byte, generation uint32) ([32]byte, error) {
	return r.Secret(id, generation)
}

// Sessions looks up the given sessions of a mailbox. It calls yield with each session that is still stored, and with
// the session's index in ids. To find sessions that were registered before feature level 3, it searches the retained
// days backwards from timeMillis, the replicated time.
func (r Reader) Sessions(number uint64, ids [][16]byte, timeMillis int64, yield func(i int, s Session)) error {
	today := SessionDay(timeMillis)
	for i, id := range ids {
		s, err := r.Header(number, id)
		if err == nil {
			yield(i, s)
			continue
		}
		if !errors.Is(err, ErrNotFound) {
			return err
		}
		for back := uint32(0); back <= SessionDays && back <= today; back++ {
			s, err := r.Session(today-back, number, id)
			if errors.Is(err, ErrNotFound) {
				continue
			}
			if err != nil {
				return err
			}
			yield(i, s)
			break
		}
	}
	return nil
}

const dayMillis = 24 * 3_600_000

// SessionDays is the number of days for which a session header is retained after the day on which it was registered. A
// session can be used for one day, its last message can have a TTL of 14 days, and one more day covers a start late in
// the day. From feature level 3 on, headers that a message still needs after that period are moved to the rows that
// [Reader.Header] reads.
const SessionDays = 16

// SessionDay returns the day under which a session is stored if it is registered at the given replicated time.
func SessionDay(timeMillis int64) uint32 { return uint32(timeMillis / dayMillis) }

// Grants returns every grant, in the order of ids.
func (r Reader) Grants() ([]Grant, error) {
	var out []Grant
	table := r.key(nil, tableGrant)
	err := r.scan(table, after(table), func(k, row []byte) error {
		var g Grant
		copy(g.ID[:], k[3:])
		if err := g.decode(row); err != nil {
			return err
		}
		out = append(out, g)
		return nil
	})
	return out, err
}

// Blocks returns every block.
func (r Reader) Blocks() ([]Block, error) {
	var out []Block
	table := r.key(nil, tableBlock)
	err := r.scan(table, after(table), func(_, row []byte) error {
		var b Block
		if err := b.decode(row); err != nil {
			return err
		}
		out = append(out, b)
		return nil
	})
	return out, err
}

// Certificates returns every certificate.
func (r Reader) Certificates() ([]Certificate, error) {
	var out []Certificate
	table := r.key(nil, tableRenewal)
	err := r.scan(table, after(table), func(k, row []byte) error {
		var c Certificate
		copy(c.Key[:], k[3:])
		if err := c.decode(row); err != nil {
			return err
		}
		out = append(out, c)
		return nil
	})
	return out, err
}

// OldestMillis returns when the oldest unacknowledged message of a mailbox was stored, 0 if there is none.
func (r Reader) OldestMillis(number uint64) (int64, error) {
	s, err := r.MailboxState(number)
	if err != nil {
		return 0, err
	}
	oldest := int64(0)
	// A piece may belong to a retained message. Otherwise its message is about as old, and follows it.
	retains, skipped := s.Features.Retained.Messages > 0, 0
	if s.Parked.Any() && (!retains || s.Parked != ParkedCounts{Pieces: s.Parked.Pieces}) {
		err = r.ParkedFrom(number, 1, s.Next, func(a *Parked) error {
			skipped++
			if retains && a.Address.NotAfterMinutes == Endless && skipped < browseSkips {
				return nil
			}
			oldest = a.Address.StoredMillis
			return ErrStop
		})
	}
	if err != nil || s.Head == s.Next {
		return oldest, err
	}
	addresses, err := r.addressesFrom(number, &s, s.Head)
	if err != nil {
		return 0, err
	}
	if first := addresses[0].StoredMillis; oldest == 0 || first < oldest {
		oldest = first
	}
	return oldest, nil
}

// addressesFrom returns the address of a message and of those that follow it in the same row.
func (r Reader) addressesFrom(number uint64, s *MailboxState, seq uint64) ([]Address, error) {
	if first := s.InlineFirst(); seq >= first && seq < s.Next {
		return s.Inline[seq-first:], nil
	}
	for first := FirstAddress(s, seq/PageSeqs); first <= seq; {
		row, err := r.Addresses(number, first)
		if err != nil {
			return nil, err
		}
		if next := first + uint64(len(row)); next <= seq {
			first = next
			continue
		}
		return row[seq-first:], nil
	}
	return nil, ErrNotFound
}

// FirstAddress returns the sequence number at which a page's first address row starts. The rows are contiguous.
func FirstAddress(s *MailboxState, page uint64) uint64 { return max(page*PageSeqs, s.Base) }
