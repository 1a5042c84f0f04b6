package backups

import (
	"context"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
)

// keepLedger writes new entries of the ledger to the destination, while this node leads the control group.
func (b *Service) keepLedger(ctx context.Context) {
	control := b.node.Control()
	for background.NextBeat(ctx, b.pollInterval()) == nil {
		seen := control.Backups()
		if seen.Destination == "" || seen.LedgerShipped >= seen.Ledger.Entries || control.MustLead() != nil {
			continue
		}
		at, stop := b.whileDestination(ctx, seen.Destination)
		if err := b.shipLedger(at, &seen.Backups); err != nil && at.Err() == nil {
			b.o.Log.Warn("cannot write ledger entries to the backup destination; a restore would undo these changes",
				"err", err)
			beat.Sleep(at, ledgerRetry)
		}
		stop()
	}
}

// shipLedger writes the ledger's new entries to the destination. It records that in the backup row, unless the row has
// changed meanwhile.
func (b *Service) shipLedger(ctx context.Context, seen *storage.Backups) error {
	ledger, err := readLedger(b.node.Control().Rows(), seen.LedgerShipped)
	if err != nil {
		return err
	}
	store, err := b.openDestination(seen.Destination)
	if err != nil {
		return err
	}
	defer store.Close()
	if err := backup.ShipLedger(ctx, store, b.o.Cluster, seen.Secret, ledger); err != nil {
		return err
	}
	b.updateRow(ctx, func(row *storage.Backups) error {
		if row.Destination != seen.Destination || row.LedgerShipped != seen.LedgerShipped ||
			row.Damage.FoundMillis != seen.Damage.FoundMillis {
			return errOvertaken
		}
		row.LedgerShipped = uint64(len(ledger.Entries))
		return nil
	})
	return nil
}

// readLedger returns the ledger's key and all its encoded entries. shipped is the number of them that the destination
// already has.
func readLedger(rows storage.Reader, shipped uint64) (backup.Ledger, error) {
	head, err := rows.LedgerHead()
	l := backup.Ledger{Key: head.Key, Shipped: shipped}
	if err == nil {
		err = rows.Ledger(1, func(e *storage.LedgerEntry) error {
			l.Entries = append(l.Entries, e.Append(nil))
			return nil
		})
	}
	return l, err
}
