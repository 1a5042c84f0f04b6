//go:build !windows

package durable

import (
	"errors"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// SyncDir makes the entries of a directory durable: files created, renamed or removed in it.
func SyncDir(dir string) error {
	d, err := files.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func rename(from, to string) error { return files.Rename(from, to) }
