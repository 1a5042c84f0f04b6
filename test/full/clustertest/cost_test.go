package clustertest

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// What a message may cost, in figures that do not depend on how busy a machine is. Whoever raises one of them makes
// every message dearer, and has to say why in the commit.
const (
	// wireBytesMost is how many bytes a frame has for each message beyond its body.
	wireBytesMost = 18
	// diskBytesMost is how many bytes a node writes to its journal and stores for each byte of a sealed body.
	// ackBytesMost is how many it writes for the ack of a message.
	diskBytesMost, ackBytesMost = 1.15, 40
)

const (
	costItems     = 64 // in a batch
	costBodyBytes = 1 << 10
)

// costBatches returns how many batches are measured. Even the smaller number fills a segment of the journal.
func costBatches(t *testing.T) int {
	if testkit.Long(t) {
		return 1000
	}
	return 500
}

// spent is the cost of each message: memory allocations of all nodes, and bytes that one node wrote.
type spent struct{ allocs, writtenBytes float64 }

func spend(c *Cluster, t *testing.T, f func()) spent {
	t.Helper()
	node := c.Node(c.Names[0])
	node.FlushStores(t)
	written := node.WrittenBytes()
	idle := allocations(func() { time.Sleep(time.Second) })
	began := time.Now()
	allocs := allocations(f)
	allocs -= idle * time.Since(began).Seconds() // heartbeats and the like: a busy machine has more for each message
	node.FlushStores(t)
	messages := float64(costItems * costBatches(t))
	return spent{allocs / messages, float64(node.WrittenBytes()-written) / messages}
}

// allocations returns how many pieces of memory the process allocates while f runs.
func allocations(f func()) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return float64(after.Mallocs - before.Mallocs)
}

func atMost(t *testing.T, what string, got, most float64) {
	t.Helper()
	if t.Logf("%.2f %s", got, what); got > most {
		t.Errorf("%.2f %s are more than %.2f", got, what, most)
	}
}

// TestWhatAMessageCosts sends batches of 64 messages of 1 KiB, then receives and acknowledges them. That covers frames,
// rights, entries, the journal, applying and answers, and the work of followers. Batches are received one by one, so
// each pays for two entries of its own, which is nearly all that it costs. If more were on their way, several would
// share an entry.
func TestWhatAMessageCosts(t *testing.T) {
	testkit.NotUnderRace(t)
	for _, most := range []struct {
		nodes              int
		sending, receiving float64 // allocations of all nodes for a message
	}{{1, 1, 4}, {3, 2, 12}} {
		test := func(t *testing.T) {
			c := StartClusterIn(t, t.TempDir(), most.nodes, 1, func(o *broker.Options) {
				o.JournalSegmentBytes = 0
				o.RaftTimeout = 5 * time.Second // an election would be counted as the cost of a message
			})
			box := c.Owned(t, "cost", "cost.box")
			conn := c.Leading(t, "cost", "cost.box")
			var sending, receiving spent
			for range 3 {
				sending = costOfSends(conn, t, c, box)
				receiving = spend(c, t, func() {
					for range costBatches(t) {
						some := Pull(box)
						some.MaxMessages = costItems
						d := Expect[*wire.Deliver](t, conn.Call(some))
						if len(d.Items) != costItems {
							t.Fatalf("%d messages came", len(d.Items))
						}
						conn.Call(Ack(d, Seqs(d)...))
					}
				})
				if sending.writtenBytes <= diskBytesMost*costBodyBytes && receiving.writtenBytes <= ackBytesMost {
					break
				}
				// On a machine that is busy with other things, rows are written in more and smaller pieces.
			}
			atMost(t, "pieces of memory for a message sent", sending.allocs, most.sending)
			atMost(t, "pieces of memory for a message received", receiving.allocs, most.receiving)
			atMost(t, "bytes written for a byte of a body", sending.writtenBytes/costBodyBytes, diskBytesMost)
			atMost(t, "bytes written for an ack", receiving.writtenBytes, ackBytesMost)
		}
		t.Run(fmt.Sprint(most.nodes, " nodes"), func(t *testing.T) { SimulateAlone(t, test) })
	}
}

func costOfSends(conn *Conn, t *testing.T, c *Cluster, box wire.MailboxRef) spent {
	warm := costBatches(t) / 5
	s := NewSender(box)
	s.Put(conn, 1)
	bodies := make([][]byte, costItems)
	for i := range bodies {
		bodies[i] = Sealed(costBodyBytes)
	}
	frames := make([][]byte, warm+costBatches(t))
	for i := range frames {
		m := s.Batch(bodies...)
		m.Sessions[0].Init = nil // the node has the header already
		conn.Last++
		frames[i] = wire.AppendFrame(nil, conn.Last, m)
	}
	atMost(t, "bytes of a frame for a message beside its body", float64(len(frames[0]))/costItems-costBodyBytes,
		wireBytesMost)
	// New batches are sent while others wait for their answers, as clients do it.
	const underWay = 8
	run := func(frames [][]byte) {
		answered := 0
		for i := range frames {
			conn.Write(frames[i])
			if i >= underWay {
				conn.SkipAnswer()
				answered++
			}
		}
		for ; answered < len(frames); answered++ {
			conn.SkipAnswer()
		}
	}
	run(frames[:warm])
	return spend(c, t, func() { run(frames[warm:]) })
}
