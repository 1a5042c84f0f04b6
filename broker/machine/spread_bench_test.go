package machine

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// BenchmarkSpread measures messages that are spread thin over many mailboxes, as a follower applies them: each has a
// send, a lease and an ack of its own. ns/op is per message.
func BenchmarkSpread(b *testing.B) {
	for _, mailboxes := range []int{100, 1000, 10_000} {
		b.Run(fmt.Sprint(mailboxes), func(b *testing.B) {
			m := newMail(b)
			m.cache.limit = 64 << 20
			s := &spread{bench: newBenchOn(b, m, benchLoad{batch: 1, mailboxes: mailboxes})}
			s.random = rand.New(rand.NewPCG(1, 1))
			b.StopTimer()
			s.run(10 * mailboxes)
			b.ResetTimer()
			s.run(b.N)
		})
	}
}

type spread struct {
	*bench
	random *rand.Rand
	lease  []command // of the last step's messages
	acks   [2][]command
}

// run applies the commands of n messages.
func (s *spread) run(n int) {
	const stepMessages, stepsAtOnce = 64, 32
	for n > 0 {
		var entries []Entry
		for range stepsAtOnce {
			entries = append(entries, s.step(stepMessages))
			n -= stepMessages
		}
		s.b.StartTimer()
		for i := range entries {
			if _, err := s.m.Apply(entries[i:i+1], nil, false); err != nil {
				s.b.Fatal(err)
			}
		}
		s.b.StopTimer()
	}
	if waiting := s.m.group.Bytes / uint64(len(s.sealed)); waiting > 3*stepMessages {
		s.b.Fatalf("%d messages were not acknowledged", waiting)
	}
}

// step returns an entry that sends n messages, leases those of the step before, and acks those before them.
func (s *spread) step(n int) Entry {
	s.log.now++
	s.log.index++
	s.leases++
	data := AppendEntryHeader(make([]byte, 0, n*1500), s.log.now, 1)
	for _, c := range append(s.lease, s.acks[0]...) {
		data = c.Append(data)
	}
	s.lease, s.acks = nil, [2][]command{s.acks[1]}
	for _, box := range s.random.Perm(s.mailboxes)[:n] {
		var id [16]byte
		s.next = box
		data, id = s.send(data)
		s.lease = append(s.lease, &Lease{
			Principal: "owner", Mailbox: id, Receiver: [16]byte{1}, Lease: leaseID(s.leases), MaxMessages: 1,
			MaxBytes: 1 << 20, EpochHigh: 1 << 30,
		})
		s.acks[1] = append(s.acks[1], &Ack{
			Principal: "owner", Mailbox: id, Lease: leaseID(s.leases), Ranges: []SeqRange{{s.counter[box], 1}},
		})
	}
	return Entry{Index: s.log.index, Term: 1, Data: data}
}
