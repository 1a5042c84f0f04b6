package restore

import (
	"cmp"
	"context"
	"errors"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// NewerBackup is the result of comparing a stopped node with its cluster's backups.
type NewerBackup struct {
	Known   bool             // the stores have a destination
	List    *backup.List     // nil if no backup was found to have more than the node
	Groups  storage.GroupSet // in which that backup has more
	Unread  error            // why there may be such a backup
	Reports bool             // the feature level lets the recovered cluster compare by itself
}

// InspectBackups compares some groups of a stopped node with the newest backup that has them.
func InspectBackups(ctx context.Context, o Options, groups storage.GroupSet) (newer NewerBackup, err error) {
	d, err := datadir.Open(&o.Config)
	if err != nil {
		return newer, err
	}
	defer d.Close()
	var row storage.Backups
	var raised []uint64
	_, err = storage.InspectRows(d.StoreOptions(nil), 1, func(rows storage.Reader) (err error) {
		if row, err = rows.Backups(); err == nil {
			raised, err = rows.Levels()
		}
		return err
	})
	if err != nil || row.Destination == "" {
		return newer, err
	}
	newer = NewerBackup{Known: true, Reports: 1+len(raised) >= machine.LevelBackupFindings}
	var lists []*backup.List
	lists, newer.Unread = readNewestLists(ctx, o.Cluster, &row)
	for _, l := range lists {
		if newer.Groups, err = findLackingGroups(d, l, groups); err != nil {
			return newer, err
		} else if newer.Groups != 0 {
			newer.List = l
			break
		}
	}
	return newer, nil
}

// readNewestLists returns the manifests from the newest back to the first that is not partial.
func readNewestLists(ctx context.Context, cluster [16]byte, row *storage.Backups) (lists []*backup.List, _ error) {
	ctx, cancel := context.WithTimeoutCause(ctx, previewTimeout, errNoResponse)
	defer cancel()
	store, err := destination.Open(row.Destination)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	for l, err := range backup.Recent(ctx, store, cluster, backup.SignerOf(row.Secret), row.Newest.Number) {
		if err != nil {
			return lists, err
		}
		if lists = append(lists, l); len(l.OlderGroups()) == 0 {
			break
		}
	}
	return lists, nil
}

// findLackingGroups returns those of some groups that have the point of a backup neither in their rows nor in their
// logs.
func findLackingGroups(d *datadir.Dir, l *backup.List, groups storage.GroupSet) (lacking storage.GroupSet, err error) {
	applied, err := storage.InspectRows(d.StoreOptions(nil), len(d.Layout.Groups), func(rows storage.Reader) error {
		lacks, err := rows.LacksPoint(l.Point)
		if group := rows.GroupID(); lacks && groups.Has(group) && !l.IsOlder(group) {
			lacking |= 1 << group
		}
		return err
	})
	if err != nil || lacking == 0 {
		return 0, err
	}
	var failed error
	logs, err := d.OpenJournal(func(err error) { failed = cmp.Or(failed, datadir.ExplainFatal(d.Path, err)) })
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, logs.Close(), failed) }()
	for _, group := range lacking.List() {
		if has, err := hasPointAfter(logs.Group(group), applied[group].Index, l.Point); err != nil {
			return 0, err
		} else if has {
			lacking &^= 1 << group
		}
	}
	return lacking, nil
}

// hasPointAfter reports whether a log has a backup point after an index.
func hasPointAfter(log raftlog.Log, after uint64, point backup.ID) (bool, error) {
	for index := log.LastIndex(); index > after && index >= log.FirstIndex(); index-- {
		if e, err := log.Entry(index); err != nil || machine.EntryHasPoint(e.Data, point) {
			return err == nil, err
		}
	}
	return false, nil
}
