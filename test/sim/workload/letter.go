package workload

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

// These events are counted when a message with the feature arrives.
var (
	delayedArrived  = world.Declare("delayed message received")
	ttlArrived      = world.Declare("message with its own TTL received")
	headersArrived  = world.Declare("message with headers received")
	largeArrived    = world.Declare("large message received")
	orderedArrived  = world.Declare("message with an ordering key received")
	priorityArrived = world.Declare("message with a priority received")
)

// A letter is a message before it is sent.
type letter struct {
	model.Message
	from      *service
	body      []byte
	headers   client.Headers
	compress  bool
	conflicts bool // another letter has the same idempotency key
	options   []client.SendOption
	arrived   chan struct{} // closed when a receiver first gets the message
}

// A feature changes a letter before its body is written.
type feature func(*letter)

func after(d time.Duration) feature { return func(l *letter) { l.Delay = d } }
func ttl(d time.Duration) feature   { return func(l *letter) { l.TTL = d } }
func sized(n int) feature           { return func(l *letter) { l.Size = n } }
func large() feature                { return sized(world.BodyBytes + world.BodyBytes/2) }
func keyed() feature                { return func(l *letter) { l.Key = "key of " + l.Label } }
func compressed() feature           { return func(l *letter) { l.compress = true } }

func header(name, value string) feature { return func(l *letter) { l.headers[name] = value } }

func withReceipt() feature { return func(l *letter) { l.WantsReceipt = true } }

func priority(p client.Priority) feature { return func(l *letter) { l.Priority = int(p) } }

// orderKey is the header that tells receivers the ordering key, which the client does not send.
const orderKey = "order-key"

func inOrder(key string) feature {
	return func(l *letter) { l.OrderKey, l.headers[orderKey] = key, key }
}

func option(o client.SendOption) feature {
	return func(l *letter) { l.options = append(l.options, o) }
}

// The header fate tells receivers how to treat a message. Without it, they decide at random.
const (
	fate    = "fate"
	failing = "failing" // every receiver rejects it, until the drain
	poison  = "poison"  // it crashes its worker
)

// someFeatures returns a random combination of features for a body below the limit.
func (t *turn) someFeatures() (all []feature) {
	add := func(percent int, f feature) {
		if t.chance(percent) {
			all = append(all, f)
		}
	}
	add(20, sized(1000+t.rng.IntN(8000)))
	add(20, compressed())
	add(25, keyed())
	add(30, header("trace", fmt.Sprint("é", t.rng.Uint32())))
	add(6, header(fate, failing))
	add(15, after(t.between(time.Second, 20*time.Second)))
	add(30, option(client.FailFast()))
	add(25, withReceipt())
	if t.chance(20) {
		all = append(all, inOrder(pick(t, []string{busyKey, "é", "other"})))
	} else {
		add(20, priority(pick(t, []client.Priority{client.PriorityLow, client.PriorityHigh, client.PriorityUrgent})))
	}
	switch n := t.rng.IntN(100); {
	case n < 3:
		all = append(all, ttl(time.Minute))
	case n < 13: // a jump of the clocks passes this TTL, but must not expire the message
		all = append(all, ttl(t.between(time.Hour, 6*time.Hour)))
	case n < 16:
		all = append(all, after(t.between(time.Hour, 6*time.Hour)))
	}
	return all
}

// write returns a new letter. Its body begins with its label.
func (t *turn) write(from *service, features ...feature) *letter {
	l := &letter{from: from, headers: client.Headers{}, arrived: make(chan struct{})}
	l.Label, l.Sender = fmt.Sprint("m", t.serial.Add(1)), from.name
	for _, f := range features {
		f(l)
	}
	l.Size = cmp.Or(l.Size, 16+t.rng.IntN(300))
	l.body = append(make([]byte, 0, l.Size+8), l.Label+"\n"...)
	for len(l.body) < l.Size {
		word := t.rng.Uint64()
		if l.compress && len(l.body)%64 >= 8 {
			word = 0
		}
		l.body = binary.LittleEndian.AppendUint64(l.body, word)
	}
	l.body = l.body[:l.Size]
	l.Content = digest(l.body, l.headers, client.Priority(l.Priority))
	t.arrivals.Store(l.Label, &arrival{l.features(), l.arrived})
	if l.WantsReceipt {
		t.documents.Store(l.Label, l.body)
	}
	return l
}

func (l *letter) sendOptions() []client.SendOption {
	all := append([]client.SendOption{client.WithHeaders(l.headers), client.After(l.Delay)}, l.options...)
	if l.TTL > 0 {
		all = append(all, client.TTL(l.TTL))
	}
	if l.Key != "" {
		all = append(all, client.Key(l.Key))
	}
	if l.OrderKey != "" {
		all = append(all, client.OrderKey(l.OrderKey))
	}
	if l.WantsReceipt {
		all = append(all, client.ReceiptTo(l.from.receiptMailbox().name))
	}
	if l.Priority != 0 {
		all = append(all, client.WithPriority(client.Priority(l.Priority)))
	}
	if l.compress {
		all = append(all, client.Compress())
	}
	return all
}

// An arrival is what happens when a receiver first gets a message.
type arrival struct {
	events []world.Event
	done   chan struct{}
}

// features returns the events of the features that l has.
func (l *letter) features() (all []world.Event) {
	add := func(has bool, e world.Event) {
		if has {
			all = append(all, e)
		}
	}
	add(l.Delay > 0, delayedArrived)
	add(l.TTL > 0, ttlArrived)
	add(len(l.headers) > 0, headersArrived)
	add(l.Size > world.BodyBytes, largeArrived)
	add(l.OrderKey != "", orderedArrived)
	add(l.Priority != 0, priorityArrived)
	return all
}

// label returns the label with which a body begins.
func label(body []byte) string {
	first, _, _ := bytes.Cut(body[:min(len(body), 16)], []byte("\n"))
	return string(first)
}

func digest(body []byte, h client.Headers, p client.Priority) string {
	return fmt.Sprintf("%d/%08x/%v/%d", len(body), crc32.ChecksumIEEE(body), map[string]string(h), p)
}
