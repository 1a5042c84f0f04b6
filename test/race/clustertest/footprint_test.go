package clustertest

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// TestMailboxFootprint checks that an idle mailbox is nothing but rows. It takes no goroutine and little memory, on the
// node that leads its group and on the others. Three nodes share this process, so the memory of the process is divided
// by three.
//
//	go test ./test/race/clustertest -run MailboxFootprint -v -long
func TestMailboxFootprint(t *testing.T) { SimulateAlone(t, testMailboxFootprint) }

func testMailboxFootprint(t *testing.T) {
	counts := []int{3_000}
	if testkit.Long(t) {
		counts = []int{10_000, 100_000}
	}
	for _, count := range counts {
		c := StartClusterIn(t, t.TempDir(), 3, 4, nil) // A simulated disk would count as heap.
		c.Grant(t, "maker", wire.ActionManage, "many.>")
		conns := map[uint16]*Conn{}
		for i := 0; len(conns) < 4; i++ {
			name := fmt.Sprint("many.", i)
			if g := c.GroupOf(name); conns[g] == nil {
				conns[g] = c.Leading(t, "maker", name)
			}
		}
		before := measure()
		batches := map[uint16][]wire.MailboxNew{}
		for i := range count {
			name := fmt.Sprint("many.", i)
			g := c.GroupOf(name)
			batches[g] = append(batches[g], wire.MailboxNew{Name: name, ID: Random16()})
		}
		for g, items := range batches {
			for part := range slices.Chunk(items, wire.CreateItems) {
				reply := Expect[*wire.MailboxCreateReply](t, conns[g].Call(&wire.MailboxCreate{Items: part}))
				for i, item := range reply.Items {
					if item.Code != wire.CodeOK {
						t.Fatalf("%s: %v", part[i].Name, item.Code)
					}
				}
			}
		}
		clear(batches)
		after := measure()
		heap := (after.heap - before.heap) / 3 / int64(count)
		t.Logf("%d mailboxes; each takes on a node: heap %d bytes, resident %d bytes", count,
			heap, (after.resident-before.resident)/3/int64(count))
		if heap > 4<<10 {
			t.Errorf("an idle mailbox takes %d bytes of heap", heap)
		}
		if n := after.goroutines - before.goroutines; n > 50 {
			t.Errorf("%d mailboxes have brought %d goroutines", count, n)
		}
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	}
}

type footprint struct {
	heap, resident int64
	goroutines     int
}

func measure() (f footprint) {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	f.heap, f.goroutines = int64(m.HeapInuse), runtime.NumGoroutine()
	if b, err := os.ReadFile("/proc/self/statm"); err == nil {
		var size, pages int64
		fmt.Sscan(strings.TrimSpace(string(b)), &size, &pages)
		f.resident = pages * int64(os.Getpagesize())
	}
	return f
}
