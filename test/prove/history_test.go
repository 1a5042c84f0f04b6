//go:build unix

package prove

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/sealmq/sealmq/client"
)

var operations = flag.Int("operations", 6000, "operations on mailboxes whose histories are checked")

// operation is a request to a mailbox and its result.
type operation struct {
	kind    kind
	body    uint64 // of the message; each has its own
	number  uint64 // of the message in its mailbox; of the last one, if the mailbox is empty
	lease   uint32 // under which the message was delivered
	unknown bool   // nobody knows whether it happened
	called  int64
	ended   int64 // math.MaxInt64 if the outcome is unknown
}

type kind string

const (
	send    kind = "send"
	deliver kind = "deliver"
	ack     kind = "ack"
	nack    kind = "nack"
	empty   kind = "empty" // nothing is left that could be delivered
)

// numbering models how a mailbox numbers its messages: in the order in which they were sent, without a gap. The state
// is the last number.
var numbering = porcupine.Model{
	Init: func() any { return uint64(0) },
	Step: func(state, input, _ any) (bool, any) {
		last, o := state.(uint64), input.(operation)
		if o.kind == empty {
			return o.number == last, last
		}
		return o.number == last+1, o.number
	},
}

// message is the state of one message.
type message struct {
	body  uint64 // 0 before it is sent
	lease uint32 // the last one, 0 if the message was given back
	acked bool
}

// life models what may happen to one message. A lease may end at any time, but only the last one lets a receiver settle
// the message. A request with an unknown outcome may have come too late to change anything.
var life = porcupine.Model{
	Init: func() any { return message{} },
	Step: func(state, input, _ any) (bool, any) {
		m, o := state.(message), input.(operation)
		holds := m.lease != 0 && m.lease == o.lease
		switch o.kind {
		case send:
			return m.body == 0, message{body: o.body}
		case deliver:
			return m.body == o.body && !m.acked, message{body: m.body, lease: o.lease}
		case ack:
			if holds {
				m.acked = true
			}
			return holds || o.unknown, m
		case nack:
			if holds && !m.acked {
				return true, message{body: m.body}
			}
			return o.unknown, m
		}
		return m.acked, m // o.kind is empty
	},
}

// decidedWithin is much longer than it takes to check any history that these tests make.
const decidedWithin = time.Minute

// anomalies returns what a mailbox did that no mailbox may do. history is everything that was asked of it. The
// numbering and the life of each message are checked one by one: with one model for both, it would take for ever to
// refuse a history with an anomaly. The two are tied by the rule that a message was sent before it was delivered.
func anomalies(history []operation) (found []string) {
	sends := map[uint64]*operation{}
	for i := range history {
		if o := &history[i]; o.kind == send {
			sends[o.body] = o
		}
	}
	for _, o := range history {
		if s := sends[o.body]; o.kind == deliver && s != nil {
			if s.unknown {
				s.unknown, s.number = false, o.number
			}
			s.ended = min(s.ended, o.ended)
		}
	}
	var numbered, end []operation
	messages := map[uint64][]operation{}
	for _, o := range history {
		switch {
		case o.kind == empty:
			numbered, end = append(numbered, o), append(end, o)
		case o.kind == send && o.unknown: // it was never delivered, so it was not stored
		case o.kind == send:
			numbered = append(numbered, o)
			fallthrough
		default:
			messages[o.number] = append(messages[o.number], o)
		}
	}
	if verdict := porcupine.CheckOperationsTimeout(numbering, timed(numbered), decidedWithin); verdict != porcupine.Ok {
		found = append(found, fmt.Sprintf("numbers: %s", verdict))
	}
	for _, number := range slices.Sorted(maps.Keys(messages)) {
		all := messages[number]
		if !slices.ContainsFunc(all, func(o operation) bool { return o.kind == deliver }) {
			found = append(found, fmt.Sprintf("message %d is lost: %+v", number, all))
			continue
		}
		verdict := porcupine.CheckOperationsTimeout(life, timed(append(all, end...)), decidedWithin)
		if verdict != porcupine.Ok {
			found = append(found, fmt.Sprintf("message %d: %s: %+v", number, verdict, all))
		}
	}
	return found
}

func timed(history []operation) (all []porcupine.Operation) {
	for _, o := range history {
		all = append(all, porcupine.Operation{Input: o, Call: o.called, Return: o.ended})
	}
	return all
}

// recorder uses mailboxes, and records what it asked of them and when.
type recorder struct {
	t      *testing.T
	pause  time.Duration // between the turns of a client
	over   atomic.Bool
	begun  time.Time
	bodies atomic.Uint64  // how many bodies were sent; each one is its own number
	late   sync.WaitGroup // acknowledgements that are sent after their lease has ended

	mu        sync.Mutex
	histories map[string][]operation // by mailbox
	total     int
	unknown   int
}

func (r *recorder) now() int64 { return int64(time.Since(r.begun)) }

func (r *recorder) done() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.total >= *operations
}

// note records an operation that ends now, unless it certainly did not happen.
func (r *recorder) note(box string, o operation, err error) {
	o.ended = r.now()
	var e *client.Error
	if errors.As(err, &e) && e.Outcome == client.Definite {
		if !e.Retryable && e.Code != client.CodeLeaseLost {
			r.t.Errorf("%s: %v", o.kind, err)
		}
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		o.unknown, o.ended = true, math.MaxInt64
		r.unknown++
	}
	r.total++
	r.histories[box] = append(r.histories[box], o)
}

const (
	together = 32          // messages that are sent at once
	leased   = time.Second // shorter than a change of leaders may take
)

// use sends to a mailbox and receives from it in turns. Most calls have time to be tried again with another leader.
// Some end before they have an answer, so that their outcome is unknown.
func (r *recorder) use(c *client.Client, box string, rng *rand.Rand) {
	s := c.Sender(box)
	for turn := 0; !r.over.Load(); turn++ {
		time.Sleep(r.pause)
		within := patience
		if rng.IntN(8) == 0 {
			within = time.Duration(rng.IntN(50)) * time.Millisecond
		}
		ctx, cancel := context.WithTimeout(context.Background(), within)
		if turn%2 == 0 {
			r.send(ctx, s, box)
		} else {
			r.receive(ctx, c, box)
		}
		cancel()
	}
}

func (r *recorder) send(ctx context.Context, s *client.Sender, box string) {
	var all sync.WaitGroup
	all.Add(together)
	for range together {
		o := operation{kind: send, body: r.bodies.Add(1), called: r.now()}
		s.Send(ctx, binary.BigEndian.AppendUint64(nil, o.body), client.Then(func(sent client.Sent, err error) {
			o.number = sent.Seq
			r.note(box, o, err)
			all.Done()
		}))
	}
	all.Wait()
}

// receive receives messages. Of those that are delivered for the first time it nacks some, and holds some for too long.
func (r *recorder) receive(ctx context.Context, c *client.Client, box string) {
	called := r.now()
	messages, err := c.Receive(ctx, box, client.Max(2*together), client.Wait(100*time.Millisecond),
		client.Lease(leased))
	if err != nil {
		r.note(box, operation{kind: deliver}, err)
		return
	}
	var all sync.WaitGroup
	for _, m := range messages {
		lease := crc32.ChecksumIEEE([]byte(m.Handle()))
		o := operation{kind: deliver, body: binary.BigEndian.Uint64(m.Body), number: m.Seq, lease: lease,
			called: called}
		r.note(box, o, nil)
		switch first := m.Attempt == 1; {
		case first && o.body%10 == 0:
			o.kind = nack
			all.Go(func() { o.called = r.now(); r.note(box, o, m.Nack(ctx)) })
		case first && o.body%100 == 1:
			o.kind = ack
			r.late.Go(func() {
				time.Sleep(2 * leased)
				o.called = r.now()
				r.note(box, o, m.Ack(r.t.Context()))
			})
		default:
			o.kind = ack
			all.Go(func() { o.called = r.now(); r.note(box, o, m.Ack(ctx)) })
		}
	}
	all.Wait()
}

// drain receives messages until none is left.
func (r *recorder) drain(c *client.Client, box string) {
	ctx, cancel := context.WithTimeout(r.t.Context(), patience)
	defer cancel()
	for {
		r.receive(ctx, c, box)
		o := operation{kind: empty, called: r.now()}
		m, err := c.ShowMailbox(ctx, box)
		must(r.t, err)
		if m.Ready+m.Leased+m.Parked == 0 {
			o.number = m.NextSeq - 1
			r.note(box, o, nil)
			return
		}
	}
}

// Clients send to mailboxes and receive from them, while nodes are killed, shut down, and stopped for a while, which is
// sometimes shorter and sometimes longer than a leader is believed. No mailbox does anything that it may not do.
func TestHistories(t *testing.T) {
	c := newCluster(t, busyJournal)
	rng := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0))
	r := &recorder{t: t}
	r.check(c, func() map[string]int {
		faults := map[string]int{"killed": 1}
		must(t, c.Kill(c.leader(1))) // so that leaders change even in the shortest run
		c.start()
		for !r.done() {
			time.Sleep(time.Duration(rng.IntN(1000)) * time.Millisecond)
			faults[c.disturb(rng)]++
		}
		return faults
	})
}

// check uses mailboxes until disturb returns what it has done, and then looks for anomalies in their histories.
func (r *recorder) check(c *cluster, disturb func() (faults map[string]int)) {
	t := r.t
	r.begun, r.histories = time.Now(), map[string][]operation{}
	boxes := []string{"prove.a", "prove.b", "prove.c", "prove.d"}
	var clients []*client.Client
	var work sync.WaitGroup
	defer func() { // A client that outlived a failed test would end the whole run with a panic.
		r.over.Store(true)
		work.Wait()
		r.late.Wait()
	}()
	for i := range 2 * len(boxes) {
		clients = append(clients, c.connect("prove"))
		box := boxes[i%len(boxes)]
		if i < len(boxes) {
			_, err := clients[i].CreateMailbox(t.Context(), box)
			must(t, err)
		}
		work.Go(func() { r.use(clients[i], box, rand.New(rand.NewPCG(uint64(i), 0))) })
	}
	before := len(c.leaders())
	faults := disturb()
	r.over.Store(true)
	work.Wait()
	changes := len(c.leaders()) - before
	for i, box := range boxes {
		r.drain(clients[i], box)
	}
	r.late.Wait()
	c.checkBodies()
	kinds := map[kind]int{}
	for _, box := range boxes {
		for _, o := range r.histories[box] {
			kinds[o.kind]++
		}
	}
	checking, wrong := time.Now(), 0
	for _, box := range boxes {
		for _, line := range anomalies(r.histories[box]) {
			wrong++
			t.Errorf("%s: %s", box, line)
		}
	}
	t.Logf("%d operations %v, %d of unknown outcome, faults %v, %d changes of leaders: %d anomalies, found out in %v",
		r.total, kinds, r.unknown, faults, changes, wrong, time.Since(checking).Round(time.Millisecond))
	shown("operations checked", r.total)
	shown("anomalies", wrong)
	for _, line := range c.logs() {
		t.Error(line)
	}
	if kinds[ack] == 0 || changes == 0 {
		t.Error("this proves little")
	}
}

// The model accepts what a correct mailbox does, however much happens at once, and finds every planted anomaly.
func TestModelHasTeeth(t *testing.T) {
	const messages = 200
	planted := map[string]func(h []operation, of func(kind) *operation) []operation{
		"nothing": func(h []operation, _ func(kind) *operation) []operation { return h },
		"a message is lost": func(h []operation, of func(kind) *operation) []operation {
			n := of(send).number
			return slices.DeleteFunc(h, func(o operation) bool {
				return o.number == n && o.kind != send &&
					o.kind != empty
			})
		},
		"a message is lost after it was given back": func(h []operation, of func(kind) *operation) []operation {
			given := *of(nack)
			return slices.DeleteFunc(h,
				func(o operation) bool { return o.number == given.number && o.called > given.called })
		},
		"a message comes under two numbers": func(h []operation, of func(kind) *operation) []operation {
			d := *of(deliver)
			d.number = messages + 1
			return append(h, d)
		},
		"a message comes after its acknowledgement": func(h []operation, of func(kind) *operation) []operation {
			d := *of(ack)
			d.kind, d.lease, d.called, d.ended = deliver, 0, d.ended+1, d.ended+2
			return append(h, d)
		},
		"a number is used again": func(h []operation, of func(kind) *operation) []operation {
			s := *of(send)
			s.body = messages + 1
			return append(h, s)
		},
		"a number is left out": func(h []operation, of func(kind) *operation) []operation {
			n := of(send).number
			return slices.DeleteFunc(h, func(o operation) bool { return o.number == n && o.kind != empty })
		},
		"a number is lower than one before": func(h []operation, of func(kind) *operation) []operation {
			s := of(send)
			s.called, s.ended = math.MaxInt64-1, math.MaxInt64
			return h
		},
		"a message comes that nobody sent": func(h []operation, of func(kind) *operation) []operation {
			of(deliver).body = messages + 1
			return h
		},
		"who has lost a lease decides": func(h []operation, of func(kind) *operation) []operation {
			a := of(ack)
			d := *a
			d.kind, d.lease, d.called, d.ended = deliver, math.MaxUint32, a.called+1, a.called+2
			a.called, a.ended = a.called+3, a.ended+3
			return append(h, d)
		},
	}
	for name, plant := range planted {
		for seed := range uint64(20) {
			rng := rand.New(rand.NewPCG(seed, 0))
			h := mailboxHistory(rng, messages)
			h = plant(h, func(k kind) *operation {
				for {
					if o := &h[rng.IntN(len(h))]; o.kind == k && !o.unknown {
						return o
					}
				}
			})
			if found := anomalies(h); (len(found) == 0) != (name == "nothing") {
				t.Errorf("%s, seed %d: %v", name, seed, found)
			}
		}
	}
}

// mailboxHistory invents the history of a correct mailbox. Each operation takes effect between its call and its end.
func mailboxHistory(rng *rand.Rand, messages int) (h []operation) {
	const longest = 1000 // between the effect of an operation and its call or its end
	lease, last := uint32(0), int64(0)
	for n := uint64(1); n <= uint64(messages); n++ {
		at := int64(10 * n)
		do := func(o operation, after int64) (ended int64) {
			o.body, o.lease = n, lease
			o.called, o.ended = max(after, at-rng.Int64N(longest)), at+rng.Int64N(longest)
			if ended = o.ended; o.unknown {
				o.ended = math.MaxInt64
			}
			h = append(h, o)
			return ended
		}
		if rng.IntN(10) == 0 {
			do(operation{kind: send, unknown: true}, 0)
		} else {
			do(operation{kind: send, number: n}, 0)
		}
		for acked := false; !acked; {
			lease++
			at += 1 + rng.Int64N(longest)
			came := do(operation{kind: deliver, number: n}, 0)
			at = came + 1 + rng.Int64N(longest)
			verdict := operation{kind: []kind{ack, nack}[rng.IntN(2)], number: n, unknown: rng.IntN(4) == 0}
			last = max(last, do(verdict, came))
			acked = verdict.kind == ack && (!verdict.unknown || rng.IntN(2) == 0)
		}
	}
	h = append(h, operation{kind: send, body: math.MaxUint64, unknown: true, ended: math.MaxInt64}) // never stored
	return append(h, operation{kind: empty, number: uint64(messages), called: last + 1, ended: last + 2})
}
