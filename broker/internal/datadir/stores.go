package datadir

import (
	"path/filepath"

	"github.com/sealmq/sealmq/broker/internal/snapshot"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// JournalOptions returns the options for opening or creating the journal of this directory.
func (d *Dir) JournalOptions(fatal func(error)) journal.Options {
	disk := journal.OSFS()
	if d.config.JournalFS != nil {
		disk = d.config.JournalFS(disk)
	}
	return journal.Options{
		Dir: filepath.Join(d.Path, journalDir), FS: disk, Ring: d.Rings.Ring(atrest.RingJournal),
		Store: d.node.journal, SegmentBytes: d.config.JournalSegmentBytes, Fatal: fatal, Logger: d.config.Logger,
	}
}

// StoreOptions returns the options for opening or creating the stores of this directory, each with its key ring.
func (d *Dir) StoreOptions(fatal func(error)) storage.Options {
	return storage.Options{
		Dir: d.Path, CacheBytes: d.config.RowCacheBytes, OpenTables: d.config.OpenTables,
		Logger: d.config.Logger, Fatal: fatal,
		FS: storage.OnDisk(func(k storage.Kind) (*atrest.Ring, atrest.StoreID) {
			switch k {
			case storage.State:
				return d.Rings.Ring(atrest.RingMessages), d.node.state
			case storage.Bodies:
				return d.Rings.Ring(atrest.RingMessages), d.node.bodies
			default:
				return d.Rings.Ring(atrest.RingKeys), d.node.keys
			}
		}),
	}
}

// OpenJournal opens the journal, and refuses one that cannot belong to the stores. It looks at all three stores before
// it opens the journal, because that writes the journal's tail again. So whatever is refused has not been changed.
func (d *Dir) OpenJournal(fatal func(error)) (*journal.Journal, error) {
	var present []uint16 // the log of an absent group may begin anywhere
	applied, err := storage.InspectRows(d.StoreOptions(fatal), d.config.Groups+1, func(rows storage.Reader) error {
		present = append(present, rows.GroupID())
		return machine.CheckLevel(rows)
	})
	if err != nil {
		return nil, StoresError(d.Path, err, false)
	}
	log := d.JournalOptions(fatal)
	log.Applied = map[uint16]uint64{}
	for _, id := range present {
		log.Applied[id] = applied[id].Index
	}
	j, err := journal.Open(log)
	if err != nil {
		return nil, UnusableError(log.Dir, err, false)
	}
	return j, nil
}

// Staging returns the directory in which the node collects a snapshot.
func (d *Dir) Staging() snapshot.Staging { return snapshot.Staging{DataDir: d.Path} }

// ScratchStores returns the options of temporary stores in the directory path. Their keys exist only in memory, where
// root wraps them, so the stores are unreadable after the process exits. The caller sets Fatal.
func ScratchStores(path string, root atrest.Root) (storage.Options, error) {
	rings, err := atrest.NewRings(root)
	if err != nil {
		return storage.Options{}, err
	}
	d := &Dir{Path: path, Rings: rings, node: &nodeRecord{
		state: newStoreID(2), bodies: newStoreID(3), keys: newStoreID(4),
	}}
	return d.StoreOptions(nil), nil
}
