package process

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// LimitMemory sets Go's soft memory limit, which covers heap and stacks, until ctx is done. Go then collects garbage
// early if it would otherwise reach the limit. A limit set with GOMEMLIMIT takes precedence. LimitMemory calls
// bytes every second for the current limit.
//
// If live memory alone approaches the limit, LimitMemory raises it to leave space for garbage. Otherwise Go would spend
// most of its time collecting.
func LimitMemory(ctx context.Context, bytes func() int64) {
	if os.Getenv("GOMEMLIMIT") == "off" || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return
	}
	defer debug.SetMemoryLimit(math.MaxInt64)
	second := time.NewTicker(time.Second)
	defer second.Stop()
	for limit := int64(0); ; {
		if now := max(bytes(), leastLimit()); now != limit {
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

// leastLimit returns the heap in use after the last collection, half as much again for garbage, and everything else
// that Go counts against the limit: stacks, its own metadata and the gaps between objects.
func leastLimit() int64 {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	live, other := samples[0].Value.Uint64(), samples[1].Value.Uint64()
	for _, heap := range samples[2:] {
		other -= heap.Value.Uint64()
	}
	return int64(live/2*3 + other)
}
