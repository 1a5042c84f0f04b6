package machine

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// backlogKinds are the workloads of a backlog. Each ordering key has four messages, which follow each other in "keys"
// and are a quarter of the backlog apart in "scattered". In "random", that is the average.
var backlogKinds = []string{"plain", "priorities", "delays", "keys", "scattered", "random", "requeued"}

// backlog fills one mailbox and drains it.
type backlog struct {
	kind   string
	size   int
	log    testLog
	leases uint64
	apply  func(Entry) Outcome
}

const backlogBatch = 250

func (b *backlog) run(c command) Outcome {
	b.log.now++
	return b.apply(b.log.entry(c))
}

func (b *backlog) item(i int) SendItem {
	it := SendItem{
		Counter: uint64(i), Epoch: 7, NotAfterMinutes: minutes(testNow) + 1440,
		Header: make([]byte, 44), Sealed: make([]byte, 28),
	}
	key := i / 4
	switch b.kind {
	case "priorities":
		if priority := storage.Priority(i % 3); priority != storage.PriorityNormal {
			it.Rules = &storage.Rules{Priority: priority}
		}
	case "delays":
		it.DueMillis = b.log.now + int64(100+i%400)
	case "scattered":
		key = i % (b.size / 4)
	case "random":
		key = int(rand.NewPCG(uint64(i), 0).Uint64() % uint64(b.size/4))
	}
	if b.kind == "keys" || b.kind == "scattered" || b.kind == "random" {
		it.Rules = &storage.Rules{Ordered: true}
		binary.BigEndian.PutUint64(it.Rules.Key[:], uint64(key)*0x9E3779B97F4A7C15)
	}
	return it
}

func (b *backlog) create(level uint8) {
	b.log.now = testNow
	b.run(&Raise{level})
	b.run(&MailboxCreate{Principal: "owner", Items: []MailboxCreateItem{{"box", boxID(0)}}})
	b.run(&SessionPut{Principal: "sender", Mailbox: boxID(0), Items: []SessionItem{
		{sessionID(0), minutes(testNow) + 600, make([]byte, 1300)},
	}})
}

func (b *backlog) fill(t testing.TB) {
	b.create(Level)
	for first := 0; first < b.size; first += backlogBatch {
		c := &Send{Principal: "sender", Mailbox: boxID(0), Lowest: uint64(first), Sessions: [][16]byte{sessionID(0)}}
		for i := range backlogBatch {
			c.Items = append(c.Items, b.item(first+i))
		}
		b.run(c)
	}
	if b.kind == "requeued" {
		b.settleAll(t, func(lease [8]byte, ranges []SeqRange) command {
			return &Nack{Principal: "owner", Mailbox: boxID(0), Lease: lease, Reason: NackFinal, Ranges: ranges}
		})
	}
	b.log.now += 1000
	for first := 1; first <= b.size; first += backlogBatch {
		switch ranges := []SeqRange{{uint64(first), backlogBatch}}; b.kind {
		case "delays":
			b.run(&Expire{Mailbox: boxID(0), Ranges: ranges})
		case "requeued":
			b.run(&Move{Principal: "owner", Mailbox: boxID(0), To: MoveReady, Ranges: ranges})
		}
	}
}

func (b *backlog) drain(t testing.TB) {
	b.settleAll(t, func(lease [8]byte, ranges []SeqRange) command {
		return &Ack{Principal: "owner", Mailbox: boxID(0), Lease: lease, Ranges: ranges}
	})
}

// settleAll leases and settles every message, with up to four leases at a time.
func (b *backlog) settleAll(t testing.TB, settle func(lease [8]byte, ranges []SeqRange) command) {
	var held []command
	for left := b.size; left > 0 || len(held) > 0; {
		b.leases++
		o := b.run(&Lease{
			Principal: "owner", Mailbox: boxID(0), Receiver: [16]byte{1}, Lease: leaseID(b.leases),
			MaxMessages: backlogBatch, MaxBytes: 1 << 30, EpochHigh: 1 << 30, PerKey: 16,
		})
		left -= len(o.Deliveries)
		if len(o.Deliveries) > 0 {
			held = append(held, settle(o.Lease, deliveredRanges(o.Deliveries)))
		} else if len(held) == 0 {
			t.Fatalf("%d messages were not delivered: %v", left, o.Code)
		}
		if len(held) == 4 || len(o.Deliveries) == 0 {
			b.run(held[0])
			held = held[1:]
		}
	}
}

func deliveredRanges(deliveries []Delivery) (ranges []SeqRange) {
	seqs := make([]uint64, len(deliveries))
	for i := range deliveries {
		seqs[i] = deliveries[i].Seq
	}
	slices.Sort(seqs)
	for i, seq := range seqs {
		if i > 0 && seqs[i-1]+1 == seq {
			ranges[len(ranges)-1].Count++
		} else {
			ranges = append(ranges, SeqRange{seq, 1})
		}
	}
	return ranges
}

// TestReplicasDrainAlike: one replica reads runs and deletes ranges. The other restarts so often that it deletes no
// range, and has other rows in memory.
func TestReplicasDrainAlike(t *testing.T) {
	for _, kind := range backlogKinds[1:] {
		t.Run(kind, func(t *testing.T) {
			steady, restarted := newMail(t), newMail(t)
			compareRows := func() {
				got, err := written(t, steady).Digest()
				want, wantErr := written(t, restarted).Digest()
				if got != want || err != nil || wantErr != nil {
					t.Fatalf("the rows differ after entry %d: %v, %v", steady.index, err, wantErr)
				}
			}
			load := backlog{kind: kind, size: 3000, apply: func(e Entry) Outcome {
				got, want := apply(t, steady, e)[0][0], apply(t, restarted, e)[0][0]
				if !slices.Equal(got.Deliveries, want.Deliveries) || !slices.Equal(got.Codes, want.Codes) {
					t.Fatalf("the outcomes of entry %d differ", e.Index)
				}
				if e.Index%8 == 0 {
					compareRows()
				}
				if e.Index%3 == 0 {
					written(t, restarted)
					var err error
					if restarted, err = OpenMail(restarted.stores, 1, 1); err != nil {
						t.Fatal(err)
					}
				}
				return got
			}}
			load.fill(t)
			load.drain(t)
			compareRows()
			mustEqual(t, "live bytes", steady.LiveBytes(), uint64(0))
		})
	}
}
