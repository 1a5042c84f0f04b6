package simdisk

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// split returns the elements of a path. A relative path starts at the root.
func split(path string) []string {
	return strings.FieldsFunc(filepath.Clean(path), func(r rune) bool { return r == filepath.Separator })
}

// find returns the entry for a path, and its inode if it exists. The root has an inode but no entry.
func (d *Disk) find(path string) (e entry, n *inode, err error) {
	n = d.root
	for _, name := range split(path) {
		switch {
		case name == ".":
			continue
		case n == nil:
			return entry{}, nil, syscall.ENOENT
		case !n.isDir():
			return entry{}, nil, syscall.ENOTDIR
		}
		e = entry{n, name}
		n = e.inode()
	}
	return e, n, nil
}

func pathError(op Op, path string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: string(op), Path: path, Err: err}
}

// onExisting runs a call on a path that must exist.
func (d *Disk) onExisting(op Op, path string, run func(entry, *inode) error) error {
	return pathError(op, path, d.do(Call{Op: op, Path: path}, func() error {
		e, n, err := d.find(path)
		if n == nil {
			return cmp.Or(err, error(syscall.ENOENT))
		}
		return run(e, n)
	}))
}

func (d *Disk) create(e entry, mode fs.FileMode) *inode {
	n := newInode(mode)
	d.touch(n)
	d.apply(change{inode: n, to: e})
	return n
}

// OpenFile is like [os.OpenFile].
func (d *Disk) OpenFile(name string, flag int, perm fs.FileMode) (files.SimulatedFile, error) {
	op := OpOpen
	if flag&(os.O_CREATE|os.O_TRUNC) != 0 {
		op = OpCreate
	}
	f := &file{disk: d, name: name, flag: flag}
	if err := d.do(Call{Op: op, Path: name}, func() error {
		e, n, err := d.find(name)
		switch {
		case err != nil:
			return err
		case n == nil && flag&os.O_CREATE == 0:
			return syscall.ENOENT
		case n == nil:
			n = d.create(e, perm.Perm())
		case flag&os.O_CREATE != 0 && flag&os.O_EXCL != 0:
			return syscall.EEXIST
		case n.isDir() && (f.writable() || op == OpCreate):
			return syscall.EISDIR
		case flag&os.O_TRUNC != 0:
			err = d.resize(n, 0)
		}
		n.opened++
		f.root, f.inode = d.root, n
		return err
	}); err != nil {
		return nil, pathError(OpOpen, name, err)
	}
	return f, nil
}

// ReadFile is like [os.ReadFile].
func (d *Disk) ReadFile(name string) (b []byte, err error) {
	err = d.onExisting(OpRead, name, func(_ entry, n *inode) error {
		if n.isDir() {
			return syscall.EISDIR
		}
		b = make([]byte, n.data.size)
		n.data.read(b, 0)
		return nil
	})
	return b, err
}

// WriteFile is like [os.WriteFile]. It syncs nothing.
func (d *Disk) WriteFile(name string, data []byte, perm fs.FileMode) error {
	f, err := d.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// ReadDir is like [os.ReadDir].
func (d *Disk) ReadDir(name string) (entries []fs.DirEntry, err error) {
	err = d.onExisting(OpList, name, func(_ entry, dir *inode) error {
		if !dir.isDir() {
			return syscall.ENOTDIR
		}
		for _, name := range dir.names() {
			entries = append(entries, fs.FileInfoToDirEntry(dir.entries[name].info(name)))
		}
		return nil
	})
	return entries, err
}

// Stat is like [os.Stat].
func (d *Disk) Stat(name string) (info fs.FileInfo, err error) {
	err = d.onExisting(OpStat, name, func(_ entry, n *inode) error {
		info = n.info(filepath.Base(name))
		return nil
	})
	return info, err
}

// Chmod is like [os.Chmod].
func (d *Disk) Chmod(name string, mode fs.FileMode) error {
	return d.onExisting(OpChmod, name, func(_ entry, n *inode) error {
		n.chmod(mode)
		return nil
	})
}

// Mkdir is like [os.Mkdir].
func (d *Disk) Mkdir(name string, perm fs.FileMode) error {
	return pathError(OpMkdir, name, d.do(Call{Op: OpMkdir, Path: name}, func() error {
		e, n, err := d.find(name)
		if n != nil {
			return syscall.EEXIST
		} else if err == nil {
			d.create(e, fs.ModeDir|perm.Perm())
		}
		return err
	}))
}

// MkdirAll is like [os.MkdirAll].
func (d *Disk) MkdirAll(name string, perm fs.FileMode) error {
	err := d.Mkdir(name, perm)
	if parent := filepath.Dir(filepath.Clean(name)); errors.Is(err, fs.ErrNotExist) && parent != name {
		if err = d.MkdirAll(parent, perm); err == nil {
			err = d.Mkdir(name, perm)
		}
	}
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, n, _ := d.find(name); n != nil && !n.isDir() {
		return pathError(OpMkdir, name, syscall.ENOTDIR)
	}
	return nil
}

// Remove is like [os.Remove].
func (d *Disk) Remove(name string) error {
	return d.onExisting(OpRemove, name, func(e entry, n *inode) error {
		switch {
		case len(n.entries) > 0:
			return syscall.ENOTEMPTY
		case n == d.root:
			return syscall.EBUSY
		}
		d.apply(change{inode: n, from: e})
		return nil
	})
}

// RemoveAll is like [os.RemoveAll].
func (d *Disk) RemoveAll(name string) error {
	var children []string
	d.mu.Lock()
	if _, n, _ := d.find(name); n != nil {
		children = n.names()
	}
	d.mu.Unlock()
	for _, child := range children {
		if err := d.RemoveAll(filepath.Join(name, child)); err != nil {
			return err
		}
	}
	if err := d.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// onPair runs a call on an old name, which must exist, and a new name, which may.
func (d *Disk) onPair(op Op, from, to string, run func(c change, replaced *inode) error) error {
	if err := d.do(Call{Op: op, Path: from}, func() error {
		source, n, sourceErr := d.find(from)
		target, replaced, targetErr := d.find(to)
		switch { // The errors have the precedence that they have on Linux.
		case sourceErr != nil:
			return sourceErr
		case n == nil && (op == OpLink || targetErr == nil):
			return syscall.ENOENT
		case targetErr != nil:
			return targetErr
		}
		return run(change{n, source, target}, replaced)
	}); err != nil {
		return &os.LinkError{Op: string(op), Old: from, New: to, Err: err}
	}
	return nil
}

// Rename is like [os.Rename], which never replaces a directory.
func (d *Disk) Rename(from, to string) error {
	return d.onPair(OpRename, from, to, func(c change, replaced *inode) error {
		outer, inner := split(from), split(to)
		switch {
		case replaced != nil && replaced.isDir():
			return syscall.EEXIST
		case replaced == c.inode:
			return nil
		case len(inner) > len(outer) && slices.Equal(inner[:len(outer)], outer):
			return syscall.EINVAL
		case replaced != nil && c.inode.isDir():
			return syscall.ENOTDIR
		}
		d.apply(c)
		return nil
	})
}

// Link is like [os.Link].
func (d *Disk) Link(from, to string) error {
	return d.onPair(OpLink, from, to, func(c change, replaced *inode) error {
		switch {
		case replaced != nil:
			return syscall.EEXIST
		case c.inode.isDir():
			return syscall.EPERM
		}
		d.apply(change{inode: c.inode, to: c.to})
		return nil
	})
}
