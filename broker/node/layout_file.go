package node

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/storage"
)

// layoutFile has a copy of the layout, for the times when the stores are not open: during a snapshot transfer, and for
// operations on a stopped node.
const layoutFile = "LAYOUT"

// layoutStore is the store id that LAYOUT is sealed under.
var layoutStore = atrest.StoreID{7}

// readLayout reads LAYOUT. Without that file, the layout is the one of version 0 that the configuration describes.
func (d *dataDir) readLayout(o *Options) error {
	path := filepath.Join(d.path, layoutFile)
	record, err := files.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		d.layout = membership.ConfiguredLayout(o.Members, o.Groups)
		return nil
	} else if err != nil {
		return unusableError(path, err, false)
	}
	d.layout = new(storage.Layout)
	if record, err = d.rings.Ring(atrest.RingMessages).OpenRecord(layoutStore, layoutFile, record); err == nil {
		r := codec.NewReader(record)
		d.recovered.Store(int64(r.U64()))
		err = d.layout.Decode(r.Rest())
	}
	if saved := d.layout; err == nil && d.layout.Version == 0 {
		d.layout = membership.ConfiguredLayout(o.Members, o.Groups)
		layout.CopySettings(d.layout, saved)
	}
	if err != nil {
		return &DataError{Path: path, Err: err, Reason: "is damaged. It is only a copy of the list of nodes: delete " +
			"it, and start the node with the cluster.members that its data directory was created with"}
	}
	return nil
}

// writeLayout durably replaces LAYOUT with a layout and the time of the last recovery.
func (d *dataDir) writeLayout(l *storage.Layout) error {
	record := l.Append(codec.AppendU64(nil, uint64(d.recovered.Load())))
	sealed, err := d.rings.Ring(atrest.RingMessages).SealRecord(layoutStore, layoutFile, record)
	if err != nil {
		return err
	}
	return durable.ReplaceAlone(filepath.Join(d.path, layoutFile), sealed)
}

// saveInitialCopies records that a new cluster should keep fewer copies than it has nodes. A cluster that was created
// by an older version has no such note, and keeps its copies.
func (d *dataDir) saveInitialCopies(o *Options) error {
	l := membership.ConfiguredLayout(o.Members, o.Groups)
	if d.node.replica != o.Node || l.Copies == layout.NewCopies(len(o.Members)) {
		return nil
	}
	l.Copies = layout.NewCopies(len(o.Members))
	return d.writeLayout(l)
}
