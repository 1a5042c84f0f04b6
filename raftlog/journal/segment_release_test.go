package journal_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// files counts the segments and spares in a journal's directory.
func files(t *testing.T, fs *crashfs.FS, o journal.Options) (segments, spares int) {
	t.Helper()
	names, err := fs.List(o.Dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".seg") {
			segments++
		} else if strings.HasSuffix(name, ".spare") {
			spares++
		}
	}
	return segments, spares
}

// dropAll drops all closed segments that no log needs.
func dropAll(t *testing.T, j *journal.Journal) {
	t.Helper()
	var all []uint64
	for _, s := range j.Closed() {
		all = append(all, s.Number)
	}
	if err := j.Drop(all...); err != nil && !errors.Is(err, journal.ErrNeeded) {
		t.Error(err)
	}
}

// A group whose log is cut regularly uses the same few files again and again, and a group that no longer writes keeps
// no segments from being dropped.
func TestCutsGiveSegmentsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := crashfs.New()
		o := options(t, fs)
		j := openNew(t, o)
		idle, busy := j.Group(2), j.Group(1)
		last := []journal.Entry{
			{Index: 7, Term: 3, Kind: 2, Data: []byte("of an idle group")}, {Index: 8, Term: 4, Kind: 1},
		}
		if err := idle.Append(last); err != nil {
			t.Fatal(err)
		}
		data := specimenData[:20<<10]
		for i := uint64(1); i <= 100; i++ {
			if err := busy.Append([]journal.Entry{{Index: i, Term: 1, Data: data}}); err != nil {
				t.Fatal(err)
			}
			if i > 4 {
				if err := busy.SetBase(i-3, 1); err != nil {
					t.Fatal(err)
				}
				dropAll(t, j)
			}
		}
		time.Sleep(time.Minute) // zeros are written over spares slowly
		if s := j.Stats(); s.Segments > 5 || s.Rolls < 20 {
			t.Errorf("%d segments after %d rolls, want at most 5 after 20", s.Segments, s.Rolls)
		}
		if segments, spares := files(t, fs, o); segments > 5 || spares > 3 {
			t.Errorf("%d segments and %d spares on disk", segments, spares)
		}
		check := func() {
			t.Helper()
			for _, want := range last {
				if e, err := idle.Entry(want.Index); err != nil || e.Term != want.Term || e.Kind != want.Kind ||
					!bytes.Equal(e.Data, want.Data) {
					t.Errorf("an idle group's entry is %v, %v, want %v", e, err, want)
				}
			}
			if idle.FirstIndex() != 7 || idle.LastIndex() != 8 || busy.FirstIndex() != 97 || busy.LastIndex() != 100 {
				t.Errorf("entries %d to %d and %d to %d",
					idle.FirstIndex(), idle.LastIndex(), busy.FirstIndex(), busy.LastIndex())
			}
			for i := uint64(97); i <= 100; i++ {
				if e, err := busy.Entry(i); err != nil || !bytes.Equal(e.Data, data) {
					t.Errorf("entry %d: %v", i, err)
				}
			}
		}
		check()
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
		j, err := journal.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		idle, busy = j.Group(2), j.Group(1)
		check()
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// Idle groups have entries in old segments, and no group writes any more. After Unpin, these segments can be dropped.
func TestIdleGroupsHoldNoSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := crashfs.New()
		o := options(t, fs)
		j := openNew(t, o)
		for id := uint16(2); id < 5; id++ {
			if err := j.Group(id).Append([]journal.Entry{{Index: 1, Term: 1, Data: specimenData}}); err != nil {
				t.Fatal(err)
			}
		}
		for i := uint64(1); i <= 50; i++ {
			appendOne(t, j, i, specimenData[:20<<10])
		}
		if err := j.Group(1).SetBase(50, 1); err != nil {
			t.Fatal(err)
		}
		j.Unpin()
		time.Sleep(time.Second)
		dropAll(t, j)
		synctest.Wait() // Drop returns before the files are gone
		if s := j.Stats(); s.Segments > 2 {
			t.Errorf("%d segments are left", s.Segments)
		}
		for id := uint16(2); id < 5; id++ {
			if e, err := j.Group(id).Entry(1); err != nil || !bytes.Equal(e.Data, specimenData) {
				t.Errorf("entry of group %d: %v", id, err)
			}
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// If the few entries of an idle group are too long to be written again, its segments stay, and the journal does not end
// one segment after the other in vain.
func TestUnpinWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := openNew(t, options(t, crashfs.New()))
		for i := range uint64(12) {
			entry := journal.Entry{Index: i + 1, Term: 1, Data: make([]byte, 1<<20)}
			if err := j.Group(2).Append([]journal.Entry{entry}); err != nil {
				t.Fatal(err)
			}
		}
		for i := uint64(1); i <= 20; i++ {
			appendOne(t, j, i, specimenData[:20<<10])
		}
		if err := j.Group(1).SetBase(20, 1); err != nil {
			t.Fatal(err)
		}
		before := j.Stats().Rolls
		for range 60 {
			j.Unpin()
			time.Sleep(time.Second)
		}
		if rolls := j.Stats().Rolls - before; rolls > 1 {
			t.Errorf("%d segments were ended", rolls)
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// Before a segment's file is gone, the record that drops it is durable and the mark says so. Here the power is cut
// after a drop and before the next flush.
func TestPowerCutAfterGivingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := crashfs.New()
		o := options(t, fs)
		o.SpareSegments = -1
		j := openNew(t, o)
		for i := uint64(1); i <= 20; i++ {
			appendOne(t, j, i, specimenData[:20<<10])
		}
		synctest.Wait()
		before, _ := files(t, fs, o)
		if err := j.Group(1).SetBase(18, 1); err != nil {
			t.Fatal(err)
		}
		dropAll(t, j)
		synctest.Wait()
		after, _ := files(t, fs, o)
		if after >= before {
			t.Fatalf("%d segments before the cut and %d after", before, after)
		}
		left := fs.PowerCut(nil, 0)
		if n, _ := files(t, left, o); n != after {
			t.Errorf("after a power cut %d segments are there, want %d", n, after)
		}
		o.FS = left
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
		j, err := journal.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if g := j.Group(1); g.FirstIndex() != 18 || g.LastIndex() != 20 {
			t.Errorf("entries %d to %d, want 18 to 20", g.FirstIndex(), g.LastIndex())
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// If a segment is given up while one of its entries is read, the reader gets ErrNotFound, not what is in the file by
// then.
func TestReadingWhatIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := crashfs.New()
		j := openNew(t, options(t, fs))
		cut := j.Group(1)
		next := uint64(1)
		more := func() {
			for range 10 {
				appendOne(t, j, next, specimenData[:20<<10])
				next++
			}
		}
		more()
		for _, read := range []func() error{
			func() error { return second(cut.ReadAt(1, 1, 0, 16)) },
			func() error { return second(cut.Entry(next - 10)) },
		} {
			var once sync.Once
			fs.Hook(func(op crashfs.Op, name string) (f crashfs.Fault) {
				if op == crashfs.OpRead && strings.HasSuffix(name, ".seg") {
					once.Do(func() {
						fs.Hook(nil)
						more()
						if err := cut.SetBase(next-1, 1); err != nil {
							t.Error(err)
						}
						dropAll(t, j)
						f.Err = errors.New("there is something else by now")
					})
				}
				return f
			})
			if err := read(); !errors.Is(err, journal.ErrNotFound) {
				t.Errorf("%v, want ErrNotFound", err)
			}
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// Entries that were cut from a log no longer belong to it, but can be read until their segment is dropped, even after a
// restart.
func TestCutEntriesAreReadUntilTheyAreDropped(t *testing.T) {
	o := options(t, crashfs.New())
	j := openNew(t, o)
	for i := uint64(1); i <= 12; i++ {
		appendOne(t, j, i, specimenData[i:20<<10]) // two fit in a segment
	}
	if err := j.Group(1).SetBase(10, 1); err != nil {
		t.Fatal(err)
	}
	check := func(readable func(index uint64) bool) {
		t.Helper()
		g := j.Group(1)
		if g.FirstIndex() != 10 || g.LastIndex() != 12 {
			t.Errorf("the log has %d to %d", g.FirstIndex(), g.LastIndex())
		}
		for i := uint64(1); i <= 12; i++ {
			if _, err := g.Entry(i); (err == nil) != (i >= 10) {
				t.Errorf("entry %d: %v", i, err)
			}
			data, err := g.ReadAt(i, 1, 0, 20<<10-int(i))
			if readable(i) && (err != nil || !bytes.Equal(data, specimenData[i:20<<10])) ||
				!readable(i) && !errors.Is(err, journal.ErrNotFound) {
				t.Errorf("data of entry %d: %v", i, err)
			}
		}
	}
	reopen := func() {
		t.Helper()
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
		var err error
		if j, err = journal.Open(o); err != nil {
			t.Fatal(err)
		}
	}
	all := func(uint64) bool { return true }
	check(all)
	reopen()
	check(all)
	closed := j.Closed()
	want := []journal.Run{{Group: 1, First: 3, Last: 4}}
	if closed[1].Bytes < 40<<10 || !slices.Equal(closed[1].Runs, want) {
		t.Errorf("the second segment is %+v", closed[1])
	}
	// The segment with entries 9 and 10 stays.
	if err := j.Drop(closed[1].Number, closed[4].Number, closed[3].Number); !errors.Is(err, journal.ErrNeeded) {
		t.Errorf("dropping what the log needs: %v", err)
	}
	left := func(i uint64) bool { return i != 3 && i != 4 && i != 7 && i != 8 }
	check(left)
	reopen()
	check(left)
	if err := j.Drop(closed[1].Number); err != nil {
		t.Errorf("dropping what is gone: %v", err)
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
}
