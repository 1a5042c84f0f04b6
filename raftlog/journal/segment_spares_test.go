package journal_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// Zeros are written over a spare if flushes are short. If they are long, that would double what the disk has to write.
func TestSparesAreFilledForShortFlushes(t *testing.T) {
	for _, test := range []struct {
		name         string
		appends, len int
		filled       bool
	}{
		{"none", 0, 0, false},
		{"short flushes, less than a quarter of the segment", 30, 4 << 10, false},
		{"short flushes", 100, 4 << 10, true},
		{"long flushes", 2, 300 << 10, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				files := crashfs.New()
				o := options(t, files)
				o.SegmentBytes, o.SpareSegments = 1<<20, 2
				j := openNew(t, o)
				defer j.Close()
				synctest.Wait()
				var writes atomic.Int64
				files.Hook(func(op crashfs.Op, name string) crashfs.Fault {
					if op == crashfs.OpWrite && strings.HasSuffix(name, ".spare") {
						writes.Add(1)
					}
					return crashfs.Fault{}
				})
				for i := range test.appends {
					appendOne(t, j, uint64(i+1), make([]byte, test.len))
				}
				time.Sleep(time.Minute)
				if rolls := j.Stats().Rolls; rolls != 0 {
					t.Fatalf("%d segments ended: the test is about one", rolls)
				}
				if filled := writes.Load() > 0; filled != test.filled {
					t.Errorf("%d writes to a spare, want some: %v", writes.Load(), test.filled)
				}
			})
		})
	}
}

// A long journal keeps more spares than a short one. They go when it becomes short, even if it does not rest, and
// while the disk is nearly full.
func TestSparesShrinkWithTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options(t, crashfs.New())
		o.SegmentBytes = 256 << 10 // Smaller segments are trimmed when they are closed, and never become spares.
		j := openNew(t, o)
		defer j.Close()
		for index := uint64(1); len(j.Closed()) < 48; index++ {
			appendOne(t, j, index, make([]byte, 10<<10))
		}
		for _, tt := range []struct {
			left, extra int
			isLow       bool
		}{{40, 5, false}, {32, 0, true}, {24, 3, false}, {1, 0, false}} {
			if j.SetAmpleSpace(); tt.isLow {
				j.SetLowSpace(1 << 30)
			}
			closed := j.Closed()
			gone := closed[:len(closed)-tt.left]
			if err := j.Group(1).SetBase(closed[len(gone)].Runs[0].First, 1); err != nil {
				t.Fatal(err)
			}
			var numbers []uint64
			for _, s := range gone {
				numbers = append(numbers, s.Number)
			}
			if err := j.Drop(numbers...); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			if n := j.Stats().SpareSegments; n != o.SpareSegments+tt.extra {
				t.Errorf("%d closed segments have %d spares", len(j.Closed()), n)
			}
		}
	})
}

// A flush may have to wait for a write of zeros. So these writes are short, and as far apart as the load allows.
func TestFillingASpareFollowsTheLoad(t *testing.T) {
	for _, test := range []struct{ between, least, most time.Duration }{
		{0, time.Millisecond, 100 * time.Millisecond},
		{2 * time.Millisecond, 400 * time.Millisecond, 600 * time.Millisecond},
		{time.Second, time.Second, 2 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			files := crashfs.New()
			o := options(t, files)
			o.SegmentBytes, o.SpareSegments = 4<<20, 2
			j := openNew(t, o)
			defer j.Close()
			synctest.Wait()
			var first, last atomic.Pointer[time.Time]
			files.Hook(func(op crashfs.Op, name string) crashfs.Fault {
				if op == crashfs.OpWrite && strings.HasSuffix(name, ".spare") {
					last.Store(new(time.Now()))
					first.CompareAndSwap(nil, last.Load())
				}
				return crashfs.Fault{}
			})
			for i := range 260 {
				appendOne(t, j, uint64(i+1), make([]byte, 4<<10))
				time.Sleep(test.between)
			}
			time.Sleep(time.Minute)
			if took := last.Load().Sub(*first.Load()); took < test.least || took > test.most {
				t.Errorf("with %v between flushes the fill took %v, want %v to %v", test.between, took, test.least,
					test.most)
			}
		})
	}
}

// A slow fill holds a spare back. If a burst takes another one meanwhile, that one is replaced before the fill ends.
func TestSparesAreReplacedDuringAFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := crashfs.New()
		o := options(t, files)
		o.SegmentBytes, o.SpareSegments = 16<<20, 4
		j := openNew(t, o)
		defer j.Close()
		index := uint64(1)
		for ; index < 80; index++ {
			appendOne(t, j, index, make([]byte, 64<<10))
			time.Sleep(100 * time.Millisecond)
		}
		if ready := j.Stats().SpareSegments; ready != 3 {
			t.Fatalf("%d spares are ready, so none is being filled", ready)
		}
		for ; j.Stats().Rolls == 0; index++ {
			appendOne(t, j, index, make([]byte, 1<<20))
		}
		time.Sleep(60 * time.Millisecond)
		if ready := j.Stats().SpareSegments; ready < 3 {
			t.Errorf("%d spares are ready", ready)
		}
	})
}
