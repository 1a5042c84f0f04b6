package bench

import (
	"runtime"
	"testing"
)

var garbage []byte

// collectionsUnderGarbage returns how many collections 128 MiB of garbage cause.
func collectionsUnderGarbage() uint32 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 128 {
		garbage = make([]byte, 1<<20)
	}
	runtime.ReadMemStats(&after)
	return after.NumGC - before.NumGC
}

func TestPostponedCollections(t *testing.T) {
	resume := postponeCollections()
	postponed := collectionsUnderGarbage()
	resume()
	if postponed != 0 {
		t.Errorf("%d collections ran while they were postponed", postponed)
	}
	runtime.GC()
	if collectionsUnderGarbage() == 0 {
		t.Error("no collection ran after they were resumed")
	}
}
