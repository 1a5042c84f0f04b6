package simdisk

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrStale is the error of a call on a file that was opened before [Disk.Load].
var ErrStale = errors.New("the file was opened before the disk was reloaded")

// file is an open file or directory. The disk's mutex guards it.
type file struct {
	disk   *Disk
	root   *inode // the disk's root when the file was opened
	inode  *inode
	name   string
	flag   int
	offset int64
	closed bool
}

func (f *file) readable() bool { return f.flag&os.O_WRONLY == 0 }
func (f *file) writable() bool { return f.flag&(os.O_WRONLY|os.O_RDWR) != 0 }

// unusable returns the reason why all calls on the file fail, or nil.
func (f *file) unusable() error {
	switch {
	case f.closed:
		return fs.ErrClosed
	case f.root != f.disk.root:
		return ErrStale
	}
	return nil
}

// do runs a call on the file.
func (f *file) do(op Op, bytes int, run func() error) error {
	return pathError(op, f.name, f.disk.do(Call{op, f.name, bytes}, func() error {
		if err := f.unusable(); err != nil {
			return err
		}
		return run()
	}))
}

func (f *file) Name() string { return f.name }

func (f *file) Read(b []byte) (int, error) {
	n, err := f.read(b, &f.offset)
	if err == nil && n == 0 && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

func (f *file) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.read(b, &off)
	if err == nil && n < len(b) {
		err = io.EOF
	}
	return n, err
}

// read reads at *off and advances it.
func (f *file) read(b []byte, off *int64) (n int, err error) {
	err = f.do(OpRead, len(b), func() error {
		switch {
		case *off < 0:
			return syscall.EINVAL
		case !f.readable():
			return syscall.EBADF
		case f.inode.isDir():
			return syscall.EISDIR
		}
		n = f.inode.data.read(b, *off)
		*off += int64(n)
		return nil
	})
	return n, err
}

func (f *file) Write(b []byte) (int, error) { return f.write(b, &f.offset) }

func (f *file) WriteAt(b []byte, off int64) (int, error) {
	if f.flag&os.O_APPEND != 0 {
		return 0, pathError(OpWrite, f.name, syscall.EINVAL)
	}
	return f.write(b, &off)
}

// write writes at *off and advances it. If the disk fills up, it writes the part that fits.
func (f *file) write(b []byte, off *int64) (int, error) {
	d, n := f.disk, f.inode
	fault := d.ask(Call{OpWrite, f.name, len(b)})
	d.mu.Lock()
	defer d.mu.Unlock()
	err := fault.Err
	switch {
	case f.unusable() != nil:
		b, err = nil, f.unusable()
	case *off < 0:
		b, err = nil, syscall.EINVAL
	case !f.writable():
		b, err = nil, syscall.EBADF
	case fault.Short:
		b, err = b[:len(b)/2], cmp.Or(err, io.ErrShortWrite)
	case err != nil:
		b = nil
	}
	if len(b) > 0 && f.flag&os.O_APPEND != 0 {
		*off = n.data.size
	}
	if room := max(0, d.largestSize(n)-*off); int64(len(b)) > room {
		d.refused++
		b, err = b[:room], syscall.ENOSPC
	}
	if len(b) > 0 {
		before := wholePages(n.data.size)
		n.write(b, *off)
		d.used += wholePages(n.data.size) - before
		d.touch(n)
		*off += int64(len(b))
	}
	return len(b), pathError(OpWrite, f.name, err)
}

func (f *file) Seek(offset int64, whence int) (int64, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	switch whence {
	case io.SeekCurrent:
		offset += f.offset
	case io.SeekEnd:
		offset += f.inode.data.size
	}
	err := f.unusable()
	if err == nil && offset < 0 {
		err = syscall.EINVAL
	}
	if err != nil {
		return 0, pathError("seek", f.name, err)
	}
	f.offset = offset
	return offset, nil
}

func (f *file) Truncate(size int64) error {
	return f.do(OpTruncate, 0, func() error {
		if !f.writable() || size < 0 {
			return syscall.EINVAL
		}
		return f.disk.resize(f.inode, size)
	})
}

func (f *file) Allocate(size int64) error {
	return f.do(OpAllocate, 0, func() error {
		if !f.writable() {
			return syscall.EBADF
		}
		return f.disk.resize(f.inode, max(size, f.inode.data.size))
	})
}

func (f *file) Sync() error {
	if f.inode.isDir() {
		return f.do(OpSyncDir, 0, func() error {
			f.disk.syncDir(f.inode)
			return nil
		})
	}
	return f.do(OpSync, 0, func() error {
		f.inode.syncData()
		return nil
	})
}

func (f *file) Stat() (info fs.FileInfo, err error) {
	err = f.do(OpStat, 0, func() error {
		info = f.inode.info(filepath.Base(f.name))
		return nil
	})
	return info, err
}

func (f *file) Chmod(mode fs.FileMode) error {
	return f.do(OpChmod, 0, func() error {
		f.inode.chmod(mode)
		return nil
	})
}

func (f *file) Chown(int, int) error { return pathError("chown", f.name, errors.ErrUnsupported) }

func (f *file) Lock(wait bool) error {
	return f.do(OpLock, 0, func() error {
		for f.inode.locker != nil && f.inode.locker != f {
			if !wait {
				return syscall.EWOULDBLOCK
			}
			f.disk.unlocked.Wait()
			if err := f.unusable(); err != nil {
				return err
			}
		}
		f.inode.locker = f
		return nil
	})
}

func (f *file) Close() error {
	d := f.disk
	fault := d.ask(Call{Op: OpClose, Path: f.name})
	d.mu.Lock()
	defer d.mu.Unlock()
	err := f.unusable()
	if err == nil {
		if f.inode.locker == f {
			f.inode.locker = nil
		}
		f.inode.opened--
		d.reclaim(f.inode)
		d.unlocked.Broadcast()
	}
	f.closed = true
	return pathError(OpClose, f.name, cmp.Or(err, fault.Err))
}
