package sealedfs

import (
	"bytes"
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/atrest"
)

// frameWriteFile is a new file in frame mode: every Write makes at least one frame, and a mark follows every sync.
type frameWriteFile struct {
	mu         sync.Mutex // Reseal replaces the file
	unregister func()
	writeOnly
	w   *atrest.FrameWriter
	to  *swappableFile // what w writes to
	err error          // of the first write or sync that failed
}

// swappableFile is a file handle that can be replaced by another handle of the same file.
type swappableFile struct{ vfs.File }

// createFrames creates a file at path that is sealed under the name base.
func (fs *FS) createFrames(path, base string, category vfs.DiskWriteCategory) (*frameWriteFile, error) {
	sealed, header, err := fs.ring.NewFile(atrest.ModeFrame, fs.store, frameLog2, boundName(base))
	if err != nil {
		return nil, err
	}
	f, err := fs.inner.Create(path, category)
	if err != nil {
		return nil, err
	}
	to := &swappableFile{File: f}
	w, err := atrest.NewFrameWriter(sealed, header, to)
	if err != nil {
		f.Close()
		return nil, err
	}
	return &frameWriteFile{writeOnly: writeOnly{File: f, path: path}, w: w, to: to}, nil
}

// createLog creates a log that gets its name only when its header and marks are durable. Pebble does not sync a new
// log, and one that a crash left without them would look damaged.
func (fs *FS) createLog(name, base string, category vfs.DiskWriteCategory) (vfs.File, error) {
	birth := fs.inner.PathJoin(fs.inner.PathDir(name), temporaryName(base))
	log, err := fs.createFrames(birth, base, category)
	if err != nil {
		return nil, err
	}
	err = log.File.Sync()
	if closeErr := log.File.Close(); err == nil {
		err = closeErr
	}
	if err == nil {
		err = fs.inner.Rename(birth, name)
	}
	if err != nil {
		return nil, err
	}
	f, err := fs.inner.OpenReadWrite(name, category)
	if err != nil {
		return nil, err
	}
	log.File, log.to.File, log.path = f, f, name
	log.unregister = fs.handles.add(name, log)
	return log, nil
}

func (f *frameWriteFile) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return 0, f.err
	}
	n, err := f.w.Write(p)
	f.err = err
	return n, err
}

func (f *frameWriteFile) Sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.syncWith(f.File.Sync)
}

func (f *frameWriteFile) SyncData() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.syncWith(f.File.SyncData)
}

// syncWith calls sync, and then records in the file that its frames are durable. After any failure, it always returns
// that error. The caller holds the lock.
func (f *frameWriteFile) syncWith(sync func() error) error {
	if f.err == nil {
		f.err = sync()
	}
	if f.err == nil {
		f.err = f.w.Synced()
	}
	return f.err
}

// SyncTo starts writing back all that was written.
func (f *frameWriteFile) SyncTo(int64) (bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return false, f.err
	}
	full, err := f.File.SyncTo(f.w.FileSize())
	if full && err == nil {
		err = f.w.Synced()
	}
	f.err = err
	return full, err
}

func (f *frameWriteFile) Stat() (vfs.FileInfo, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return statSized(f.File, f.w.Size())
}

// Close appends a final frame, which proves to readers that the file is complete. It syncs all earlier frames first.
func (f *frameWriteFile) Close() error {
	defer f.unregister()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil && f.w.Durable() != f.w.FileSize() {
		f.syncWith(f.File.SyncData)
	}
	if f.err == nil {
		f.err = f.w.Finish()
	}
	f.syncWith(f.File.SyncData)
	err := f.File.Close()
	if f.err != nil {
		return f.err
	}
	return err
}

// frameReadFile is a file in frame mode opened for reading. All of it was authenticated when it was opened.
type frameReadFile struct {
	readOnly
	frames *atrest.Frames
	pos    int64
	tail   []byte // what Read returns after the plaintext
}

// tornLogTail is what a reader finds after the plaintext of a log that has no final frame. If the file just ended
// there, Pebble would take that for a clean end. These bytes are not a valid record, so Pebble applies its own rule
// instead: it tolerates them at the end of the newest log, and reports corruption in an older one, which must have been
// closed.
var tornLogTail = bytes.Repeat([]byte{0xff}, 32)

// openFrames authenticates an open file in frame mode, and returns a handle that reads its plaintext. Only logs and
// manifests that are not empty may lack their final frame.
func (fs *FS) openFrames(name string, kind kind, f vfs.File) (vfs.File, error) {
	frames, err := fs.scanFrames(name, f)
	if err != nil {
		return nil, annotateError(name, err)
	}
	opened := &frameReadFile{readOnly: readOnly{File: f, path: name}, frames: frames}
	if frames.Final() {
		return opened, nil
	}
	switch kind {
	case kindWhole:
		return nil, newCorruptionError(name, "the end of the file is missing")
	case kindManifest:
		if frames.Size() == 0 {
			return nil, newCorruptionError(name, "the manifest is empty, although it was synced before its first use")
		}
	case kindLog:
		opened.tail = tornLogTail
	}
	if torn := frames.Torn(); torn > 0 && fs.opts.TornTail != nil {
		fs.opts.TornTail(name, torn)
	}
	return opened, nil
}

// scanFrames verifies the header and all frames of a file, and returns a reader for their plaintext.
func (fs *FS) scanFrames(name string, f vfs.File) (*atrest.Frames, error) {
	header, err := readHeader(f)
	if err != nil {
		return nil, err
	}
	sealed, err := fs.ring.OpenFile(atrest.ModeFrame, fs.store, header, boundName(fs.inner.PathBase(name)))
	if err != nil {
		return nil, err
	}
	return atrest.ScanFrames(sealed, f, func() (int64, error) {
		info, err := f.Stat()
		if err != nil {
			return 0, err
		}
		return info.Size(), nil
	})
}

func (f *frameReadFile) Read(p []byte) (int, error) {
	n, err := f.frames.ReadAt(p, f.pos)
	if err == io.EOF && n < len(p) {
		if past := f.pos + int64(n) - f.frames.Size(); past < int64(len(f.tail)) {
			n += copy(p[n:], f.tail[past:])
		}
		if n > 0 {
			err = nil
		}
	}
	f.pos += int64(n)
	return n, annotateError(f.path, err)
}

func (f *frameReadFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.frames.ReadAt(p, offset)
	return n, annotateError(f.path, err)
}

func (f *frameReadFile) Stat() (vfs.FileInfo, error) { return statSized(f.File, f.frames.Size()) }

// Prefetch does nothing: the file has been read once already.
func (f *frameReadFile) Prefetch(int64, int64) error { return nil }
