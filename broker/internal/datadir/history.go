package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

const (
	// historyDir is a directory, so that versions without a history do not re-encrypt its files. An erasure under such
	// a version retires their key, and so erases them too.
	historyDir = "history"
	// maxHistoryFile is several times the size of the largest file that a node writes there.
	maxHistoryFile = 4 << 20
)

// historyStore is the store id that the files of the history are sealed under.
var historyStore = atrest.StoreID{8}

// HistoryFiles stores the encrypted files of the node's history. The node needs none of them.
type HistoryFiles struct {
	dir      *Dir
	diskFull func() bool
}

// History returns the files of the history. diskFull reports whether the disk is nearly full.
func (d *Dir) History(diskFull func() bool) HistoryFiles { return HistoryFiles{d, diskFull} }

// path returns the path of a file in the history's directory.
func (h HistoryFiles) path(name string) string {
	return filepath.Join(h.dir.Path, historyDir, name)
}

// ring returns the key ring that encrypts the history.
func (h HistoryFiles) ring() *atrest.Ring { return h.dir.Rings.Ring(atrest.RingMessages) }

// List returns the names of all files that it can find.
func (h HistoryFiles) List() (names []string) {
	entries, _ := files.ReadDir(h.path(""))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// Read returns the plaintext of a file. A file whose key is retired counts as deleted.
func (h HistoryFiles) Read(name string) ([]byte, error) {
	if info, err := files.Stat(h.path(name)); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() || info.Size() > maxHistoryFile {
		return nil, fs.ErrInvalid
	}
	sealed, err := files.ReadFile(h.path(name))
	if err != nil {
		return nil, err
	}
	if h.isErased(sealed) {
		return nil, fs.ErrNotExist
	}
	return h.ring().OpenRecord(historyStore, name, sealed)
}

// isErased reports whether a file is encrypted with a data key that has been retired.
func (h HistoryFiles) isErased(sealed []byte) bool {
	header, err := atrest.ParseHeader(sealed)
	opens := func(k atrest.KeyInfo) bool { return k.ID == header.Key }
	return err == nil && !slices.ContainsFunc(h.ring().Keys(), opens)
}

// Write replaces a file. It fails while the disk is nearly full, and with [fs.ErrClosed] after [Dir.StopWrites].
func (h HistoryFiles) Write(name string, plaintext []byte) error {
	if h.diskFull() {
		return ErrNearlyFull
	}
	h.dir.writing.Lock()
	defer h.dir.writing.Unlock()
	if h.dir.closed {
		return fs.ErrClosed
	}
	return h.writeLocked(name, plaintext)
}

// writeLocked encrypts a file and replaces it durably. The caller holds Dir.writing.
func (h HistoryFiles) writeLocked(name string, plaintext []byte) error {
	sealed, err := h.ring().SealRecord(historyStore, name, plaintext)
	if err != nil {
		return err
	}
	if err := makeHistoryDir(h.path("")); err != nil {
		return err
	}
	return durable.ReplaceAlone(h.path(name), sealed)
}

// makeHistoryDir creates the directory unless it exists. It replaces a file of that name.
func makeHistoryDir(path string) error {
	if info, err := files.Stat(path); err == nil && !info.IsDir() {
		if err := files.Remove(path); err != nil {
			return err
		}
	}
	// Mkdir creates no parents, so a data directory that somebody has deleted does not come back.
	if err := files.Mkdir(path, 0o700); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncName(path)
}

// Remove deletes a file, if it exists.
func (h HistoryFiles) Remove(name string) error {
	h.dir.writing.Lock()
	defer h.dir.writing.Unlock()
	if err := files.RemoveAll(h.path(name)); err != nil {
		return err
	}
	return durable.SyncDir(h.path(""))
}

// reseal encrypts all files with the active key. It gives up those for which that fails, because the history must not
// delay the retirement of a key. The caller holds Dir.writing.
func (h HistoryFiles) reseal() {
	for _, name := range h.List() {
		plaintext, err := h.Read(name)
		if err != nil || h.writeLocked(name, plaintext) != nil {
			files.RemoveAll(h.path(name))
		}
	}
}
