package storage

import (
	"encoding/binary"
	"errors"
	"io"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

// Reader reads the committed rows of a group. It is safe for concurrent use. A method that reads one row returns its
// current value, and a method that reads several rows may observe concurrent changes. A Reader from [Stores.Snapshot]
// always sees the rows as of the snapshot.
type Reader struct {
	state, keys pebble.Reader
	group       uint16
	keyedHash   *keyedHash
}

// Reader returns a reader that always sees a group's latest committed rows.
func (s *Stores) Reader(group uint16) Reader {
	state, keys := &present{s.dbs[State], &s.absent[group]}, &present{s.dbs[Keys], &s.absent[group]}
	return Reader{state: state, keys: keys, group: group, keyedHash: s.keyedHash}
}

// Snapshot returns a point-in-time reader of a group's rows. Close it promptly, because it holds back compactions.
func (s *Stores) Snapshot(group uint16) (Reader, io.Closer) {
	state := s.dbs[State].NewSnapshot()
	keys := s.dbs[Keys].NewSnapshot()
	if s.Absent(group) {
		gone := &present{s.dbs[State], new(atomic.Bool)}
		gone.absent.Store(true)
		return Reader{state: gone, keys: gone, group: group, keyedHash: s.keyedHash}, closers{state, keys}
	}
	return Reader{state: state, keys: keys, group: group, keyedHash: s.keyedHash}, closers{state, keys}
}

type closers []io.Closer

func (c closers) Close() error {
	var errs []error
	for _, one := range c {
		errs = append(errs, one.Close())
	}
	return errors.Join(errs...)
}

func (r Reader) key(buf []byte, table byte) key { return newKey(buf, r.group, table) }

// GroupID returns the number of the group.
func (r Reader) GroupID() uint16 { return r.group }

// Group returns the group's state.
func (r Reader) Group() (g GroupState, err error) {
	var k [maxKey]byte
	err = get(r.state, r.key(k[:], tableGroup), g.decode)
	return g, err
}

// Levels returns the indexes that [Batch.PutLevels] wrote last.
func (r Reader) Levels() (raised []uint64, err error) {
	var k [maxKey]byte
	err = get(r.state, r.key(k[:], tableLevels), func(row []byte) error {
		reader := codec.NewReader(row)
		version(&reader)
		for reader.Len() > 0 {
			raised = append(raised, reader.U64())
		}
		return damaged("levels", reader.Done())
	})
	if errors.Is(err, ErrNotFound) {
		err = nil
	}
	return raised, err
}

// MailboxByName finds a mailbox by its name.
func (r Reader) MailboxByName(name string) (Mailbox, error) {
	var k [maxKey]byte
	return r.mailboxAt(r.key(k[:], tableName).str(name))
}

// MailboxByID finds a mailbox by its id.
func (r Reader) MailboxByID(id [16]byte) (Mailbox, error) {
	var k [maxKey]byte
	return r.mailboxAt(r.key(k[:], tableID).bytes(id[:]))
}

func (r Reader) mailboxAt(k key) (Mailbox, error) {
	var number uint64
	err := get(r.state, k, func(row []byte) (err error) {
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
	err := get(r.state, r.key(k[:], tableMailbox).u64(number), m.decode)
	return m, err
}

// MailboxState returns the state of a mailbox, or [NewMailboxState] if the mailbox has never had a message.
func (r Reader) MailboxState(number uint64) (MailboxState, error) {
	var k [maxKey]byte
	var s MailboxState
	err := get(r.state, r.key(k[:], tableState).u64(number), s.decode)
	if errors.Is(err, ErrNotFound) {
		return NewMailboxState(), nil
	}
	return s, err
}

// Page reads a page of delivery states into p.
func (r Reader) Page(number, page uint64, p *Page) error {
	var k [maxKey]byte
	return get(r.state, r.key(k[:], tablePage).u64(number).u64(page), p.decode)
}

// Pages calls fn with each page of delivery states of a mailbox, starting with the page that contains its head. s is
// the state of the mailbox. fn must not retain the page.
func (r Reader) Pages(number uint64, s *MailboxState, fn func(page uint64, p *Page) error) error {
	head := s.Head / PageSeqs
	if len(s.Page.Spans) > 0 {
		if err := fn(head, &s.Page); err != nil {
			return err
		}
	}
	if s.Next/PageSeqs == head {
		return nil
	}
	lower := r.key(nil, tablePage).u64(number).u64(head + 1)
	upper := r.key(nil, tablePage).u64(number + 1)
	var p Page
	return r.scan(lower, upper, func(k, row []byte) error {
		if err := p.decode(row); err != nil {
			return err
		}
		return fn(binary.BigEndian.Uint64(k[len(k)-8:]), &p)
	})
}

// Addresses reads the row of addresses that begins at first.
func (r Reader) Addresses(number, first uint64) ([]Address, error) {
	var k [maxKey]byte
	var row addressRow
	err := get(r.state, r.key(k[:], tableAddress).u64(number).u64(first), row.decode)
	return row, err
}

// Session reads a session header that was registered on the given day. The caller may retain the header.
func (r Reader) Session(day uint32, number uint64, id [16]byte) (Session, error) {
	var k [maxKey]byte
	return r.readSession(dayKey(k[:], r.group, day, number, sessionHeader, id))
}

func (r Reader) readSession(k key) (s Session, err error) {
	err = get(r.state, k, func(row []byte) error {
		err := s.decode(row)
		s.Header = append([]byte(nil), s.Header...)
		return err
	})
	return s, err
}

// LiveSessions reads the live sessions that a sender registered on the given day.
func (r Reader) LiveSessions(day uint32, number uint64, sender [16]byte) (LiveSessions, error) {
	var k [maxKey]byte
	var l LiveSessions
	err := get(r.state, dayKey(k[:], r.group, day, number, sessionCount, sender), l.decode)
	return l, err
}

// Producer reads the counted IDs of a producer in a window into p.
func (r Reader) Producer(window uint32, number uint64, sender [16]byte, producer [8]byte, p *Producer) error {
	var k [maxKey]byte
	return get(r.state, producerKey(k[:], r.group, window, number, sender, producer), p.decode)
}

// Expiry reads the row of an expiry bucket and a mailbox.
func (r Reader) Expiry(bucket uint32, number uint64) (Expiry, error) {
	var k [maxKey]byte
	var e Expiry
	err := get(r.state, r.key(k[:], tableExpiry).u32(bucket).u64(number), e.decode)
	return e, err
}

// Expiries calls fn with the expiry rows in order. It starts at the given bucket and mailbox, and excludes the buckets
// at or above before.
func (r Reader) Expiries(bucket uint32, number uint64, before uint32, fn func(uint32, uint64, Expiry) error) error {
	lower := r.key(nil, tableExpiry).u32(bucket).u64(number)
	upper := r.key(nil, tableExpiry).u32(before)
	return r.scan(lower, upper, func(k, row []byte) error {
		var e Expiry
		if err := e.decode(row); err != nil {
			return err
		}
		return fn(binary.BigEndian.Uint32(k[3:]), binary.BigEndian.Uint64(k[7:]), e)
	})
}

// Secret reads a generation of a mailbox's secret from keys/.
func (r Reader) Secret(id [16]byte, generation uint32) (secret [32]byte, err error) {
	var k [maxKey]byte
	err = getMostlyAbsent(r.keys, r.key(k[:], tableSecret).bytes(id[:]).u32(generation), func(row []byte) error {
		if len(row) != 1+len(secret) || row[0] != rowVersion {
			return damaged("secret", errValue)
		}
		copy(secret[:], row[1:])
		return nil
	})
	return secret, err
}

// ErrStop can be returned by a callback to stop a scan early. The scan then returns nil.
var ErrStop = errors.New("stop")

// scan calls fn with the rows of state/ between two keys. Neither slice may be kept.
func (r Reader) scan(lower, upper []byte, fn func(k, row []byte) error) error {
	return scan(r.state, lower, upper, fn)
}

func scan(from pebble.Reader, lower, upper []byte, fn func(k, row []byte) error) (err error) {
	iter, err := from.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return err
	}
	defer func() { err = closeAfter(iter, err) }()
	for ok := iter.First(); ok; ok = iter.Next() {
		row, err := iter.ValueAndErr()
		if err == nil {
			err = fn(iter.Key(), row)
		}
		if errors.Is(err, ErrStop) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return iter.Error()
}
