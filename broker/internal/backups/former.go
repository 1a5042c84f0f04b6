package backups

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
)

// NoteFormer records at the destination that this cluster has replaced the one with another signer. If that signer's
// backups are elsewhere, no prune reaches them, so they become a task for an operator.
func (b *Service) NoteFormer(ctx context.Context, former [32]byte) error {
	row := b.node.Control().Backups()
	switch {
	case row.Destination == "":
		return errNoDestination
	case b.o.Incarnation <= 1:
		return Refusal("this cluster was never restored")
	}
	failed := func(err error) error {
		return Refusal(fmt.Sprintf("node %s cannot record the former signer: %v", b.o.Self, err))
	}
	store, err := b.openDestination(row.Destination)
	if err != nil {
		return failed(err)
	}
	defer store.Close()
	if isHere, err := backup.HasFiles(ctx, store, b.o.Cluster, former); err != nil {
		return failed(err)
	} else if !isHere { // The task comes first, because nobody repeats a request whose record exists.
		if err := b.updateRow(ctx, addFormerTask); err != nil {
			return err
		}
	}
	err = backup.RecordPredecessor(ctx, store, b.o.Cluster, row.Secret, former, time.UnixMilli(b.node.NowMillis()))
	if err != nil {
		return failed(err)
	}
	return nil
}

func addFormerTask(row *storage.Backups) error {
	if !slices.Contains(row.ToDo, schema.FormerBackupsTask) {
		others := row.ToDo[:min(len(row.ToDo), backup.MaxUnfinished-1)]
		row.ToDo = append(slices.Clone(others), schema.FormerBackupsTask)
	}
	return nil
}

// Predecessor reads what [Service.NoteFormer] has recorded. It returns nil if the destination has no such record.
func (b *Service) Predecessor(ctx context.Context) (*backup.Predecessor, error) {
	row := b.node.Control().Backups()
	if row.Destination == "" || b.o.Incarnation <= 1 {
		return nil, nil
	}
	store, err := b.openDestination(row.Destination)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return backup.ReadPredecessor(ctx, store, b.o.Cluster, backup.SignerOf(row.Secret))
}
