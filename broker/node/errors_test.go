package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// TestWhatHelpsAgainstDamage checks that the error for damaged data always says what brings the node back, whether the
// damage is found at the start or later.
func TestWhatHelpsAgainstDamage(t *testing.T) {
	for _, test := range []struct {
		err     error
		members int
		cure    nodeerr.Cure
		says    string
	}{
		{&journal.DamagedError{File: "5.seg"}, 3, nodeerr.CureReplace, "5.seg"},
		{&journal.DamagedError{File: "5.seg"}, 1, nodeerr.CureCopy, "5.seg"},
		{fmt.Errorf("store state: %w", storage.ErrDamaged), 3, nodeerr.CureReseed, "damaged stores"},
		{fmt.Errorf("store state: %w", storage.ErrFormat), 3, nodeerr.CureNone, "install"},
		{fmt.Errorf("state block: %w", journal.ErrVersion), 3, nodeerr.CureNone, "install"},
	} {
		var told error
		n := &Node{dir: &datadir.Dir{Path: "data"}, o: Options{Fatal: func(err error) { told = err }}}
		n.haveMembers(test.members)
		switch {
		case errors.Is(test.err, journal.ErrVersion): // such an error comes when the node is opened
			told = datadir.UnusableError(n.dir.Path, test.err, false)
		case errors.Is(test.err, storage.ErrFormat):
			told = datadir.StoresError(n.dir.Path, test.err, false)
		default:
			n.fatal(test.err)
		}
		var data *nodeerr.DataError
		if !errors.As(told, &data) || data.Cure != test.cure || !strings.Contains(told.Error(), test.says) {
			t.Errorf("%v among %d: %#v", test.err, test.members, told)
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
