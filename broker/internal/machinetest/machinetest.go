// Package machinetest runs the state machines of one node in memory, without a log. Only tests import it.
package machinetest

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// OpenStores returns empty stores in memory, which are closed when the test ends.
func OpenStores(t *testing.T) *storage.Stores {
	t.Helper()
	fs := vfs.NewMem()
	o := storage.Options{
		Dir: "data", FS: func(storage.Kind) vfs.FS { return fs }, Fatal: func(err error) { t.Error(err) },
	}
	if err := storage.Create(o); err != nil {
		t.Fatal(err)
	}
	stores, err := storage.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stores.Close(); err != nil {
			t.Error(err)
		}
	})
	return stores
}

// Command is a command of a state machine.
type Command interface{ Append(dst []byte) []byte }

// Replica applies commands to a state machine at once. Its time is that of package time, plus Ahead. It is safe for
// concurrent use.
type Replica struct {
	Ahead atomic.Int64 // in milliseconds

	t     *testing.T
	rows  storage.Reader
	apply func(entries []machine.Entry, config *machine.Applied, outcomes bool) ([][]machine.Outcome, error)

	mu      sync.Mutex
	entries uint64
}

// NowMillis returns the time with which the next entry is stamped.
func (r *Replica) NowMillis() int64 { return time.Now().UnixMilli() + r.Ahead.Load() }

// Rows returns the rows that the machine has written.
func (r *Replica) Rows() storage.Reader { return r.rows }

// Entries returns the number of entries that were applied.
func (r *Replica) Entries() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.entries
}

// Commit applies a command in an entry of its own, and returns the outcome, which is valid until the next call.
func (r *Replica) Commit(appendCommand func(dst []byte) []byte) *machine.Outcome {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries++
	data := appendCommand(machine.AppendEntryHeader(nil, r.NowMillis(), 0))
	outcomes, err := r.apply([]machine.Entry{{Index: r.entries, Term: 1, Data: data}}, nil, true)
	if err != nil {
		r.t.Errorf("cannot apply entry %d: %v", r.entries, err)
		return &machine.Outcome{Code: machine.CodeMalformed}
	}
	return &outcomes[0][0]
}

// MustCommit applies commands, and ends the test unless the machine accepts each.
func (r *Replica) MustCommit(commands ...Command) {
	r.t.Helper()
	for _, c := range commands {
		if o := r.Commit(c.Append); o.Code != machine.CodeOK {
			r.t.Fatalf("%T is refused: %v", c, o.Code)
		}
	}
}

// Control is the state machine of a control group, with its replica.
type Control struct {
	*machine.Control
	*Replica
}

// OpenControl returns the control group of empty stores, at the latest feature level.
func OpenControl(t *testing.T, stores *storage.Stores) Control {
	t.Helper()
	rules, err := machine.OpenControl(stores)
	if err != nil {
		t.Fatal(err)
	}
	r := &Replica{t: t, rows: stores.Reader(0), apply: rules.Apply}
	r.MustCommit(&machine.Raise{Level: machine.Level})
	return Control{rules, r}
}

// Mail is the state machine of a mail group, with its replica.
type Mail struct {
	*machine.Mail
	*Replica
}

// OpenMail returns an empty mail group at the latest feature level.
func OpenMail(t *testing.T, stores *storage.Stores, group uint16) Mail {
	t.Helper()
	rules, err := machine.OpenMail(stores, group, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	r := &Replica{t: t, rows: stores.Reader(group), apply: rules.Apply}
	r.MustCommit(&machine.Raise{Level: machine.Level})
	return Mail{rules, r}
}
