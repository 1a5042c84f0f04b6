package journal_test

import (
	"errors"
	"runtime"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// openRoomy opens a new journal that has enough spare segments for Begin.
func openRoomy(t *testing.T) (*journal.Journal, *crashfs.FS, journal.Options) {
	t.Helper()
	files := crashfs.New()
	o := options(t, files)
	o.SegmentBytes, o.SpareSegments, o.Fatal = 1<<20, 4, nil
	j := openNew(t, o)
	t.Cleanup(func() { j.Close() })
	for j.Stats().SpareSegments < o.SpareSegments {
		runtime.Gosched()
	}
	return j, files, o
}

// begin starts an append and returns the channel for its result.
func begin(t *testing.T, g *journal.Group, entries ...journal.Entry) <-chan error {
	t.Helper()
	done := make(chan error, 1)
	if !g.Begin(entries, func(err error) { done <- err }) {
		t.Fatal("not begun")
	}
	return done
}

func TestBegin(t *testing.T) {
	j, _, o := openRoomy(t)
	g := j.Group(1)
	if err := g.Append([]journal.Entry{{Index: 1, Term: 1}}); err != nil {
		t.Fatal(err)
	}
	// Calls take effect in their order.
	first := begin(t, g, journal.Entry{Index: 2, Term: 1, Data: []byte("two")})
	second := begin(t, g, journal.Entry{Index: 3, Term: 1, Data: []byte("three")})
	if err := g.Append([]journal.Entry{{Index: 4, Term: 1}}); err != nil {
		t.Fatal(err)
	}
	for _, done := range []<-chan error{first, second} {
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
		default:
			t.Error("a later append is durable, this one is not")
		}
	}
	if e, err := g.Entry(3); err != nil || string(e.Data) != "three" || g.LastIndex() != 4 {
		t.Errorf("%+v, %v, last %d", e, err, g.LastIndex())
	}
	// Entries that Append would refuse at once, or split into several requests, are not begun.
	never := func(error) { t.Error("told of something that was not begun") }
	for _, entries := range [][]journal.Entry{
		{{Index: 6}, {Index: 5}},
		{{Index: 5, Data: make([]byte, journal.MaxEntryBytes+1)}},
		{{Index: 5, Data: make([]byte, int(o.SegmentBytes)/2)}},
	} {
		if g.Begin(entries, never) {
			t.Errorf("began %d entries", len(entries))
		}
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	if g.Begin([]journal.Entry{{Index: 5, Term: 1}}, never) {
		t.Error("began in a closed journal")
	}
}

// Everything that is begun finds space, however little there is. If that is not certain, nothing is begun.
func TestBeginTakesOnlyWhatFindsRoom(t *testing.T) {
	j, files, o := openRoomy(t)
	g := j.Group(1)
	files.Hook(func(op crashfs.Op, _ string) crashfs.Fault {
		if op == crashfs.OpCreate {
			return crashfs.Fault{Err: syscall.ENOSPC}
		}
		return crashfs.Fault{}
	})
	data, index := make([]byte, int(o.SegmentBytes)/8), uint64(0)
	results := make(chan error, 1000)
fill:
	for range cap(results) {
		if !g.Begin([]journal.Entry{{Index: index + 1, Term: 1, Data: data}}, func(err error) { results <- err }) {
			err := g.Append([]journal.Entry{{Index: index + 1, Term: 1, Data: data}})
			if errors.Is(err, journal.ErrNoSpace) {
				break fill
			} else if err != nil {
				t.Fatal(err)
			}
			results <- nil
		}
		index++
	}
	for range index {
		if err := <-results; err != nil {
			t.Fatal(err)
		}
	}
	if index < 16 || g.LastIndex() != index {
		t.Errorf("%d entries, the last is %d", index, g.LastIndex())
	}
}

// The caller of Begin is told of a failed write.
func TestBeginFails(t *testing.T) {
	j, files, _ := openRoomy(t)
	files.Hook(func(op crashfs.Op, _ string) crashfs.Fault {
		if op == crashfs.OpSync {
			return crashfs.Fault{Err: syscall.EIO}
		}
		return crashfs.Fault{}
	})
	defer files.Hook(nil)
	if err := <-begin(t, j.Group(1), journal.Entry{Index: 1, Term: 1}); !errors.Is(err, syscall.EIO) {
		t.Error(err)
	}
	if j.Group(1).LastIndex() != 0 {
		t.Error("a failed entry is there")
	}
}

// A resting journal keeps one spare, still takes entries without making anybody wait, and wakes with its next segment.
func TestRest(t *testing.T) {
	o := options(t, crashfs.New())
	o.FS, o.Dir, o.SegmentBytes, o.SpareSegments = nil, t.TempDir()+"/journal", 0, 0
	j := openNew(t, o)
	defer j.Close()
	spares := func(want int) {
		for j.Stats().SpareSegments != want {
			runtime.Gosched()
		}
	}
	spares(4)
	j.Rest()
	spares(1)
	if err := <-begin(t, j.Group(1), journal.Entry{Index: 1, Term: 1}); err != nil {
		t.Fatal(err)
	}
	j.Roll()
	spares(4)
}
