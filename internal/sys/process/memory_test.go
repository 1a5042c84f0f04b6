package process

import (
	"context"
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// goal returns how large the heap gets before Go collects again.
func goal() uint64 {
	runtime.GC()
	s := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

func fixed(bytes int64) func() int64 { return func() int64 { return bytes } }

func TestLimitMemoryFollowsChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limit atomic.Int64
		go LimitMemory(t.Context(), limit.Load)
		for _, want := range []int64{2 << 30, 3 << 30, 1 << 30} {
			limit.Store(want)
			time.Sleep(2 * time.Second)
			if got := debug.SetMemoryLimit(-1); got != want {
				t.Errorf("the limit is %d, want %d", got, want)
			}
		}
	})
}

func TestLimitMemory(t *testing.T) {
	const inUse = 64 << 20
	for _, test := range []struct {
		what        string
		limit       int64
		least, most uint64 // bounds of the goal
	}{
		{"far away", 1 << 30, 2 * inUse, 3 * inUse},
		{"in the way of garbage", inUse / 2 * 3, inUse / 4 * 5, inUse / 4 * 7},
		{"less than what is in use", inUse / 2, inUse / 4 * 5, inUse / 4 * 7},
	} {
		t.Run(test.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				go LimitMemory(ctx, fixed(test.limit))
				held := make([]byte, inUse)
				runtime.GC()
				time.Sleep(2 * time.Second)
				if got := goal(); got < test.least || got > test.most {
					t.Errorf("Go collects at %d MiB, and should between %d and %d",
						got>>20, test.least>>20, test.most>>20)
				}
				runtime.KeepAlive(held)
				cancel()
				synctest.Wait()
				if got := debug.SetMemoryLimit(-1); got != math.MaxInt64 {
					t.Errorf("%d is left as the limit", got)
				}
			})
		})
	}
}

func TestLimitMemoryLeavesAnothersLimit(t *testing.T) {
	const another = 1 << 40
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(another))
	LimitMemory(t.Context(), fixed(1<<30))
	if got := debug.SetMemoryLimit(-1); got != another {
		t.Errorf("the limit became %d", got)
	}
}

func TestLimitMemoryLeavesOff(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "off")
	synctest.Test(t, func(t *testing.T) {
		go LimitMemory(t.Context(), fixed(1<<30))
		synctest.Wait()
		if got := debug.SetMemoryLimit(-1); got != math.MaxInt64 {
			t.Errorf("the limit became %d", got)
		}
	})
}

// A node with thousands of connections has about as much memory in stacks as on its heap. Go counts both against the
// limit, and would collect without a pause if the stacks took the space that is meant for garbage.
func TestLimitMemoryLeavesRoomBesideStacks(t *testing.T) {
	const inUse, goroutines = 64 << 20, 1024
	synctest.Test(t, func(t *testing.T) {
		for range goroutines {
			go func() {
				var frame [inUse / goroutines / 2]byte // Stacks grow to the next power of two.
				<-t.Context().Done()
				runtime.KeepAlive(&frame)
			}()
		}
		held := make([]byte, inUse)
		synctest.Wait()
		runtime.GC()
		go LimitMemory(t.Context(), fixed(inUse))
		synctest.Wait()
		if got := goal(); got < inUse/4*5 || got > inUse/4*7 {
			t.Errorf("with %d MiB in use, Go collects at %d MiB", inUse>>20, got>>20)
		}
		runtime.KeepAlive(held)
	})
}

// Handshakes leave a few lasting objects among many dead ones. Go counts the gaps against the limit.
func TestLimitMemoryLeavesRoomBesideGaps(t *testing.T) {
	const inUse, objectBytes = 64 << 20, 1024
	synctest.Test(t, func(t *testing.T) {
		held := make([]*[objectBytes]byte, 2*inUse/objectBytes)
		for i := range held {
			held[i] = new([objectBytes]byte)
		}
		for i := 0; i < len(held); i += 2 {
			held[i] = nil
		}
		debug.FreeOSMemory()
		go LimitMemory(t.Context(), fixed(inUse))
		synctest.Wait()
		if got := goal(); got < inUse/4*5 || got > inUse/4*7 {
			t.Errorf("with %d MiB in use, Go collects at %d MiB", inUse>>20, got>>20)
		}
		runtime.KeepAlive(held)
	})
}
