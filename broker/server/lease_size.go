package server

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
)

// A receiver gets one lease in the time of a commit, so the size of a lease limits its throughput. But a large lease
// keeps messages from other receivers, and may expire before a slow one has read it.
const (
	// leaseMessages is the most messages that one lease command takes.
	leaseMessages = 256
	// leaseBytes is how much any receiver may lease at a time, and how much of a lease goes into one frame.
	leaseBytes = 512 << 10
	// fastLeaseBytes is how much a fast receiver may lease at a time. A sender's default buffer holds as much.
	fastLeaseBytes = 4 << 20
	// readPeriod is the time in which a receiver is expected to read a lease of more than leaseBytes.
	readPeriod = 250 * time.Millisecond
)

// limitLease returns how many bytes a receiver may lease. readable is how much it reads in a readPeriod. If the
// mailbox has several receivers, each is also limited to an even share of the bytes that are ready.
func limitLease(readable, readyBytes int64, receivers int) int64 {
	if receivers > 1 {
		readable = min(readable, readyBytes/int64(receivers))
	}
	return min(max(readable, leaseBytes), fastLeaseBytes)
}

// evenShare divides messages among receivers, and rounds up.
func evenShare(messages, receivers uint64) uint64 { return (max(messages, 1)-1)/receivers + 1 }

// isPrefetching reports whether a receiver asks for more messages than it has handlers. Its jobs are then fast or of
// unknown length, and large leases save more than even shares would.
func isPrefetching(credit uint32, handlers uint16) bool { return credit > uint32(handlers) }

// estimateReadyBytes estimates the size of the messages that a lease has left, from the size of those that it took.
func estimateReadyBytes(o *machine.Outcome) int64 {
	return totalBodyBytes(o.Deliveries) / int64(max(len(o.Deliveries), 1)) * int64(o.Ready)
}

// readMeter measures how fast a client reads from its connection.
type readMeter struct {
	written atomic.Int64 // bytes since sampledAt
	rounds  atomic.Int64 // of the connection's receivers that are under way

	mu        sync.Mutex
	sampledAt time.Time
	recent    float64 // bytes, which decay exponentially with readPeriod
}

// estimateShare returns how many bytes the client reads in a readPeriod for each round that is under way. It errs
// on the low side, because it counts all bytes as written right after its previous call.
func (m *readMeter) estimateShare() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.recent += float64(m.written.Swap(0))
	m.recent *= math.Exp(-float64(now.Sub(m.sampledAt)) / float64(readPeriod))
	m.sampledAt = now
	return int64(m.recent) / max(m.rounds.Load(), 1)
}
