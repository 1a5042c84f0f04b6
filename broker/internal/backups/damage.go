package backups

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// An operator's verify or drill reports the files that it finds damaged or missing, and the backup row keeps
// their names. A running backup is restarted, so no backup that completes depends on a reported file.
// Entries of the ledger are written again under their names, and stay in the row until they have been read back.

// damageNames is how many names the row keeps. A status reply has room for no more.
const damageNames = 32

// ledgerRecheck is how soon the ledger is read again while it has damage that writing does not remove.
const ledgerRecheck = 30 * time.Second

// Damaged records that files at the destination are damaged, and requests a backup that does not depend on them.
func (b *Service) Damaged(ctx context.Context, found storage.BackupDamage) error {
	control := b.node.Control()
	err := b.updateConfiguredRow(ctx, func(row *storage.Backups) {
		found.FoundMillis = control.NowMillis()
		restart := recordDamage(row, found)
		if restart && row.Run.Node != "" {
			b.assignRun(row, row.Run)
		}
	})
	if err == nil {
		b.o.Log.Error("an operator reported damaged backups", "backup", found.Backup, "files", found.Objects)
	}
	return err
}

// recordDamage records damage in the row. It reports whether a running backup may depend on the damaged files.
func recordDamage(row *storage.Backups, found storage.BackupDamage) (again bool) {
	known := row.Damage
	onlyOlder := found.Whole != 0 && found.Whole <= row.Newest.Number
	if !onlyOlder || row.Verified != found.Whole {
		row.Verified = 0
		row.VerifiedMillis = 0
	}
	if onlyOlder { // runs build only on the newest backup
		if known.Objects == 0 {
			known.Whole = found.Whole
		}
		known.FoundMillis = max(found.FoundMillis, 1)
		known.Backup = max(known.Backup, found.Backup)
		row.Damage = known
		return false
	}
	names := slices.Clone(known.Names)
	unnamed := found.Objects > uint64(len(found.Names))
	for _, name := range found.Names {
		switch {
		case backup.InLedger(name):
			row.LedgerShipped = 0
			if !slices.Contains(names, name) {
				names = slices.Insert(names, 0, name) // At the front, it survives the limit on names.
			}
		case !slices.Contains(names, name):
			names = append(names, name)
			again = true
		}
	}
	objects := max(known.Objects, found.Objects, uint64(len(names)))
	if len(names) > damageNames {
		names = names[:damageNames]
		unnamed = true
	}
	asked := max(found.FoundMillis, row.StartedMillis+1)
	full := row.Newest.TimeMillis != 0 && row.Newest.TimeMillis < row.FreshMillis
	if full && row.StartedMillis >= row.FreshMillis && found.Backup <= row.Newest.Number {
		again = false // a full backup is under way, and builds on nothing that verify can have read
	} else if unnamed {
		row.FreshMillis = asked
		again = true
	}
	if again || row.Run.Node == "" {
		row.AskedMillis = asked
	}
	row.Damage = storage.BackupDamage{
		FoundMillis: max(found.FoundMillis, known.FoundMillis+1), Backup: max(known.Backup, found.Backup),
		Objects: objects, Names: names,
	}
	return again
}

// recordRepaired records that the newest backup, which has just been made, needs none of the damaged files.
func recordRepaired(row *storage.Backups) {
	if d := &row.Damage; d.FoundMillis != 0 && d.Whole == 0 {
		d.Names = slices.DeleteFunc(slices.Clone(d.Names), func(name string) bool { return !backup.InLedger(name) })
		d.Whole = row.Newest.Number
		d.Objects = uint64(len(d.Names))
	}
}

// recordLedger records what is damaged in the ledger now.
func recordLedger(row *storage.Backups, damaged []string) {
	d := &row.Damage
	before := len(d.Names)
	d.Names = slices.DeleteFunc(slices.Clone(d.Names), backup.InLedger)
	d.Names = slices.Insert(d.Names, 0, damaged[:min(len(damaged), before-len(d.Names))]...)
	d.Objects -= uint64(before - len(d.Names))
}

// recordVerified records that a backup was verified, unless it may have damage that was reported meanwhile.
func recordVerified(row *storage.Backups, number uint64, timeMillis int64) {
	if row.Damage.Objects > 0 || number < row.Damage.Whole || timeMillis > row.StartedMillis {
		return
	}
	row.Damage = storage.BackupDamage{}
	if timeMillis > row.VerifiedMillis {
		row.Verified = number
		row.VerifiedMillis = timeMillis
	}
}

// recheckLedger reads a damaged ledger back after keepLedger has written it, while this node leads the control group.
func (b *Service) recheckLedger(ctx context.Context) {
	control := b.node.Control()
	var read time.Time
	var readFor int64
	for background.NextBeat(ctx, idlePoll) == nil {
		seen := control.Backups()
		if !slices.ContainsFunc(seen.Damage.Names, backup.InLedger) || seen.LedgerShipped < seen.Ledger.Entries ||
			readFor == seen.Damage.FoundMillis && time.Since(read) < ledgerRecheck || control.MustLead() != nil {
			continue
		}
		if err := b.readLedgerBack(ctx, seen); err != nil && ctx.Err() == nil {
			b.o.Log.Warn("cannot check the ledger at the backup destination", "err", err)
		}
		read = time.Now()
		readFor = seen.Damage.FoundMillis
	}
}

// readLedgerBack checks the ledger's files at the destination, and records in the backup row which are still damaged.
// Those are then written again.
func (b *Service) readLedgerBack(ctx context.Context, seen *machine.Backups) error {
	ctx, stop := b.whileDestination(ctx, seen.Destination)
	defer stop()
	store, err := b.openDestination(seen.Destination)
	if err != nil {
		return err
	}
	defer store.Close()
	damaged, err := backup.LedgerDamage(ctx, store, b.o.Cluster, backup.SignerOf(seen.Secret), seen.LedgerShipped)
	if err != nil {
		return err
	}
	b.updateRow(ctx, func(row *storage.Backups) error { // after an error, the next reading records it
		if row.Destination != seen.Destination || row.Damage.FoundMillis != seen.Damage.FoundMillis {
			return errOvertaken
		}
		recordLedger(row, damaged)
		if len(damaged) > 0 {
			if slices.Equal(row.Damage.Names, seen.Damage.Names) {
				return errOvertaken // nothing is new
			}
			row.LedgerShipped = 0
		}
		return nil
	})
	return nil
}
