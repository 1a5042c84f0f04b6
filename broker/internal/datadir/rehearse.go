package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/raftlog/journal"
)

// Rehearse is a dry run of a node's start. It stops before the first write to the data directory and returns
// the error that the start would return. It cannot open the journal and the stores of a running node. In that case it
// returns [nodeerr.ErrInUse] if all other checks pass.
func Rehearse(o Config) error {
	d, err := read(&o)
	if err != nil {
		return err
	}
	if _, err := d.ReadPeerKeys(); err != nil {
		return err
	}
	if err := d.checkAccess(); err != nil {
		return UnusableError(d.Path, err, false)
	}
	if err := d.takeLock(0); err != nil {
		return err
	}
	defer d.Close()
	d.config.JournalFS = func(disk journal.FS) journal.FS { return readOnlyFS{disk} }
	var j *journal.Journal
	if d.Staging().Pending() { // the stores are about to be replaced
		j, err = journal.Open(d.JournalOptions(nil))
		if err != nil {
			err = UnusableError(filepath.Join(d.Path, journalDir), err, false)
		}
	} else {
		j, err = d.OpenJournal(nil)
	}
	if err == nil {
		err = j.Close()
	}
	if errors.Is(err, errFirstWrite) {
		return nil
	}
	return err
}

// checkAccess returns an error if the directory has a file that this user may not read and write.
func (d *Dir) checkAccess() error {
	return fs.WalkDir(files.DirFS(d.Path), ".", func(name string, e fs.DirEntry, err error) error {
		if durable.IsLostAndFound(e) {
			return fs.SkipDir
		}
		if name == historyDir { // A node starts without its history.
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if err == nil && !files.Simulated(d.Path) { // A simulated disk does not enforce permissions.
			err = process.MayChange(filepath.Join(d.Path, name))
		}
		if errors.Is(err, fs.ErrNotExist) { // a node that runs has removed it
			return nil
		}
		return err
	})
}

// errFirstWrite stops a journal that is only tried. A journal has checked everything before it writes.
var errFirstWrite = errors.New("the dry run reached the journal's first write")

// readOnlyFS is a disk on which nothing can be changed.
type readOnlyFS struct{ journal.FS }

func (readOnlyFS) Create(string, int64) (journal.File, error) { return nil, errFirstWrite }
func (readOnlyFS) Rename(string, string) error                { return errFirstWrite }
func (readOnlyFS) Remove(string) error                        { return errFirstWrite }
func (readOnlyFS) MkdirAll(string) error                      { return errFirstWrite }

func (u readOnlyFS) OpenWrite(name string) (journal.File, error) {
	f, err := u.Open(name)
	if err != nil {
		return nil, err
	}
	return readOnlyFile{f}, nil
}

type readOnlyFile struct{ journal.File }

func (readOnlyFile) WriteAt([]byte, int64) (int, error) { return 0, errFirstWrite }
func (readOnlyFile) Truncate(int64) error               { return errFirstWrite }
func (readOnlyFile) SyncData() error                    { return errFirstWrite }
