package node

import (
	"errors"
	"io/fs"
	"net"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
)

// Rehearse is a dry run of [Open] and [Node.Start]. It stops before their first write to the data directory and returns
// the error that they would return. It cannot open the journal and the stores of a running node. In that case it
// returns [ErrInUse] if all other checks pass.
func Rehearse(o Options) error {
	d, err := readDataDir(&o)
	if err != nil {
		return err
	}
	if _, err := openPeerKeys(d); err != nil {
		return err
	}
	if err := d.checkAccess(); err != nil {
		return unusableError(d.path, err, false)
	}
	if err := d.takeLock(0); err != nil {
		return err
	}
	defer d.close()
	o.JournalFS = func(disk journal.FS) journal.FS { return readOnlyFS{disk} }
	var j *journal.Journal
	if d.staging().Pending() { // the stores are about to be replaced
		if j, err = journal.Open(d.journalOptions(&o, nil)); err != nil {
			err = unusableError(filepath.Join(d.path, journalDir), err, false)
		}
	} else {
		j, err = openJournal(d, &o, nil)
	}
	if err == nil {
		err = j.Close()
	}
	if errors.Is(err, errFirstWrite) {
		return nil
	}
	return err
}

// checkAccess finds a file that this user may not read and write.
func (d *dataDir) checkAccess() error {
	return fs.WalkDir(files.DirFS(d.path), ".", func(name string, e fs.DirEntry, err error) error {
		if durable.IsLostAndFound(e) {
			return fs.SkipDir
		}
		if name == historyDir { // A node starts without its history.
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if err == nil && !files.Simulated(d.path) { // A simulated disk does not enforce permissions.
			err = process.MayChange(filepath.Join(d.path, name))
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

// Disowned reports whether the node named by, at the other end of the new connection c, denies that this node is a
// member of its cluster.
func Disowned(o Options, by string, c net.Conn) bool {
	n := nodeRecord{cluster: o.Cluster, incarnation: max(o.Incarnation, 1)}
	// The name alone would be the node's first replica, which an added node never had.
	return raftlog.Disowned(c, n.peerCluster(), raftlog.Replica(o.Node, uint64(time.Now().UnixMilli())), by)
}
