package undo

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// Whoever erases a name means all that was sent to it. So a mailbox is refused if a ledger has its id, and also if it
// was removed and the next mailbox of its name was erased.

// clockSlack is how far the time of an erasure that followed a backup may seem to be before it.
const clockSlack = 5 * time.Minute

// checkLedgers returns an error unless the ledgers of all signers are whole, and none forbids the mailbox.
func (s *search) checkLedgers(ctx context.Context, b *backup.Opened, mb *storage.Mailbox) error {
	s.erased = map[[16]byte]bool{}
	var known storage.ErasureSearch
	if err := readRows(ctx, b, controlGroup, known.Add); err != nil {
		return err
	}
	for _, e := range known.Entries {
		if s.inGroupOf(&e, &known.Ledger, b) {
			s.erased[e.Mailbox] = true
		}
	}
	entries, notWhole := b.Ledger(ctx, s.Expect)
	omitted, err := s.chooseOmissions(ctx, b, entries)
	if err != nil {
		return cmp.Or(notWhole, err)
	}
	later := map[[16]byte]time.Time{} // the erasures that the backup does not know of
	for _, row := range entries {
		if id := storage.LedgerIDOf(row); omitted[id] || known.Omitted[id] {
			continue
		}
		var e storage.LedgerEntry
		if err := e.Decode(row); err != nil {
			return fmt.Errorf("%w: a ledger entry: %v", backup.ErrVersion, err)
		}
		if e.Kind == storage.LedgerErasure && s.inGroupOf(&e, &known.Ledger, b) && !s.erased[e.Mailbox] {
			s.erased[e.Mailbox], later[e.Mailbox] = true, time.UnixMilli(e.TimeMillis)
		}
	}
	if s.erased[mb.ID] {
		return fmt.Errorf("%s was %w", s.Mailbox, ErrErased)
	}
	if notWhole != nil {
		return notWhole
	}
	return s.checkNames(ctx, b, later)
}

// chooseOmissions returns the entries that the operator omits from this export.
func (s *search) chooseOmissions(ctx context.Context, b *backup.Opened, entries [][]byte) (storage.Omissions, error) {
	if s.Omit == nil {
		return nil, nil
	}
	// b lacks the other groups, whose mailboxes the operator needs to recognize too.
	l, err := s.Series.Backup(ctx, b.List.Number, s.Expect)
	if err != nil {
		return nil, err
	}
	if b, err = s.openBackup(ctx, s.Series, l, func(o *backup.Object) bool {
		return o.Kind == backup.KindRows
	}); err != nil {
		return nil, err
	}
	all, err := restore.ListLedger(ctx, b, entries)
	if err != nil {
		return nil, err
	}
	chosen, err := s.Omit(all)
	omitted := storage.Omissions{}
	for _, item := range chosen {
		omitted[item.ID] = true
	}
	return omitted, err
}

// inGroupOf reports whether the name that is searched for belonged to the group of an erasure. A restore may have
// changed the number of groups between the erasure and the backup b, whose ledger is l.
func (s *search) inGroupOf(e *storage.LedgerEntry, l *storage.Ledger, b *backup.Opened) bool {
	return e.Group == server.GroupOf(s.Mailbox, l.GroupsOf(e, len(b.Summary.Digests)-1))
}

// checkNames returns an error unless all the erasures in unnamed were of mailboxes with other names than the wanted
// one. The ledger has only IDs. The newest backup of a signer has the rest: a hash of the name if the erasure came
// before it, and otherwise the mailbox itself.
func (s *search) checkNames(ctx context.Context, b *backup.Opened, unnamed map[[16]byte]time.Time) error {
	var unread error
	for _, signer := range append([]backup.Signer{s.Series.Signer}, s.Series.Others(nil)...) {
		if len(unnamed) == 0 {
			return nil
		}
		same := false
		err := s.forEachMailboxName(ctx, signer, b.Summary.LedgerKey, func(id [16]byte, name storage.ErasedName) {
			if _, wanted := unnamed[id]; wanted {
				same = same || name == storage.ErasedNameOf(id, s.Mailbox)
				delete(unnamed, id)
			}
		})
		if same {
			return fmt.Errorf("%s was removed and created again, and then %w", s.Mailbox, ErrErased)
		} else if err != nil {
			unread = err
		}
	}
	// An erasure before the recovery point was made in another incarnation, such as a rehearsal, while this one lived.
	maps.DeleteFunc(unnamed, func(_ [16]byte, at time.Time) bool { return b.List.Time().Sub(at) > clockSlack })
	for id, at := range unnamed {
		err := fmt.Errorf("%w: no backup contains the name of the mailbox %x, which was erased at %s", ErrUnnamed, id,
			at.UTC().Format(time.RFC3339))
		if unread != nil {
			err = fmt.Errorf("%w (%v)", err, unread)
		}
		return err
	}
	return nil
}

// forEachMailboxName calls fn with the mailboxes of the group that the newest backup of a signer has, or knows to be
// erased.
func (s *search) forEachMailboxName(ctx context.Context, signer backup.Signer, ledgerKey [32]byte,
	fn func(id [16]byte, name storage.ErasedName)) (err error) {
	series := s.Series
	if signer != series.Signer {
		if series, err = backup.Find(ctx, s.Store, signer); err != nil {
			return err
		}
	}
	l, err := series.Backup(ctx, 0, backup.Head{})
	if err != nil {
		return err
	}
	b, err := s.openBackup(ctx, series, l, func(o *backup.Object) bool { return hasRowsOfGroup(o, controlGroup) })
	// Anybody can make up a signer, and seal a backup for the recipients. Only the cluster knows the ledger's key.
	if err != nil || b.Summary.LedgerKey != ledgerKey {
		return err
	}
	var known storage.ErasureSearch
	if err := readRows(ctx, b, controlGroup, known.Add); err != nil {
		return err
	}
	for _, e := range known.Entries {
		if name := known.Name(&e); name != (storage.ErasedName{}) && s.inGroupOf(&e, &known.Ledger, b) {
			fn(e.Mailbox, name)
		}
	}
	// The erased mailbox shares a group with the name in the numbering of the erasure, which may be coarser than this
	// backup's.
	groups := len(b.Summary.Digests) - 1
	original := cmp.Or(int(known.Ledger.FirstGroups), groups)
	first, last := storage.Heirs(groups / original).Of(server.GroupOf(s.Mailbox, original))
	for group := first; group <= last && err == nil; group++ {
		if b, err = s.openBackup(ctx, series, l, func(o *backup.Object) bool {
			return hasRowsOfGroup(o, group)
		}); err != nil {
			return err
		}
		err = readRows(ctx, b, group, func(page []byte) error {
			return storage.MailboxesIn(page, func(mb *storage.Mailbox) {
				fn(mb.ID, storage.ErasedNameOf(mb.ID, mb.Name))
			})
		})
	}
	return err
}

func hasRowsOfGroup(o *backup.Object, group uint16) bool {
	return o.Kind == backup.KindRows && o.Group == group
}
