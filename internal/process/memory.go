package process

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// LimitMemory keeps this process's memory, as Go counts it, below a number of bytes until ctx ends. That includes heap
// and stacks. When garbage would reach the limit before the heap has doubled, Go collects earlier. A limit set with
// GOMEMLIMIT stays.
//
// The memory in use may exceed the limit even without garbage. Then the limit rises to leave room for garbage, because
// otherwise Go would do little but collect.
func LimitMemory(ctx context.Context, bytes int64) {
	if os.Getenv("GOMEMLIMIT") == "off" || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return
	}
	defer debug.SetMemoryLimit(math.MaxInt64)
	second := time.NewTicker(time.Second)
	defer second.Stop()
	for limit := int64(0); ; {
		if now := max(bytes, leastLimit()); now != limit {
			limit = now
			debug.SetMemoryLimit(limit)
		}
		select {
		case <-ctx.Done():
			return
		case <-second.C:
		}
	}
}

// leastLimit returns the memory in use after the last collection, and half as much again for garbage.
func leastLimit() int64 {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	return int64(live[0].Value.Uint64()) / 2 * 3
}
