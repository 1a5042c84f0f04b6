package sealedfs

import (
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Link implements [vfs.FS]. A file's encryption is bound to its base name, so Link creates only links with the same
// base name, as checkpoints do. For any other name it returns an error, which makes [vfs.LinkOrCopy] copy and
// re-encrypt the file.
func (fs *FS) Link(oldname, newname string) error {
	if fs.sameBoundName(oldname, newname) {
		return fs.inner.Link(oldname, newname)
	}
	if _, err := fs.inner.Stat(newname); err == nil {
		return &os.LinkError{Op: "link", Old: oldname, New: newname, Err: os.ErrExist}
	}
	return fs.unsupportedMoveError("linking", oldname, newname)
}

// Rename implements [vfs.FS] for the renames that Pebble performs: a temporary file to the name that it was encrypted
// for, a file to the same name in another directory, and directories. It rejects all other renames, because the file
// could not be opened afterwards.
func (fs *FS) Rename(oldname, newname string) error {
	if !fs.sameBoundName(oldname, newname) {
		info, err := fs.inner.Stat(oldname)
		if err != nil {
			return err
		}
		if !info.IsDir() {
			return fs.unsupportedMoveError("renaming", oldname, newname)
		}
	}
	return fs.inner.Rename(oldname, newname)
}

// ReuseForWrite implements [vfs.FS] by removing the old file and creating a new one, which the interface allows. If the
// old file were overwritten instead, its old frames after the new header would look like corruption.
func (fs *FS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.inner.Remove(oldname); err != nil {
		return nil, err
	}
	return fs.Create(newname, category)
}

// sameBoundName reports whether two paths have the same name for encryption, so that a file stays readable when it
// moves from one to the other.
func (fs *FS) sameBoundName(oldname, newname string) bool {
	return boundName(fs.inner.PathBase(oldname)) == boundName(fs.inner.PathBase(newname))
}

func (fs *FS) unsupportedMoveError(what, oldname, newname string) error {
	return fmt.Errorf("sealedfs: %s %s to %s: %w: a file's encryption is bound to its name", what, oldname, newname,
		vfs.ErrUnsupported)
}
