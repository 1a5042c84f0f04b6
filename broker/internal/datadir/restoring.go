package datadir

import (
	"path/filepath"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// restoringFile has the content of NODE until a restore is complete, so that no node starts from the directory.
const restoringFile = "RESTORING"

// OpenForRestore makes the directory for a restore, or opens the one that it has made before.
func OpenForRestore(o *Config) (*Dir, error) {
	path := filepath.Join(o.DataDir, restoringFile)
	if sealed, err := files.ReadFile(path); err == nil {
		d := newDir(o)
		if err := d.loadAndVerify(path, sealed); err != nil {
			return nil, err
		}
		return d, d.takeLock(0)
	}
	d, err := create(o, o.Node)
	if err != nil {
		return nil, err
	}
	record, err := d.Rings.Ring(atrest.RingMessages).SealRecord(nodeStore, nodeFile, d.node.marshal())
	if err == nil {
		err = durable.Replace(path, record)
	}
	if err != nil {
		d.discard()
	}
	return d, err
}

// Restoring reports whether a data directory contains an interrupted restore.
func Restoring(dataDir string) bool {
	_, err := files.Lstat(filepath.Join(dataDir, restoringFile))
	return err == nil
}

// FinishRestore renames RESTORING to NODE, so that a node can start from the directory.
func (d *Dir) FinishRestore() error {
	return durable.Rename(filepath.Join(d.Path, restoringFile), filepath.Join(d.Path, nodeFile))
}
