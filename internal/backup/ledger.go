package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/codec"
)

// The ledger has what a restore must not undo. Its entries go to the destination at once, between backups, and are
// never pruned. They are sealed under a key that every backup holds, so they outlast changes of recipients, and a
// restore can trust those that the cluster wrote under other signers.

const maxEntryBytes = 4 << 10

// Ledger holds the erasures, blocks and removed grants that a restore must not undo.
type Ledger struct {
	Key     [32]byte
	Entries [][]byte // numbered from 1
	Shipped uint64   // the number of entries that were read back from the destination
}

func ledgerKey(key [32]byte, cluster [16]byte) (*atrest.SubKey, error) {
	return atrest.NewSubKey(key, cluster, "ledger")
}

// names returns the names of the entries' files. After "sealmq recover", a number may come again for another entry.
// Both then stay, and both count.
func (l *Ledger) names(secret [32]byte) (names []string) {
	id := atrest.NewKeyedHash(secret, "ledger")
	for i, entry := range l.Entries {
		id.Reset()
		id.Write(entry)
		names = append(names, numberedName(ledgerDir, uint64(i+1), ID(id.Sum(nil))))
	}
	return names
}

// lookAtLedger is [Series.look] for the whole ledger.
func (s *Series) lookAtLedger(ctx context.Context) error {
	if err := s.look(ctx); err != nil {
		return err
	}
	return s.listWholeDir(ctx, ledgerDir)
}

// ShipLedger writes the ledger entries that are missing from a destination.
func ShipLedger(ctx context.Context, store destination.Store, cluster [16]byte, secret [32]byte, l Ledger) error {
	s := newSeries(store, cluster, SignerOf(secret))
	if err := s.lookAtLedger(ctx); err != nil {
		return err
	}
	key, err := ledgerKey(l.Key, s.Cluster)
	if err != nil {
		return err
	}
	signer := atrest.NewSigner(secret)
	var failed []error
	for i, name := range l.names(secret) {
		if there := s.files.has(name); there && uint64(i) < l.Shipped {
			continue
		} else if there {
			if _, err := s.readSigned(ctx, name, maxEntryBytes); err == nil {
				continue
			}
		}
		file := signer.Sign(s.prefix+name, key.Seal([]byte{formatVersion}, pad(l.Entries[i]), nil))
		err := s.store.Put(ctx, s.prefix+name, file, time.Time{})
		if err == nil {
			_, err = s.readSigned(ctx, name, maxEntryBytes)
		}
		if err == nil {
			continue
		}
		// An old entry that cannot be replaced does not hold back the new ones.
		if failed = append(failed, err); len(failed) == inFlight {
			break
		}
	}
	return errors.Join(failed...)
}

// MissedEntries returns the entries that a cluster has written to a destination, and that its own ledger l lacks. If
// some files cannot be read, it returns the other entries with the first error.
func MissedEntries(ctx context.Context, store destination.Store, cluster [16]byte, secret [32]byte, l Ledger) (
	entries [][]byte, err error) {
	key, err := ledgerKey(l.Key, cluster)
	if err != nil {
		return nil, err
	}
	s := newSeries(store, cluster, SignerOf(secret))
	if err := s.lookAtLedger(ctx); err != nil {
		return nil, err
	}
	for _, name := range l.names(secret) {
		s.files.remove(name)
	}
	for stored, failed := range s.readEntries(ctx) {
		var entry []byte
		if failed == nil {
			entry, failed = openEntry(key, stored.sealed)
		}
		if entry != nil {
			entries = append(entries, entry)
		}
		err = cmp.Or(err, failed)
	}
	return entries, err
}

func openEntry(key *atrest.SubKey, sealed []byte) ([]byte, error) {
	padded, err := key.Open(nil, sealed, nil)
	if err != nil {
		return nil, err
	}
	r := codec.NewReader(padded)
	return r.Bytes(len(padded)), nil
}

// LedgerDamage reads the ledger at a destination, which should contain the given number of entries. It returns the
// names of damaged and missing files, in the form used by [Damage].
func LedgerDamage(ctx context.Context, store destination.Store, cluster [16]byte, signer Signer, entries uint64) (
	[]string, error) {
	s := newSeries(store, cluster, signer)
	if err := s.lookAtLedger(ctx); err != nil {
		return nil, err
	}
	var v Verified
	_, _, faults := s.readLedger(ctx, 0, entries)
	for _, err := range faults {
		if !spoilt(err) {
			return nil, err
		}
		v.note(err)
	}
	return s.Damage(ctx, 0, v.Faults).Names, nil
}

// paddedBytes is the size of every entry in its seal, so that sizes tell neither kinds nor names.
const paddedBytes = 640

func pad(entry []byte) []byte {
	padded := codec.AppendBytes(nil, entry)
	return append(padded, make([]byte, max(paddedBytes-len(padded), 0))...)
}

// ledgerFaults is how many damaged entries are named.
const ledgerFaults = 100

// readEntry returns a sealed entry. It spares the request for a file whose size shows that it is no entry.
func (s *Series) readEntry(ctx context.Context, name string) ([]byte, error) {
	if size := s.files.size(name); size < paddedBytes || size > maxEntryBytes {
		return nil, &Fault{s.prefix + name, ErrDamaged, fmt.Errorf("%d bytes is not a valid size for a ledger entry",
			size)}
	}
	content, err := s.readSigned(ctx, name, maxEntryBytes)
	if err != nil {
		return nil, err
	}
	if len(content) == 0 || content[0] != formatVersion { // As damage, it cannot rule out every restore.
		return nil, &Fault{s.prefix + name, ErrDamaged, errors.New("it has an unknown format, perhaps a newer one")}
	}
	return content[1:], nil
}

// entriesInFlight is how many entries are read at a time. A restore waits for all of them.
const entriesInFlight = 32

// storedEntry is an entry as the destination has it.
type storedEntry struct {
	number uint64
	sealed []byte
}

// readEntries yields the entries that the series lists in the order of their numbers, each with the error of its read.
func (s *Series) readEntries(ctx context.Context) iter.Seq2[storedEntry, error] {
	return func(yield func(storedEntry, error) bool) {
		for names := range slices.Chunk(s.numbered(ledgerDir), entriesInFlight) {
			sealed, errs := inParallel(names, func(name string) ([]byte, error) { return s.readEntry(ctx, name) })
			for i, name := range names {
				if !yield(storedEntry{numberOf(ledgerDir, name), sealed[i]}, errs[i]) {
					return
				}
			}
		}
	}
}

// readLedger returns the sealed entries and the highest of their numbers. faults has what is wrong with those above
// the number known, of which there have to be at least so many.
func (s *Series) readLedger(ctx context.Context, known, least uint64) (sealed [][]byte, last uint64, faults []error) {
	next := known + 1
	reach := func(number uint64) {
		if next < number {
			name := fmt.Sprintf("%s%s (entries %d to %d)", s.prefix, ledgerDir, next, number-1)
			faults = append(faults, &Fault{name, ErrMissing, nil})
		}
		next = max(next, number+1)
	}
	for entry, err := range s.readEntries(ctx) {
		switch number := entry.number; {
		case err == nil:
			reach(number)
			sealed, last = append(sealed, entry.sealed), number
		case !spoilt(err):
			return nil, 0, []error{err}
		case number > known:
			if number <= max(next, least) { // a higher number that nobody has signed says nothing of those below it
				reach(number)
			}
			if len(faults) < ledgerFaults {
				faults = append(faults, err)
			}
		}
	}
	reach(least + 1)
	return sealed, last, faults
}

// readLedgerFor returns the sealed entries of the series, and the faults that stop a restore of l. That backup may be
// one of another series of the cluster.
func (s *Series) readLedgerFor(ctx context.Context, l *List, least uint64) (sealed [][]byte, faults []error, _ error) {
	newest, err := s.newest(ctx)
	if err != nil {
		return nil, nil, err
	}
	sealed, _, faults = s.readLedger(ctx, l.Ledger, max(least, newest.Ledger))
	if len(faults) > 0 && !spoilt(faults[0]) {
		return nil, nil, faults[0]
	}
	return sealed, faults, nil
}

// OtherLedger is a ledger of another signer of the cluster that stops a restore.
type OtherLedger struct {
	Signer Signer
	Err    error // the first that a restore would meet
}

// checkOtherLedgers reads the ledgers of the cluster's other signers as a restore of l does.
func (s *Series) checkOtherLedgers(ctx context.Context, l *List) (stopping []OtherLedger) {
	for _, other := range s.others {
		_, faults, err := other.readLedgerFor(ctx, l, 0)
		if err = cmp.Or(append(faults, err)...); err != nil {
			stopping = append(stopping, OtherLedger{other.Signer, err})
		}
	}
	return stopping
}

// Ledger returns the ledger entries at the destination, including those that the cluster wrote before and after
// restores. If entries that the backup's own rows do not contain may be missing, it returns the rest with [ErrLedger].
func (b *Opened) Ledger(ctx context.Context, expect Head) (entries [][]byte, err error) {
	key, err := ledgerKey(b.Summary.LedgerKey, b.Series.Cluster)
	if err != nil {
		return nil, err
	}
	var all []error
	for _, s := range append([]*Series{b.Series}, b.Series.others...) {
		var least uint64
		if s == b.Series {
			least = expect.Ledger
		}
		sealed, faults, err := s.readLedgerFor(ctx, b.List, least)
		if err != nil {
			return nil, err
		}
		all = append(all, faults...)
		for _, one := range sealed {
			// Anybody can make up a signer. What does not open is not this cluster's.
			if entry, err := openEntry(key, one); err == nil {
				entries = append(entries, entry)
			}
		}
	}
	if len(all) > 0 {
		return entries, fmt.Errorf("%w: %w", ErrLedger, errors.Join(all...))
	}
	return entries, nil
}
