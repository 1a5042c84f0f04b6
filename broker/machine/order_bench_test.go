package machine

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// orderBench sends messages with ordering keys to one mailbox, and leases and acknowledges them.
type orderBench struct {
	*bench
	orderKeys uint64 // 0 for plain messages
}

func (s *orderBench) sendEntry(n int) []Entry {
	c := Send{
		Principal: "sender", Mailbox: boxID(0), Lowest: s.counter[0], Sessions: [][16]byte{sessionID(0)},
		Items: make([]SendItem, n),
	}
	for i := range c.Items {
		it := &c.Items[i]
		it.Counter, it.Epoch, it.NotAfterMinutes = s.counter[0], 7, minutes(s.log.now)+1440
		it.Header, it.Sealed = s.header, s.sealed[:28]
		if s.counter[0]++; s.orderKeys > 0 {
			it.Rules = &storage.Rules{Ordered: true}
			binary.BigEndian.PutUint64(it.Rules.Key[:], s.counter[0]%s.orderKeys*0x9E3779B97F4A7C15)
		}
	}
	return s.commands([]command{&c})
}

func (s *orderBench) leaseEntry(n int) []Entry {
	s.leases++
	return s.commands([]command{&Lease{
		Principal: "owner", Mailbox: boxID(0), Receiver: [16]byte{1}, Lease: leaseID(s.leases),
		MaxMessages: uint32(n), MaxBytes: 1 << 30, EpochHigh: 1 << 30, PerKey: uint16(n),
	}})
}

func (s *orderBench) ackEntry(o *Outcome) []Entry {
	c := &Ack{Principal: "owner", Mailbox: o.Mailbox, Lease: o.Lease}
	slices.SortFunc(o.Deliveries, func(a, b Delivery) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, d := range o.Deliveries {
		if n := len(c.Ranges) - 1; n >= 0 && c.Ranges[n].First+uint64(c.Ranges[n].Count) == d.Seq {
			c.Ranges[n].Count++
		} else {
			c.Ranges = append(c.Ranges, SeqRange{d.Seq, 1})
		}
	}
	return s.commands([]command{c})
}

// BenchmarkOrder measures the send, lease and ack of one message while a backlog of other messages waits.
func BenchmarkOrder(b *testing.B) {
	const batch = 256
	for _, backlog := range []int{2_048, 50_000} {
		for _, keys := range []uint64{0, 1, 1_000} {
			b.Run(fmt.Sprintf("backlog=%d/keys=%d", backlog, keys), func(b *testing.B) {
				s := &orderBench{newBench(b, benchLoad{mailboxes: 1}), keys}
				apply(b, s.m, s.log.entry(&Raise{Level}))
				for range backlog / batch {
					apply(b, s.m, s.sendEntry(batch)...)
				}
				b.ReportAllocs()
				b.ResetTimer()
				b.StopTimer()
				for done := 0; done < b.N; done += batch {
					s.timed(s.sendEntry(batch))
					leased := &s.timed(s.leaseEntry(batch))[0][0]
					if len(leased.Deliveries) != batch {
						b.Fatalf("leased %d messages: %v", len(leased.Deliveries), leased.Code)
					}
					s.timed(s.ackEntry(leased))
				}
			})
		}
	}
}

// BenchmarkOrderBesideBacklog measures the send, lease and ack of single messages while a key with a million messages
// is leased.
func BenchmarkOrderBesideBacklog(b *testing.B) {
	for _, backlog := range []int{1_000, 1_000_000} {
		b.Run(fmt.Sprint("backlog=", backlog), func(b *testing.B) {
			s := &orderBench{newBench(b, benchLoad{mailboxes: 1}), 1}
			apply(b, s.m, s.log.entry(&Raise{Level}))
			for range backlog / 500 {
				apply(b, s.m, s.sendEntry(500)...)
			}
			apply(b, s.m, s.leaseEntry(1)...)
			s.orderKeys = 1 << 62
			b.ResetTimer()
			b.StopTimer()
			for range b.N {
				s.timed(s.sendEntry(1))
				s.timed(s.ackEntry(&s.timed(s.leaseEntry(1))[0][0]))
			}
		})
	}
}
