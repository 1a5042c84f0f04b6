package snapshot

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/storage"
)

// Staging is the directory in which a node collects a snapshot that replaces all its stores. Its files record each
// step:
//
//	seed/        exists while the node needs a snapshot, or has not finished installing one
//	seed/all     exists if relocated bodies may be damaged too, until the intact ones are saved
//	seed/whole   exists once all rows are there and durable
//	seed.done/   is a former seed/ that is being removed
//
// After a crash before seed/whole exists, the node copies a new snapshot. After a later crash, it repeats the remaining
// steps.
type Staging struct{ DataDir string }

const (
	salvageMarker  = "all"
	completeMarker = "whole"
)

// Path returns the path of the directory.
func (s Staging) Path() string { return filepath.Join(s.DataDir, "seed") }

// remainsPath returns the path that the directory has while it is being removed.
func (s Staging) remainsPath() string { return s.Path() + ".done" }

// hasFile reports whether a file exists in the directory. With "", it reports whether the directory exists.
func (s Staging) hasFile(name string) bool {
	_, err := files.Lstat(filepath.Join(s.Path(), name))
	return err == nil
}

// Pending reports whether the node must install a snapshot before it opens its stores.
func (s Staging) Pending() bool { return s.hasFile("") }

// Complete reports whether all rows of the snapshot have arrived.
func (s Staging) Complete() bool { return s.hasFile(completeMarker) }

// NeedsSalvage reports whether the intact relocated bodies must still be saved from the old stores.
func (s Staging) NeedsSalvage() bool { return s.hasFile(salvageMarker) }

// HasState reports whether the snapshot's state store is in the directory.
func (s Staging) HasState() bool { return s.hasFile(storage.State.String()) }

// Request discards any earlier snapshot, and records that the node needs one at its next start. salvage says that the
// relocated bodies may be damaged too.
func (s Staging) Request(salvage bool) error {
	if err := s.Remove(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := files.MkdirAll(s.Path(), 0o700); err != nil {
		return err
	}
	if salvage {
		if err := durable.Replace(filepath.Join(s.Path(), salvageMarker), nil); err != nil {
			return err
		}
	}
	return durable.SyncDir(s.DataDir)
}

// MarkComplete records that all rows are there and durable.
func (s Staging) MarkComplete() error {
	return durable.Replace(filepath.Join(s.Path(), completeMarker), nil)
}

// MarkSalvaged records that the intact relocated bodies are saved.
func (s Staging) MarkSalvaged() error {
	err := files.Remove(filepath.Join(s.Path(), salvageMarker))
	return errors.Join(err, durable.SyncDir(s.Path()))
}

// Remove removes the directory atomically, because a subset of its markers would describe another step.
func (s Staging) Remove() error {
	if err := s.RemoveRemains(); err != nil {
		return err
	}
	renameErr := files.Rename(s.Path(), s.remainsPath())
	if err := errors.Join(renameErr, durable.SyncDir(s.DataDir)); err != nil {
		return err
	}
	return s.RemoveRemains()
}

// RemoveRemains removes what a crash during [Staging.Remove] has left.
func (s Staging) RemoveRemains() error { return files.RemoveAll(s.remainsPath()) }
