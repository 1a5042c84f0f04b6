package outbox

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// sumBackendTime returns the CPU time of the server's processes for this database.
func (o *tables) sumBackendTime() (sum time.Duration) {
	const backends = `SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()`
	for pid := range strings.FieldsSeq(pgtest.Query(o.tb, o.url, backends)) {
		var used time.Duration
		if stat, err := os.ReadFile("/proc/" + pid + "/schedstat"); err == nil {
			fmt.Sscan(string(stat), &used)
		}
		sum += used
	}
	return sum
}

// BenchmarkLoneRow commits a row every 15 seconds. It reports the median time until a receiver has the message, and
// what the relay costs the database in between. Run it with -benchtime 9x.
func BenchmarkLoneRow(b *testing.B) {
	s := newBenchSite(b, 0)
	mailbox := s.createMailbox("box")
	startRelay(b, openDatabase(b, s.url), s.sender, slog.New(slog.DiscardHandler))
	received := make(chan time.Time)
	go s.receiver.Work(b.Context(), mailbox, func(context.Context, *client.Message) error {
		received <- time.Now()
		return nil
	})
	pass := func() time.Duration {
		time.Sleep(rand.N(time.Second)) // The row must meet the polls at any phase.
		began := time.Now()
		s.insert(mailbox, "a")
		defer time.Sleep(time.Second / 2)
		return (<-received).Sub(began)
	}
	pass()
	const pause = 14 * time.Second
	var times []time.Duration
	var idle time.Duration
	for b.Loop() {
		before := s.sumBackendTime()
		time.Sleep(pause)
		idle += s.sumBackendTime() - before
		times = append(times, pass())
	}
	slices.Sort(times)
	b.ReportMetric(times[len(times)/2].Seconds()*1000, "median-ms")
	b.ReportMetric(100*idle.Seconds()/pause.Seconds()/float64(b.N), "idle-cpu-%")
	b.ReportMetric(0, "ns/op")
}
