package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/storage"
)

// layoutFile has a copy of the layout, for the times when the stores are not open: during a snapshot transfer, and for
// operations on a stopped node.
const layoutFile = "LAYOUT"

// layoutStore is the store id that LAYOUT is sealed under.
var layoutStore = atrest.StoreID{7}

// readLayout reads LAYOUT. Without that file, the layout is the one of version 0 that the configuration describes.
func (d *Dir) readLayout() error {
	o := &d.config
	path := filepath.Join(d.Path, layoutFile)
	record, err := files.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		d.Layout = membership.ConfiguredLayout(o.Members, o.Groups)
		return nil
	} else if err != nil {
		return UnusableError(path, err, false)
	}
	d.Layout = new(storage.Layout)
	record, err = d.Rings.Ring(atrest.RingMessages).OpenRecord(layoutStore, layoutFile, record)
	if err == nil {
		r := codec.NewReader(record)
		d.recovered.Store(int64(r.U64()))
		err = d.Layout.Decode(r.Rest())
	}
	if saved := d.Layout; err == nil && d.Layout.Version == 0 {
		d.Layout = membership.ConfiguredLayout(o.Members, o.Groups)
		layout.CopySettings(d.Layout, saved)
	}
	if err != nil {
		return &nodeerr.DataError{Path: path, Err: err,
			Reason: "is damaged. It is only a copy of the list of nodes: delete it, and start the node with the " +
				"cluster.members that its data directory was created with"}
	}
	return nil
}

// WriteLayout durably replaces LAYOUT with a layout and the time of the last recovery.
func (d *Dir) WriteLayout(l *storage.Layout) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	return d.replaceRecord(layoutStore, layoutFile, l.Append(codec.AppendU64(nil, uint64(d.recovered.Load()))))
}

// SaveInitialCopies records that a new cluster should keep fewer copies than it has nodes. A cluster that was created
// by an older version has no such note, and keeps its copies.
func (d *Dir) SaveInitialCopies() error {
	o := &d.config
	l := membership.ConfiguredLayout(o.Members, o.Groups)
	if d.node.replica != o.Node || l.Copies == layout.NewCopies(len(o.Members)) {
		return nil
	}
	l.Copies = layout.NewCopies(len(o.Members))
	return d.WriteLayout(l)
}

// MarkRecovered notes that a recovery is giving up other nodes now. The next [Dir.WriteLayout] saves that time.
func (d *Dir) MarkRecovered() { d.recovered.Store(time.Now().Unix()) }

// RecoveredAt returns when a recovery last gave up other nodes, in Unix seconds, or 0 if none ever has.
func (d *Dir) RecoveredAt() int64 { return d.recovered.Load() }
