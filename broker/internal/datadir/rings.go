package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/raftlog"
)

// ReadRings decrypts the key rings of a data directory with the root key, or else with the old root key. It changes
// nothing and works while the node is running.
func ReadRings(o *Config) (*atrest.Rings, error) {
	d := newDir(o)
	err := d.openRings()
	return d.Rings, err
}

// openRings decrypts the key rings with the root key, or else with the old root key.
func (d *Dir) openRings() error {
	o := &d.config
	err := d.openRingsWith(o.RootKey)
	if errors.As(err, new(*nodeerr.KeyError)) && o.OldRootKey != "" && d.openRingsWith(o.OldRootKey) == nil {
		d.OldRoot, err = true, nil
	}
	return err
}

// openRingsWith reads RINGS, and decrypts it with the root key that source names.
func (d *Dir) openRingsWith(source string) error {
	root, err := atrest.OpenRoot(source)
	if err != nil {
		return &nodeerr.KeyError{Path: source, Err: err}
	}
	path := filepath.Join(d.Path, ringsFile)
	d.ringsRead, err = files.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return &nodeerr.DataError{Path: path, Reason: "is missing", Err: err, Cure: nodeerr.CureReplace}
	} else if err != nil {
		return UnusableError(path, err, false)
	}
	d.Rings, err = atrest.OpenRings(d.ringsRead, root)
	switch {
	case errors.Is(err, atrest.ErrWrongKey), errors.Is(err, atrest.ErrProvider):
		return &nodeerr.KeyError{Path: source, Err: fmt.Errorf("does not decrypt %s: %w", d.Path, err)}
	case err != nil:
		return &nodeerr.DataError{Path: path, Reason: "is damaged", Err: err, Cure: nodeerr.CureReplace}
	}
	return nil
}

// WriteRings replaces RINGS. It also removes what a crash has left of an earlier attempt, which may have keys that are
// retired now.
func (d *Dir) WriteRings(file []byte) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	if d.closed {
		return raftlog.ErrShutdown
	}
	return durable.ReplaceAlone(filepath.Join(d.Path, ringsFile), file)
}

// DestroyKeys deletes the data keys from the disk for good, so that nothing in the data directory can be read once this
// process has ended.
func (d *Dir) DestroyKeys() error {
	d.StopWrites()
	if err := durable.Replace(filepath.Join(d.Path, removedFile), nil); err != nil {
		return err
	}
	return d.removeRings()
}

// StopWrites makes later writes of the key rings and the history fail. Otherwise a late answer of a key service could
// change a directory that this node no longer owns.
func (d *Dir) StopWrites() {
	d.writing.Lock()
	defer d.writing.Unlock()
	d.closed = true
}

// ResealRecords seals the small files at the top of the data directory again, such as NODE, and the history.
func (d *Dir) ResealRecords() error {
	d.peers.mu.Lock()
	defer d.peers.mu.Unlock()
	d.writing.Lock()
	defer d.writing.Unlock()
	HistoryFiles{dir: d}.reseal()
	entries, err := files.ReadDir(d.Path)
	for _, e := range entries {
		// A dot in the name is what a crash or an operator has left: NODE.bak opens under no key.
		if err == nil && e.Type().IsRegular() && e.Name() != lockName && !strings.Contains(e.Name(), ".") {
			err = d.resealRecord(e.Name())
		}
	}
	return err
}

// resealRecord re-encrypts one small file of the data directory, if it exists and uses an old data key.
func (d *Dir) resealRecord(name string) error {
	ring, path := d.Rings.Ring(atrest.RingMessages), filepath.Join(d.Path, name)
	f, err := files.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	front, err := io.ReadAll(io.LimitReader(f, atrest.HeaderSize))
	f.Close()
	if err != nil || !ring.Outdated(front) {
		return err
	}
	header, _ := atrest.ParseHeader(front)
	file, err := files.ReadFile(path)
	if err == nil {
		file, err = ring.OpenRecord(header.Store, name, file)
	}
	if err != nil {
		return err
	}
	return d.replaceRecord(header.Store, name, file)
}

// removeRings durably deletes the file with the data keys.
func (d *Dir) removeRings() error { return durable.RemoveAlone(filepath.Join(d.Path, ringsFile)) }
