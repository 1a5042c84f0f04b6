package machine

import (
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/storage"
)

// BenchmarkCold measures sends of one message to mailboxes that were not used for a while, with more mailboxes than fit
// into memory.
func BenchmarkCold(b *testing.B) {
	const mailboxes = 100_000
	o := storage.Options{Dir: b.TempDir(), FS: func(storage.Kind) vfs.FS { return vfs.Default }}
	if err := storage.Create(o); err != nil {
		b.Fatal(err)
	}
	stores, err := storage.Open(o)
	if err != nil {
		b.Fatal(err)
	}
	defer stores.Close()
	m, err := OpenMail(stores, 1, 32<<20) // as on a node
	if err != nil {
		b.Fatal(err)
	}
	s := newBenchOn(b, m, benchLoad{batch: 1, mailboxes: mailboxes})
	random := rand.New(rand.NewPCG(1, 1))
	send := func(n int) {
		for sent := 0; sent < n; {
			s.log.now += 5
			s.log.index++
			data := AppendEntryHeader(nil, s.log.now, 1)
			for range 10 {
				s.next = random.IntN(mailboxes)
				data, _ = s.send(data)
				sent++
			}
			s.timed([]Entry{{Index: s.log.index, Term: 1, Data: data}})
		}
	}
	send(2 * mailboxes)
	b.ResetTimer()
	b.StopTimer()
	send(b.N)
	b.ReportMetric(float64(s.m.cache.cost)/float64(len(s.m.cache.byID)), "cache-B/mailbox")
	b.ReportMetric(float64(len(s.m.cache.byID)), "cached")
	b.ReportMetric(float64(s.m.packed.bytes)/float64(max(1, len(s.m.packed.rows))), "packed-B/mailbox")
	b.ReportMetric(float64(len(s.m.packed.rows)), "packed")
}
