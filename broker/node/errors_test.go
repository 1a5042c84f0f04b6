package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// TestSystemErrorsAreNoDamage checks that errors of the operating system are not taken for damage. Otherwise operators
// would throw away a directory that is sound.
func TestSystemErrorsAreNoDamage(t *testing.T) {
	for _, system := range []error{
		syscall.ENOSPC, syscall.EMFILE, syscall.EACCES, syscall.EPERM, syscall.EROFS, syscall.EIO, fs.ErrPermission,
	} {
		err := unusableError("data", fmt.Errorf("opening: %w", &os.PathError{Op: "open", Path: "data/x", Err: system}),
			false)
		var e *SystemError
		if !errors.As(err, &e) || e.Advice == "" || !errors.Is(err, system) || errors.As(err, new(*DataError)) {
			t.Errorf("%v is %T %v", system, err, err)
		}
	}
	var d *DataError
	if err := unusableError("data", errors.New("a tag is wrong"), true); !errors.As(err, &d) || !d.Begun {
		t.Errorf("damage is %T %v", err, err)
	}
	if err := unusableError("data", fs.ErrNotExist, false); !errors.As(err, &d) || d.Begun {
		t.Errorf("a file that is missing is %T %v", err, err)
	}
}

// TestWhatHelpsAgainstDamage checks that the error for damaged data always says what brings the node back, whether the
// damage is found at the start or later.
func TestWhatHelpsAgainstDamage(t *testing.T) {
	for _, test := range []struct {
		err     error
		members int
		cure    Cure
		says    string
	}{
		{&journal.DamagedError{File: "5.seg"}, 3, CureReplace, "5.seg"},
		{&journal.DamagedError{File: "5.seg"}, 1, CureCopy, "5.seg"},
		{fmt.Errorf("store state: %w", storage.ErrDamaged), 3, CureReseed, "damaged stores"},
		{fmt.Errorf("store state: %w", storage.ErrFormat), 3, CureNone, "install"},
		{fmt.Errorf("state block: %w", journal.ErrVersion), 3, CureNone, "install"},
	} {
		var told error
		n := &Node{dir: &dataDir{path: "data"}, o: Options{Fatal: func(err error) { told = err }}}
		n.haveMembers(test.members)
		switch {
		case errors.Is(test.err, journal.ErrVersion): // such an error comes when the node is opened
			told = unusableError(n.dir.path, test.err, false)
		case errors.Is(test.err, storage.ErrFormat):
			told = storesError(n.dir.path, test.err, false)
		default:
			n.fatal(test.err)
		}
		var data *DataError
		if !errors.As(told, &data) || data.Cure != test.cure || !strings.Contains(told.Error(), test.says) {
			t.Errorf("%v among %d: %#v", test.err, test.members, told)
		}
	}
}

// TestDataOfAnother checks that a node refuses a directory of another cluster, another node or another version.
func TestDataOfAnother(t *testing.T) {
	n := newLoneNode(t)
	defer func(d *dataDir) { n.dir = d }(n.dir)
	for says, change := range map[string]func(o *Options, node []byte){
		"":                   func(*Options, []byte) {},
		"belongs to cluster": func(o *Options, _ []byte) { o.Cluster[0]++ },
		"belongs to node":    func(o *Options, _ []byte) { o.Node = "n2" },
		"version 9":          func(_ *Options, node []byte) { node[0] = 9 },
	} {
		n.dir.close()
		o, node := n.o, n.dir.node.marshal()
		change(&o, node)
		sealed, err := n.dir.rings.Ring(atrest.RingMessages).SealRecord(nodeStore, nodeFile, node)
		if err = errors.Join(err, durable.Replace(filepath.Join(n.dir.path, nodeFile), sealed)); err != nil {
			t.Fatal(err)
		}
		d, err := openDataDir(&o)
		if says == "" && err == nil {
			d.close()
		} else if !errors.As(err, new(*DataError)) || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v", says, err)
		}
	}
}

// TestFlushDue checks that a restart has to replay at most what came in half a minute, or 256 MiB.
func TestFlushDue(t *testing.T) {
	for _, test := range []struct {
		bytes uint64
		after time.Duration
		due   bool
	}{
		{0, time.Hour, false}, {1, flushEvery - 1, false}, {1, flushEvery, true}, {flushBytes - 1, 0, false},
		{flushBytes, 0, true},
	} {
		if due := isFlushDue(test.bytes, test.after); due != test.due {
			t.Errorf("%d bytes after %v: %t", test.bytes, test.after, due)
		}
	}
}

// A running node that cannot open a file for lack of descriptors says so, and does not blame the disk.
func TestRunningOutOfDescriptorsIsExplained(t *testing.T) {
	for _, system := range []error{syscall.EMFILE, syscall.ENFILE} {
		err := explainFatal("data",
			fmt.Errorf("store state: %w", &os.PathError{Op: "open", Path: "data/x", Err: system}))
		var e *SystemError
		if !errors.As(err, &e) || !strings.Contains(e.Advice, "open file limit") {
			t.Errorf("%v is %T %v", system, err, err)
		}
	}
}
