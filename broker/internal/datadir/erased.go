package datadir

import (
	"path/filepath"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

const (
	erasedFile    = "ERASED"
	erasedVersion = 1
)

// erasedStore is the store id that ERASED is sealed under.
var erasedStore = atrest.StoreID{5, 1}

// ReadErased returns the ledger entry up to which erased mailboxes are off this disk. It returns 0 if ERASED is missing
// or invalid, so that the node repeats the work. It also does so if a snapshot is pending, whose source may be behind,
// and then deletes the file.
func (d *Dir) ReadErased() (through uint64, err error) {
	path := filepath.Join(d.Path, erasedFile)
	record, err := files.ReadFile(path)
	if err != nil {
		return 0, nil
	}
	record, err = d.Rings.Ring(atrest.RingMessages).OpenRecord(erasedStore, erasedFile, record)
	if err != nil || d.Staging().Pending() {
		return 0, durable.RemoveAlone(path)
	}
	r := codec.NewReader(record)
	version, through := r.U8(), r.U64()
	if version != erasedVersion || r.Done() != nil {
		return 0, nil
	}
	return through, nil
}

// WriteErased durably records in ERASED that the erasures up to a ledger entry are off this disk.
func (d *Dir) WriteErased(through uint64) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	return d.replaceRecord(erasedStore, erasedFile, codec.AppendU64([]byte{erasedVersion}, through))
}
