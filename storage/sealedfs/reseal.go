package sealedfs

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/atrest"
)

// Pebble never rewrites some of its files, and cannot be told to. So a file gets a new data key below Pebble: its
// plaintext is copied, the copy is synced and takes the file's name, and open handles go on with the copy. A crash
// leaves one or the other, and both open as long as the ring has both keys.

// copyName is the name of a copy until it is whole. Pebble ignores it.
const copyName = "resealing"

// handles knows the handles that outlive a call of Pebble, by path.
type handles struct {
	mu   sync.Mutex
	open map[string][]vfs.File
}

// add registers an open handle of a path, and returns the function that unregisters it.
func (h *handles) add(path string, f vfs.File) (forget func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.open == nil {
		h.open = map[string][]vfs.File{}
	}
	h.open[path] = append(h.open[path], f)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.open[path] = slices.DeleteFunc(h.open[path], func(other vfs.File) bool { return other == f })
		if len(h.open[path]) == 0 {
			delete(h.open, path)
		}
	}
}

func (h *handles) listOpen(path string) []vfs.File {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.open[path])
}

// Outdated returns the sizes, by path, of the files in a store's directory that need an older data key than the active
// one. If it finds none, no such file is being created, and none can reappear after a crash. Do not call Outdated and
// [FS.Reseal] concurrently.
func (fs *FS) Outdated(dir string) (map[string]int64, error) {
	if err := fs.inner.Remove(fs.inner.PathJoin(dir, copyName)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	fs.names.Lock() // whoever has drawn an older key has written its header by now
	names, err := fs.inner.List(dir)
	fs.names.Unlock()
	if err != nil {
		return nil, err
	}
	found := map[string]int64{}
	for _, name := range names {
		if kindOf(name) == kindLock {
			continue // closing any handle of it would end the lock
		}
		path := fs.inner.PathJoin(dir, name)
		size, outdated, err := fs.checkFileKey(path)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		if outdated {
			found[path] = size
		}
	}
	return found, fs.syncDirOrStayFailed(dir)
}

// checkFileKey returns the size of a file, and whether it is encrypted with an older data key than the active one.
func (fs *FS) checkFileKey(path string) (size int64, outdated bool, err error) {
	f, err := fs.inner.Open(path)
	if err != nil {
		return 0, false, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.IsDir() {
		return 0, false, err
	}
	header, err := readHeader(f)
	return info.Size(), fs.ring.Outdated(header), err
}

// syncDirOrStayFailed syncs a directory. After one failure it always fails: a second fsync is never trusted.
func (fs *FS) syncDirOrStayFailed(path string) error {
	dir, err := fs.inner.OpenDir(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	if fs.unsynced == nil {
		fs.unsynced = dir.Sync()
	}
	return fs.unsynced
}

// Reseal re-encrypts a file with the active data key while Pebble is using it. It skips a table that is still being
// written, and does not recreate a file that is removed concurrently.
func (fs *FS) Reseal(ctx context.Context, path string) (err error) {
	temp := fs.inner.PathJoin(fs.inner.PathDir(path), copyName)
	switch base := fs.inner.PathBase(path); kindOf(base) {
	case kindTable:
		err = fs.resealTable(ctx, path, base, temp)
	case kindMarker:
		if err = fs.verifyMarker(path); err == nil {
			err = fs.writeMarker(temp, base, vfs.WriteCategoryUnspecified)
		}
		if err == nil {
			err = fs.replaceIfExists(temp, path)
		}
	default:
		err = fs.resealFrames(path, base, temp)
		// A crash can tear a manifest before its first use. Pebble keeps it like any previous one, and never reads it.
		if errors.Is(err, atrest.ErrDamaged) && fs.isSupersededManifest(path) {
			err = fs.inner.Remove(path)
		}
	}
	if err != nil {
		fs.inner.Remove(temp)
	}
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// isSupersededManifest reports whether a file is a manifest that is closed, while Pebble writes another one in its
// directory.
func (fs *FS) isSupersededManifest(path string) bool {
	fs.handles.mu.Lock()
	defer fs.handles.mu.Unlock()
	if kindOf(fs.inner.PathBase(path)) != kindManifest || len(fs.handles.open[path]) > 0 {
		return false
	}
	for other := range fs.handles.open {
		if kindOf(fs.inner.PathBase(other)) == kindManifest && fs.inner.PathDir(other) == fs.inner.PathDir(path) {
			return true
		}
	}
	return false
}

// replaceIfExists renames the copy at temp to path. It fails if the original at path was removed meanwhile.
func (fs *FS) replaceIfExists(temp, path string) error {
	fs.names.Lock()
	defer fs.names.Unlock()
	if _, err := fs.inner.Stat(path); err != nil {
		return err
	}
	return fs.inner.Rename(temp, path)
}

// copyStep is how much of a table is copied before the disk is told to write it, so that no long sync holds up others.
const copyStep = 512 << 10

// resealTable replaces a table with a copy under the active data key, and switches its open readers to the copy. It
// skips a table that is still being written.
func (fs *FS) resealTable(ctx context.Context, path, base, temp string) error {
	for _, f := range fs.handles.listOpen(path) {
		if _, unfinished := f.(*chunkWriteFile); unfinished {
			return nil
		}
	}
	from, err := fs.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := fs.createChunks(temp, base, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	for err == nil {
		if _, err = io.CopyN(to, from, copyStep); err == nil {
			_, err = to.SyncTo(0)
			err = errors.Join(err, ctx.Err())
		}
	}
	if err == io.EOF {
		err = to.Sync()
	}
	if err := errors.Join(err, to.Close()); err != nil {
		return err
	}
	if err := fs.replaceIfExists(temp, path); err != nil {
		return err
	}
	// Pebble keeps tables open for as long as it likes, and with them the old file would keep its space.
	for _, f := range fs.handles.listOpen(path) {
		if reader, ok := f.(*chunkReadFile); ok && f != from {
			fresh, err := fs.Open(path)
			if err != nil {
				return err
			}
			reader.swapFile(fresh.(*chunkReadFile))
			fresh.Close()
		}
	}
	return nil
}

// resealFrames replaces a file in frame mode with a copy under the active data key. If Pebble still appends to the
// file, as to its manifest, its writes wait meanwhile and then go to the copy.
func (fs *FS) resealFrames(path, base, temp string) error {
	var writer *frameWriteFile
	for _, f := range fs.handles.listOpen(path) {
		writer, _ = f.(*frameWriteFile)
	}
	if writer != nil {
		writer.mu.Lock()
		defer writer.mu.Unlock()
		if writer.err != nil {
			return writer.err
		}
	}
	from, err := fs.inner.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	frames, err := fs.scanFrames(path, from)
	if err != nil {
		return annotateError(path, err)
	}
	if writer != nil && frames.Size() != writer.w.Size() {
		return newCorruptionError(path, "some of the written data is missing")
	}
	to, err := fs.copyFrames(frames, base, temp)
	if err != nil {
		return annotateError(path, err)
	}
	if err := fs.replaceIfExists(temp, path); err != nil || writer == nil || frames.Final() {
		return errors.Join(err, to.File.Close())
	}
	writer.File.Close()
	writer.File, writer.w, writer.to = to.File, to.w, to.to
	// What Pebble appends from now on would be lost if a crash brought the old file back.
	writer.err = fs.syncDirOrStayFailed(fs.inner.PathDir(path))
	return writer.err
}

// copyFrames writes the plaintext of frames to a new encrypted file at temp, syncs it, and returns it open. The copy
// has a final frame if the original has one.
func (fs *FS) copyFrames(frames *atrest.Frames, base, temp string) (*frameWriteFile, error) {
	to, err := fs.createFrames(temp, base, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	if _, err = io.Copy(to, io.NewSectionReader(frames, 0, frames.Size())); err == nil {
		err = to.Sync()
	}
	if err == nil && frames.Final() {
		err = to.w.Finish()
	}
	if err == nil {
		err = to.Sync()
	}
	if err != nil {
		to.File.Close()
		return nil, err
	}
	return to, nil
}
