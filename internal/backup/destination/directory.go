package destination

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

const (
	// unfinished is where files lie while they are written. No object's name leads there.
	unfinished = ".unfinished"
	// staleAfter is when an unfinished file that nobody writes to counts as left behind.
	staleAfter = time.Hour
	// The modes are set whatever the umask is, and directories hand their group down: the other nodes, and whoever
	// verifies and prunes, may have other user ids.
	fileMode, dirMode = 0o660, 0o770 | fs.ModeSetgid
)

// A directory keeps each object in a file.
type directory struct {
	path  string
	stall time.Duration
	calls chan struct{} // bounds the threads that a hanging share can hold
	swept atomic.Int64  // when stale files were last looked for, in Unix seconds
	sync  func(files.File) error
}

func openDirectory(dir string) *directory {
	return &directory{path: filepath.Clean(dir), stall: 5 * time.Minute, calls: make(chan struct{}, 32),
		sync: files.File.Sync}
}

// aside waits for fn as long as that makes progress.
func (d *directory) aside(ctx context.Context, fn func(context.Context) error) error {
	ctx, stop := untilStalled(ctx, d.stall)
	defer stop()
	return aside(ctx, d.calls, func() error { return fn(ctx) })
}

// within runs fn aside, confined to the directory. That is opened anew each time: a share may have been mounted again.
func (d *directory) within(ctx context.Context, doing, name string, fn func(context.Context, files.Root) error) error {
	err := d.aside(ctx, func(ctx context.Context) error {
		root, err := files.OpenRoot(d.path)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("the directory %s does not exist; if it is on a network share, mount the share", d.path)
		} else if err != nil {
			return err
		}
		defer root.Close()
		return fn(ctx, root)
	})
	if err == nil {
		return nil
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		err = fmt.Errorf("%w: %w", ErrRefused, err)
	} else if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = fmt.Errorf("%w: %w", ErrFull, err)
	}
	return fmt.Errorf("%s %s: %w", doing, filepath.Join(d.path, name), err)
}

func (d *directory) Put(ctx context.Context, name string, data []byte, _ time.Time) error {
	if err := checkName(name); err != nil {
		return err
	}
	r, end := lend(data)
	defer end()
	return d.within(ctx, "writing", name, func(ctx context.Context, root files.Root) error {
		d.sweep(root)
		temp := path.Join(unfinished, rand.Text())
		err := d.write(ctx, root, temp, r)
		if err == nil {
			err = place(root, temp, name)
		}
		if err != nil {
			root.Remove(temp)
			return err
		}
		// All the way up: whoever made one of these directories may not have synced it yet.
		for dir := name; dir != "." && err == nil; {
			dir = path.Dir(dir)
			err = durable.SyncDir(filepath.Join(d.path, dir))
		}
		return err
	})
}

func (d *directory) write(ctx context.Context, root files.Root, name string, r io.Reader) error {
	if err := makeDirs(root, path.Dir(name)); err != nil {
		return err
	}
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	share(f, fileMode)
	if _, err = io.CopyBuffer(newUncached(f), watched{ctx, io.NopCloser(r)}, make([]byte, piece)); err == nil {
		err = d.sync(f)
	}
	return errors.Join(err, f.Close(), context.Cause(ctx))
}

// place gives a finished file its name. It tries again if a Delete takes an empty directory away under it.
func place(root files.Root, temp, name string) (err error) {
	for range 100 {
		if err = makeDirs(root, path.Dir(name)); err == nil {
			err = root.Rename(temp, name)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return err
}

func makeDirs(root files.Root, dir string) error {
	if _, err := root.Stat(dir); dir == "." || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDirs(root, path.Dir(dir)); err != nil {
		return err
	}
	if err := root.Mkdir(dir, dirMode.Perm()); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	f, err := root.OpenFile(dir, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	share(f, dirMode)
	return f.Close()
}

// share gives a new file or directory its owner and mode. A share may refuse both: it may not let root give files away,
// or take modes from its mount options alone.
func share(f files.File, mode fs.FileMode) {
	durable.Adopt(f)
	f.Chmod(mode)
}

// makeTop makes the directory itself, with the missing ones above it.
func (d *directory) makeTop() error {
	above := d.path
	for _, err := files.Stat(above); errors.Is(err, fs.ErrNotExist); _, err = files.Stat(above) {
		if above == filepath.Dir(above) {
			return err
		}
		above = filepath.Dir(above)
	}
	if err := durable.MakeDir(d.path); err != nil {
		return err
	}
	for dir := d.path; dir != above; dir = filepath.Dir(dir) {
		files.Chmod(dir, dirMode) // as in share
	}
	return nil
}

// sweep removes, once in a while, the unfinished files of writers that have died. What it cannot remove does no harm.
func (d *directory) sweep(root files.Root) {
	last := d.swept.Load()
	if time.Since(time.Unix(last, 0)) < staleAfter || !d.swept.CompareAndSwap(last, time.Now().Unix()) {
		return
	}
	if info, err := root.Lstat(unfinished); err != nil || !info.IsDir() { // a link could lead to objects
		return
	}
	entries, _ := fs.ReadDir(root.FS(), unfinished)
	if len(entries) == 0 {
		return
	}
	now, err := readShareTime(root)
	if err != nil {
		return
	}
	for _, e := range entries {
		if info, err := e.Info(); err == nil && now.Sub(info.ModTime()) > staleAfter {
			root.Remove(path.Join(unfinished, e.Name()))
		}
	}
}

// readShareTime returns the time of the clock that dates the files, which on a network share is not this host's. If
// the share is too full for an empty file, it returns the time of the last change among the unfinished files.
func readShareTime(root files.Root) (time.Time, error) {
	dated, probe := unfinished, path.Join(unfinished, rand.Text())
	if f, err := root.OpenFile(probe, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode); err == nil {
		f.Close()
		defer root.Remove(probe)
		dated = probe
	}
	info, err := root.Lstat(dated)
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}

func (d *directory) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	var data []byte
	if err := d.within(ctx, "reading", name, func(ctx context.Context, root files.Root) error {
		f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe would wait for a writer
		if absent(err) {
			return ErrNotFound
		} else if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		switch {
		case err != nil:
			return err
		case !info.Mode().IsRegular():
			return fmt.Errorf("%w: the path is not a regular file", ErrNotFound)
		case info.Size() > limit:
			return tooLarge(info.Size(), limit)
		}
		data = make([]byte, info.Size())
		_, err = io.ReadFull(watched{ctx, newUncached(f)}, data)
		return err
	}); err != nil {
		return nil, err
	}
	return data, nil
}

func absent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) }

func (d *directory) Delete(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	return d.within(ctx, "deleting", name, func(_ context.Context, root files.Root) error {
		d.sweep(root)
		if err := root.Remove(name); absent(err) {
			return nil
		} else if err != nil {
			return err
		}
		if err := durable.SyncDir(filepath.Join(d.path, path.Dir(name))); err != nil && !absent(err) {
			return err
		}
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) { // those that are empty now
			if info, err := root.Lstat(dir); err != nil || !info.IsDir() || root.Remove(dir) != nil {
				break
			}
		}
		return nil
	})
}

func (d *directory) ListVersions(context.Context, string, ...Range) ([]History, error) {
	return nil, ErrNoVersions
}

func (d *directory) Now(context.Context) (time.Time, error)      { return time.Time{}, nil }
func (d *directory) Lock(context.Context) (time.Duration, error) { return 0, nil }
func (d *directory) Close() error                                { return nil }
