package prove

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

// traffic sends to mailboxes and receives from them, and records the answers. Bodies are numbered, so that each can be
// recognised, whatever the outcome of its send was.
type traffic struct {
	t      *testing.T
	client *client.Client
	boxes  []string
	over   chan struct{}
	work   sync.WaitGroup

	mu       sync.Mutex
	next     uint64
	sent     map[uint64]uint64 // bodies whose send was acknowledged, and their numbers in the mailbox
	received map[uint64]uint64 // bodies that came, and their numbers in the mailbox
	acked    map[uint64]bool   // bodies whose acknowledgement was confirmed
	unknown  int               // sends with an unknown outcome
	took     []latency         // of acknowledged sends
	wrong    []string
}

// latency is how long a send took, and when it began.
type latency struct {
	at   time.Time
	took time.Duration
}

// p99 returns the 99th percentile of the sends that began between from and to.
func (tr *traffic) p99(from, to time.Time) time.Duration {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return p99(tr.took, from, to)
}

func p99(took []latency, from, to time.Time) time.Duration {
	var all []time.Duration
	for _, l := range took {
		if !l.at.Before(from) && l.at.Before(to) {
			all = append(all, l.took)
		}
	}
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[len(all)*99/100].Round(100 * time.Microsecond)
}

const (
	bodyLeast, bodyMost = 100, 30_000
	laterShare          = 5 // one message in this many is delayed until its segment is old
)

func newTraffic(t *testing.T, c *client.Client, boxes ...string) *traffic {
	tr := &traffic{
		t: t, client: c, boxes: boxes, over: make(chan struct{}),
		sent: map[uint64]uint64{}, received: map[uint64]uint64{}, acked: map[uint64]bool{},
	}
	for i, box := range boxes {
		_, err := c.CreateMailbox(t.Context(), box)
		must(t, err)
		tr.work.Go(func() { tr.send(box, rand.New(rand.NewPCG(uint64(i), 1))) })
		tr.work.Go(func() { tr.receive(box, rand.New(rand.NewPCG(uint64(i), 2))) })
	}
	return tr
}

func (tr *traffic) running() bool {
	select {
	case <-tr.over:
		return false
	default:
		return true
	}
}

// patience is how long a message may take that is sent while the power is cut.
const patience = time.Minute

// backlogMost is how many messages may wait for their acknowledgement. On a busy machine receivers fall behind, above
// all with the postponed messages, which take turns with the new ones. Without a limit, every check of all bodies would
// take longer than the one before, until the disks are full.
const backlogMost = 4000

// keepUp waits until receivers have caught up.
func (tr *traffic) keepUp() {
	for tr.running() {
		tr.mu.Lock()
		backlog := len(tr.sent) - len(tr.acked)
		tr.mu.Unlock()
		if backlog < backlogMost {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (tr *traffic) send(box string, rng *rand.Rand) {
	s := tr.client.Sender(box)
	inFlight := make(chan struct{}, 32)
	for tr.keepUp(); tr.running(); tr.keepUp() {
		body := make([]byte, bodyLeast+rng.IntN(bodyMost))
		tr.mu.Lock()
		tr.next++
		n := tr.next
		tr.mu.Unlock()
		binary.BigEndian.PutUint64(body, n)
		for i := 8; i < len(body); i++ {
			body[i] = byte(n) + byte(i)
		}
		inFlight <- struct{}{}
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		begin := time.Now()
		p := s.Send(ctx, body)
		tr.work.Go(func() {
			defer func() { cancel(); <-inFlight }()
			result, err := p.Wait(ctx)
			tr.mu.Lock()
			defer tr.mu.Unlock()
			var e *client.Error
			switch {
			case err == nil:
				tr.sent[n] = result.Seq
				tr.took = append(tr.took, latency{begin, time.Since(begin)})
			case errors.As(err, &e) && e.Outcome == client.Definite:
				tr.wrong = append(tr.wrong, fmt.Sprintf("send refused: %v", err))
			default:
				tr.unknown++
			}
		})
		time.Sleep(time.Duration(rng.IntN(4)) * time.Millisecond)
	}
}

func (tr *traffic) receive(box string, rng *rand.Rand) {
	quiet := time.Now()
	for {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		messages, err := tr.client.Receive(ctx, box, client.Max(32), client.Wait(200*time.Millisecond))
		if err != nil {
			tr.note("receiving from %s: %v", box, err)
		}
		var taken sync.WaitGroup
		for _, m := range messages {
			quiet = time.Now()
			later := tr.running() && rng.IntN(laterShare) == 0
			taken.Go(func() { tr.take(ctx, m, later) })
		}
		taken.Wait()
		cancel()
		// Delayed messages come back within putOff. After that nothing is left.
		if !tr.running() && (time.Since(quiet) > 2*putOff || time.Since(quiet) > putOff && tr.settled()) {
			return
		}
	}
}

// putOff is how long messages are delayed.
const putOff = 3 * time.Second

func (tr *traffic) take(ctx context.Context, m *client.Message, later bool) {
	n := binary.BigEndian.Uint64(m.Body)
	for i := 8; i < len(m.Body); i++ {
		if m.Body[i] != byte(n)+byte(i) {
			tr.note("body %d is not as it was sent", n)
			break
		}
	}
	tr.mu.Lock()
	if seq, again := tr.received[n]; again && seq != m.Seq {
		tr.wrong = append(tr.wrong, fmt.Sprintf("body %d is stored as %d and as %d", n, seq, m.Seq))
	}
	if tr.acked[n] {
		tr.wrong = append(tr.wrong, fmt.Sprintf("body %d came again after its acknowledgement", n))
	}
	tr.received[n] = m.Seq
	tr.mu.Unlock()
	if later {
		m.Nack(ctx, client.Delay(putOff)) // if it fails, the lease ends by itself
		return
	}
	if m.Ack(ctx) == nil {
		tr.mu.Lock()
		tr.acked[n] = true
		tr.mu.Unlock()
	}
}

func (tr *traffic) note(format string, args ...any) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.wrong = append(tr.wrong, fmt.Sprintf(format, args...))
}

func (tr *traffic) settled() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for n := range tr.sent {
		if !tr.acked[n] {
			return false
		}
	}
	return true
}

// arrive returns when every message has been received whose send is acknowledged by now. The receivers in audit stop
// after a silence, so they must not start to wait for one too early. A message that does not come within twice patience
// is lost.
func (tr *traffic) arrive() {
	tr.mu.Lock()
	missing := maps.Clone(tr.sent)
	tr.mu.Unlock()
	for until := time.Now().Add(2 * patience); len(missing) > 0 && time.Now().Before(until); {
		time.Sleep(10 * time.Millisecond)
		tr.mu.Lock()
		maps.DeleteFunc(missing, func(body, _ uint64) bool { _, came := tr.received[body]; return came })
		tr.mu.Unlock()
	}
}

// audit ends the sending, receives everything that is left, and reports what is wrong.
func (tr *traffic) audit() (sent, lost int) {
	tr.arrive()
	close(tr.over)
	tr.work.Wait()
	for n, seq := range tr.sent {
		if got, ok := tr.received[n]; !ok {
			lost++
			tr.t.Errorf("lost: body %d, acknowledged as %d", n, seq)
		} else if got != seq {
			tr.t.Errorf("body %d was acknowledged as %d and came as %d", n, seq, got)
		}
	}
	for _, line := range tr.wrong {
		tr.t.Error(line)
	}
	shown("sends acknowledged", len(tr.sent))
	shown("lost", lost)
	shown("duplicated, resurrected or otherwise wrong", len(tr.wrong))
	return len(tr.sent), lost
}
