package undo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

const controlGroup = 0

// search looks for a mailbox in backups.
type search struct {
	Options
	group  uint16
	erased map[[16]byte]bool // the erased mailboxes of the group, once the ledgers are read
}

// findExtract returns the mailbox in the backup that the options choose, unless a ledger forbids that.
func (s *search) findExtract(ctx context.Context) (*restore.Extract, error) {
	first, err := s.Series.Backup(ctx, s.Number, s.Expect)
	if err != nil {
		return nil, err
	}
	if s.Number != 0 {
		x, err := s.extractFrom(ctx, first)
		if x == nil && err == nil {
			err = fmt.Errorf("%w: backup %d does not contain %s", ErrNoMailbox, s.Number, s.Mailbox)
		}
		return x, err
	}
	var newest, oldest *backup.List
	var noSecret error
	for l, err := range s.Series.Before(ctx, s.Before) {
		if err != nil {
			return nil, err
		}
		oldest = l
		if newest == nil {
			newest = l
		}
		// A backup that ran while the mailbox was removed has its rows and not its secret. The one before has both.
		if x, err := s.extractFrom(ctx, l); errors.Is(err, ErrNoSecret) {
			noSecret = err
		} else if x != nil || err != nil {
			return x, err
		}
		if gone, err := s.Series.SecretsGone(ctx, l); err != nil {
			return nil, err
		} else if gone {
			break
		}
	}
	switch {
	case noSecret != nil:
		return nil, noSecret
	case newest == nil:
		return nil, fmt.Errorf("%w: no backup is that old", backup.ErrNoBackup)
	}
	return nil, fmt.Errorf("%w: %s is in none of the backups %d to %d, which go back to %s", ErrNoMailbox, s.Mailbox,
		oldest.Number, newest.Number, oldest.Time().UTC().Format(time.RFC3339))
}

// extractFrom returns the mailbox as one backup has it, or nil if that backup lacks it.
func (s *search) extractFrom(ctx context.Context, l *backup.List) (*restore.Extract, error) {
	mb, err := s.findMailboxRow(ctx, l)
	if mb == nil || err != nil {
		return nil, err
	}
	b, err := s.openBackup(ctx, s.Series, l, func(o *backup.Object) bool {
		return o.Group == controlGroup || o.Group == s.group // secrets have no group
	})
	if err != nil {
		return nil, err
	}
	if err := s.checkLedgers(ctx, b, mb); err != nil {
		return nil, err
	}
	x := &restore.Extract{Backup: b, Mailbox: *mb}
	err = b.ReadSecrets(ctx, func(secret backup.Secret) error {
		if secret.Group == s.group && secret.Mailbox == mb.ID && secret.Number == mb.Number {
			x.Secret = secret
			return storage.ErrStop
		}
		return nil
	})
	switch {
	case errors.Is(err, storage.ErrStop):
		return x, nil
	case err != nil:
		return nil, err
	case b.Secrets.Number == l.Number:
		return nil, fmt.Errorf("backup %d contains %s, but %w: the mailbox was removed while the backup was being "+
			"created", l.Number,
			s.Mailbox, ErrNoSecret)
	}
	return nil, fmt.Errorf("backup %d contains %s, but %w: the backup's secrets have expired, and the mailbox was "+
		"removed before backup %d, which has the next available secrets",
		l.Number, s.Mailbox, ErrNoSecret, b.Secrets.Number)
}

// findMailboxRow returns the row of the mailbox in a backup, or nil. It reads no further than to that row.
func (s *search) findMailboxRow(ctx context.Context, l *backup.List) (*storage.Mailbox, error) {
	s.Progress(l.Number, 0)
	if s.group == controlGroup {
		b, err := s.openBackup(ctx, s.Series, l, func(*backup.Object) bool { return false })
		if err != nil {
			return nil, err
		}
		s.group = server.GroupOf(s.Mailbox, len(b.Summary.Digests)-1)
	}
	b, err := s.openBackup(ctx, s.Series, l, func(o *backup.Object) bool { return hasRowsOfGroup(o, s.group) })
	if err != nil {
		return nil, err
	}
	named := storage.MailboxSearch{Name: s.Mailbox}
	err = readRows(ctx, b, s.group, named.Add)
	return named.Found, err
}

// openBackup opens the objects of a backup that keep selects, and checks that this program can read their format.
func (s *search) openBackup(ctx context.Context, series *backup.Series, l *backup.List, keep func(*backup.Object) bool,
) (*backup.Opened, error) {
	b, err := series.Open(ctx, l.Only(keep), s.Keys)
	if err != nil {
		return nil, err
	}
	return b, restore.CheckRestore(b, s.Scratch, 0)
}

// readRows calls fn with each page of a group's rows in a backup. fn can return [storage.ErrStop] to end early without
// an error.
func readRows(ctx context.Context, b *backup.Opened, group uint16, fn func(page []byte) error) error {
	if err := b.ReadRows(ctx, group, fn); !errors.Is(err, storage.ErrStop) {
		return err
	}
	return nil
}

// earlierBackups is how many backups are searched for an earlier mailbox of the name. There may be thousands, and
// programs usually create a missing mailbox again at once.
const earlierBackups = 12

// findEarlierBackup returns the newest backup that has a mailbox which had the name before mb, or 0. unsearched reports
// that it gave up. This is only advice, so what cannot be read is no error.
func (s *search) findEarlierBackup(ctx context.Context, mb *storage.Mailbox) (number uint64, unsearched bool) {
	searched := 0
	for l, err := range s.Series.Before(ctx, time.UnixMilli(mb.CreatedMillis)) {
		gone := false
		if err == nil {
			gone, err = s.Series.SecretsGone(ctx, l)
		}
		if gone {
			break
		}
		searched++
		if err != nil || searched > earlierBackups {
			return 0, true
		}
		switch other, err := s.findMailboxRow(ctx, l); {
		case err != nil:
			return 0, true
		case other == nil || other.Number == mb.Number:
		case s.erased[other.ID]:
			return 0, false
		default:
			return l.Number, false
		}
	}
	return 0, false
}
