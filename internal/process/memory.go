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
// early if it would otherwise reach the limit. A limit set with GOMEMLIMIT takes precedence.
//
// If live memory alone approaches the limit, LimitMemory raises it to leave space for garbage. Otherwise Go would spend
// most of its time collecting.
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

// leastLimit returns the heap in use after the last collection, half as much again for garbage, and the stacks.
func leastLimit() int64 {
	used := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(used)
	return int64(used[0].Value.Uint64()/2*3 + used[1].Value.Uint64())
}
