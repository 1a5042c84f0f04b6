package prove

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

// account records what clients see of every message, in each incarnation of a cluster. Bodies are numbered.
type account struct {
	t *testing.T

	mu    sync.Mutex
	next  uint64
	books []*book         // one for each incarnation
	done  map[uint64]bool // bodies that were acknowledged before a backup that was restored
	wrong int
}

// book has the messages of one incarnation, by body.
type book struct {
	base    uint64 // its sequence numbers are above this
	entries map[uint64]*entry
}

type entry struct {
	seq           uint64    // less the base
	stored        time.Time // when a client first knew that it was
	came          bool
	acking, acked time.Time // when the first ack began, and when one was confirmed
}

func newAccount(t *testing.T) *account {
	return &account{t: t, books: []*book{{entries: map[uint64]*entry{}}}, done: map[uint64]bool{}}
}

func numberedBody(n uint64) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, n), 1+int(n*7919%1000))
}

// failLocked reports the first few things that are wrong, and counts all.
func (a *account) failLocked(format string, args ...any) {
	if a.wrong++; a.wrong <= 20 {
		a.t.Errorf(format, args...)
	}
}

// note changes the entry of a body that the cluster has under a sequence number.
func (a *account) note(body, seq uint64, change func(*entry)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	i := len(a.books) - 1
	for seq < a.books[i].base {
		i--
	}
	b := a.books[i]
	e := b.entries[body]
	if e == nil {
		e = &entry{seq: seq - b.base, stored: time.Now()}
		b.entries[body] = e
	}
	if e.seq != seq-b.base {
		a.failLocked("body %d is stored as %d and as %d", body, e.seq, seq-b.base)
	}
	change(e)
}

// send sends messages and waits for their answers. None may fail, whatever happens to the cluster meanwhile.
func (a *account) send(s *client.Sender, messages int) {
	ctx, cancel := context.WithTimeout(a.t.Context(), 8*patience)
	defer cancel()
	pending := map[uint64]*client.Pending{}
	for range messages {
		a.mu.Lock()
		a.next++
		body := a.next
		a.mu.Unlock()
		pending[body] = s.Send(ctx, numberedBody(body))
	}
	for body, p := range pending {
		if sent, err := p.Wait(ctx); err == nil {
			a.note(body, sent.Seq, func(*entry) {})
		} else if a.t.Context().Err() == nil {
			a.t.Errorf("sending body %d: %v", body, err)
			return
		}
	}
}

// handle is a [client.Handler]. It puts some messages off, so that a backup finds delayed ones and gaps between them.
func (a *account) handle(ctx context.Context, m *client.Message) error {
	body, later := binary.BigEndian.Uint64(m.Body), rand.N(laterShare) == 0
	a.note(body, m.Seq, func(e *entry) {
		if !bytes.Equal(m.Body, numberedBody(body)) {
			a.failLocked("body %d is not as it was sent", body)
		}
		if a.done[body] {
			a.failLocked("body %d was acknowledged before a backup, and comes again as %d", body, m.Seq)
		}
		if e.came = true; !later && e.acking.IsZero() {
			e.acking = time.Now()
		}
	})
	if later {
		m.Nack(ctx, client.Delay(putOff)) // if it fails, the lease ends by itself
	} else if m.Ack(ctx) == nil {
		a.note(body, m.Seq, func(e *entry) { e.acked = time.Now() })
	}
	return nil
}

// restored begins the book of an incarnation with the messages that its backup must have: those that were stored before
// it began, and that nobody had tried to acknowledge when it ended. It returns how many they are.
func (a *account) restored(base uint64, began, ended time.Time) (owed int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	next := &book{base, map[uint64]*entry{}}
	for body, e := range a.books[len(a.books)-1].entries {
		switch {
		case !e.acked.IsZero() && e.acked.Before(began):
			a.done[body] = true
		case e.stored.Before(began) && (e.acking.IsZero() || e.acking.After(ended)):
			next.entries[body] = &entry{seq: e.seq, stored: e.stored}
		}
	}
	a.books = append(a.books, next)
	return len(next.entries)
}

// arrive waits for all messages that the present incarnation is known to have by now. It returns those that never come.
func (a *account) arrive() (lost []uint64) {
	for now := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		lost = lost[:0]
		a.mu.Lock()
		for body, e := range a.books[len(a.books)-1].entries {
			if !e.came && e.stored.Before(now) {
				lost = append(lost, body)
			}
		}
		a.mu.Unlock()
		if len(lost) == 0 || time.Since(now) > 2*patience {
			return lost
		}
	}
}
