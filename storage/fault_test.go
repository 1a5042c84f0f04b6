package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// TestFaultAtEveryCall makes each call fail in turn, or every few, that changes what a store has on the disk or makes
// it durable. The failure must be reported once, nothing may be reported to be durable after it, and everything from
// before must be there after a power cut.
//
// Stores that have failed cannot be closed, and their process has to end. So this test runs in a process of its own.
func TestFaultAtEveryCall(t *testing.T) {
	const own = "SEALMQ_TEST_OWN_PROCESS"
	if os.Getenv(own) == "" {
		c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=20m",
			fmt.Sprint("-long=", testkit.Long(t)), fmt.Sprint("-test.short=", testing.Short()))
		c.Env = append(os.Environ(), own+"=1", "TMPDIR="+t.TempDir()) // The process ends without its cleanups.
		out, err := c.CombinedOutput()
		if t.Logf("%s", out); err != nil {
			t.Error(err)
		}
		return
	}
	step := testkit.Size(t, 10, 3, 1)
	if testkit.Race && step > 1 {
		step = 20
	}
	faults := []crashfs.Fault{{Err: syscall.EIO}, {Err: syscall.ENOSPC}, {Short: true}}
	sealed := seals(t)
	t.Run("create", func(t *testing.T) { createFails(t, sealed, step) })
	for _, k := range Kinds() {
		for first, fault := range faults {
			passed := t.Run(fmt.Sprintf("%s %v", k, cmp.Or(fault.Err, io.ErrShortWrite)), func(t *testing.T) {
				n := 1 + first%step
				for faultRun(t, sealed, &hitter{store: k, fault: fault, at: n}) {
					n += step
				}
				if n < 20 {
					t.Errorf("the store made fewer than %d calls", n)
				}
			})
			if !passed {
				return
			}
		}
	}
	if !t.Failed() {
		os.Exit(0)
	}
}

// hitter makes one of the calls fail that change a store's files.
type hitter struct {
	store Kind
	fault crashfs.Fault
	at    int

	mu     sync.Mutex
	calls  int
	marked bool
	what   string // the call that failed
}

func (h *hitter) hook(op crashfs.Op, name string) crashfs.Fault {
	if !op.Changes() || !strings.HasPrefix(name, filepath.Join("data", h.store.String())) {
		return crashfs.Fault{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	// Pebble ends the process if it cannot sync the directory after it has moved a marker, so that call must not fail.
	marked := h.marked
	h.marked = op == crashfs.OpRemove && strings.HasPrefix(filepath.Base(name), "marker.")
	if op == crashfs.OpRemove || op == crashfs.OpSyncDir && marked || op != crashfs.OpWrite && h.fault.Short {
		return crashfs.Fault{}
	}
	if h.calls++; h.calls != h.at {
		return crashfs.Fault{}
	}
	h.what = fmt.Sprintf("%s of %s, call %d", op, name, h.at)
	return h.fault
}

func (h *hitter) hit() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.what
}

// faultRun opens stores, works with them and closes them. It reports whether a call failed.
func faultRun(t *testing.T, sealed func(vfs.FS) vfs.FS, hit *hitter) bool {
	t.Helper()
	files, h := crashfs.New(), new(history)
	rng := rand.New(rand.NewPCG(uint64(hit.at), 3))
	closeStores(t, openOn(t, sealed(files.VFS()), true))
	files.Hook(hit.hook)
	o := optionsOn(t, sealed(files.VFS()))
	told, opened := make(chan error, 2), make(chan *Stores, 1)
	o.Fatal = func(err error) { told <- err }
	err := outcome(t, told, begin(func() error {
		s, err := Open(o)
		opened <- s
		return err
	}))
	if err == nil {
		s := <-opened
		err = errors.Join(h.work(t.Context(), s, rng, 20), h.flush(t.Context(), s, kinds))
		if hit.hit() == "" {
			err = errors.Join(err, outcome(t, told, begin(s.Close)))
		} else {
			err = outcome(t, told, nil)
			if s.Flush(t.Context()) == nil || s.FlushOne(hit.store) == nil {
				t.Errorf("%s: a flush succeeds after it", hit.hit())
			}
			if err := h.ask(s); err != nil || len(told) > 0 {
				t.Errorf("%s: told of %d more, %v", hit.hit(), len(told), err)
			}
		}
	}
	what := hit.hit()
	if (err != nil) != (what != "") {
		t.Errorf("%q led to %v", what, err)
	}
	if what == "" {
		return false
	}
	percent := 50 * rng.IntN(3)
	s := openOn(t, sealed(files.PowerCut(rng, percent).VFS()), false)
	if err := h.check(s); err != nil {
		t.Errorf("%s, %d %% kept: %v", what, percent, err)
	}
	closeStores(t, s)
	return true
}

// createFails makes each call fail in turn while stores are created. Create must return an error and not end the
// process.
func createFails(t *testing.T, sealed func(vfs.FS) vfs.FS, step int) {
	for at, failed := 1, true; failed; at += step {
		files, calls := crashfs.New(), 0
		failed = false
		files.Hook(func(op crashfs.Op, _ string) crashfs.Fault {
			if !op.Changes() || op == crashfs.OpRemove {
				return crashfs.Fault{}
			}
			if calls++; calls != at {
				return crashfs.Fault{}
			}
			failed = true
			return crashfs.Fault{Err: syscall.ENOSPC}
		})
		o := optionsOn(t, sealed(files.VFS()))
		o.Fatal = nil
		if err := Create(o); failed != (err != nil) {
			t.Errorf("call %d: %v", at, err)
		}
	}
}

func begin(f func() error) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- f() }()
	return ended
}

// patience is how long the test waits for something that has to happen.
const patience = 5 * time.Minute

// outcome returns the error with which something has ended, or the one that was reported to Options.Fatal: after that
// it may never end.
func outcome(t *testing.T, told, ended <-chan error) error {
	t.Helper()
	select {
	case err := <-ended:
		if len(told) > 0 {
			err = <-told
		}
		return err
	case err := <-told:
		return err
	case <-time.After(patience):
		t.Fatal("it does not end, and nobody is told why")
		return nil
	}
}
