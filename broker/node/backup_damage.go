package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// An operator's verify or drill reports the files that it finds damaged or missing, and the row about backups keeps
// their names. A run that was going on begins anew, so every run that ends has known them all, and has used none.
// Entries of the ledger are written again under their names, and stay in the row until they have been read back.

// damageNames is how many names the row keeps. A status reply has room for no more.
const damageNames = 32

// ledgerRecheck is how soon the ledger is read again while it has damage that writing does not remove.
const ledgerRecheck = 30 * time.Second

// Damaged records that files at the destination are damaged, and requests a backup that does not depend on them.
func (b *Backups) Damaged(ctx context.Context, found storage.BackupDamage) error {
	control := b.node.control
	err := b.changeSetUp(ctx, func(row *storage.Backups) {
		found.FoundMillis = control.NowMillis()
		if noteDamage(row, found, control.Level() >= machine.LevelBackupNotes) && row.Run.Node != "" {
			b.begin(row, row.Run)
		}
	})
	if err == nil {
		b.node.log.Error("an operator reported damaged backups", "backup", found.Backup, "files", found.Objects)
	}
	return err
}

// noteDamage notes damage in the row. It reports whether a run that is going on may be building on it. Unless the row
// may be extended, it cannot keep names, so the next backup is a full one.
func noteDamage(row *storage.Backups, found storage.BackupDamage, extended bool) (again bool) {
	known := row.Damage
	onlyOlder := found.Whole != 0 && found.Whole == row.Newest.Number
	if !onlyOlder || row.Verified != found.Whole {
		row.Verified, row.VerifiedMillis = 0, 0
	}
	if onlyOlder { // runs build only on the newest backup
		if known.Objects == 0 {
			known.Whole = found.Whole
		}
		known.FoundMillis, known.Backup = max(found.FoundMillis, 1), max(known.Backup, found.Backup)
		if extended {
			row.Damage = known
		}
		return false
	}
	names, unnamed := slices.Clone(known.Names), found.Objects > uint64(len(found.Names))
	for _, name := range found.Names {
		switch {
		case backup.InLedger(name):
			if row.LedgerShipped = 0; !slices.Contains(names, name) {
				names = slices.Insert(names, 0, name) // where it is not cut off
			}
		case !slices.Contains(names, name):
			names, again = append(names, name), true
		}
	}
	objects := max(known.Objects, found.Objects, uint64(len(names)))
	if len(names) > damageNames {
		names, unnamed = names[:damageNames], true
	}
	asked := max(found.FoundMillis, row.StartedMillis+1)
	full := row.Newest.TimeMillis != 0 && row.Newest.TimeMillis < row.FreshMillis
	if full && row.StartedMillis >= row.FreshMillis && found.Backup <= row.Newest.Number {
		again = false // a full backup is under way, and builds on nothing that verify can have read
	} else if unnamed || !extended {
		row.FreshMillis, again = asked, true
	}
	if again || row.Run.Node == "" {
		row.AskedMillis = asked
	}
	if extended {
		row.Damage = storage.BackupDamage{
			FoundMillis: max(found.FoundMillis, known.FoundMillis+1), Backup: max(known.Backup, found.Backup),
			Objects: objects, Names: names,
		}
	} else {
		row.Failure = fmt.Sprintf("%d files at the destination were found damaged or missing, and no full backup has "+
			"replaced them yet", found.Objects)
	}
	return again
}

// noteRepaired notes that the newest backup, which has just been made, needs none of the damaged files.
func noteRepaired(row *storage.Backups) {
	if d := &row.Damage; d.FoundMillis != 0 && d.Whole == 0 {
		d.Names = slices.DeleteFunc(slices.Clone(d.Names), func(name string) bool { return !backup.InLedger(name) })
		d.Whole, d.Objects = row.Newest.Number, uint64(len(d.Names))
	}
}

// noteLedger notes what is damaged in the ledger now.
func noteLedger(row *storage.Backups, damaged []string) {
	d := &row.Damage
	before := len(d.Names)
	d.Names = slices.DeleteFunc(slices.Clone(d.Names), backup.InLedger)
	d.Names = slices.Insert(d.Names, 0, damaged[:min(len(damaged), before-len(d.Names))]...)
	d.Objects -= uint64(before - len(d.Names))
}

// noteVerified notes that a backup was verified, unless it may have damage that was reported meanwhile.
func noteVerified(row *storage.Backups, number uint64, timeMillis int64) {
	if row.Damage.Objects > 0 || number < row.Damage.Whole || timeMillis > row.StartedMillis {
		return
	}
	if row.Damage = (storage.BackupDamage{}); timeMillis > row.VerifiedMillis {
		row.Verified, row.VerifiedMillis = number, timeMillis
	}
}

// recheckLedger reads a damaged ledger back after keepLedger has written it, while this node leads the control group.
func (b *Backups) recheckLedger(ctx context.Context) {
	control := b.node.control
	var read time.Time
	var readFor int64
	for background.NextBeat(ctx, reportLook) == nil {
		seen := control.Backups()
		if !slices.ContainsFunc(seen.Damage.Names, backup.InLedger) || seen.LedgerShipped < seen.Ledger.Entries ||
			readFor == seen.Damage.FoundMillis && time.Since(read) < ledgerRecheck || control.MustLead() != nil {
			continue
		}
		if err := b.readLedgerBack(ctx, seen); err != nil && ctx.Err() == nil {
			b.node.log.Warn("cannot check the ledger at the backup destination", "err", err)
		}
		read, readFor = time.Now(), seen.Damage.FoundMillis
	}
}

func (b *Backups) readLedgerBack(ctx context.Context, seen *machine.Backups) error {
	ctx, stop := b.whileAt(ctx, seen.Destination)
	defer stop()
	store, err := b.node.openDestination(seen.Destination)
	if err != nil {
		return err
	}
	defer store.Close()
	damaged, err := backup.LedgerDamage(ctx, store, b.node.o.Cluster, backup.SignerOf(seen.Secret), seen.LedgerShipped)
	if err != nil {
		return err
	}
	b.change(ctx, func(row *storage.Backups) error { // after an error, the next reading notes it
		if row.Destination != seen.Destination || row.Damage.FoundMillis != seen.Damage.FoundMillis {
			return errOvertaken
		}
		if noteLedger(row, damaged); len(damaged) > 0 {
			if slices.Equal(row.Damage.Names, seen.Damage.Names) {
				return errOvertaken // nothing is new
			}
			row.LedgerShipped = 0
		}
		return nil
	})
	return nil
}
