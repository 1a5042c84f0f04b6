package outbox

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"regexp"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// A benchSite has three nodes with four groups and enforced names, and PostgreSQL with fsync. All run on this machine.
type benchSite struct {
	*tables
	sender, receiver *client.Client
	bodyBytes        int
}

func newBenchSite(b *testing.B, bodyBytes int) *benchSite {
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	cluster, err := local.Provision(local.Options{Dir: b.TempDir(), Nodes: 3, Groups: 4})
	check(err)
	cluster.Logger = func(string) *slog.Logger { return slog.New(slog.DiscardHandler) }
	harness.Start(b, cluster)
	node, path := cluster.Nodes[0].Options, tree.ContextFile(cluster.Dir)
	check(harness.NewContext(node.Cluster, node.Members, "admin").Save(path))
	connect := func(name string, role pki.Role) *client.Client {
		check(harness.CreateIdentity(cluster.Dir, name, role, 0))
		return harness.Connect(b, client.FromContext(path).As(name))
	}
	operator := connect("admin", pki.Human)
	s := &benchSite{sender: connect("shop", pki.Service), receiver: connect("billing", pki.Service)}
	check(harness.Grant(b.Context(), operator, cluster.Dir, "shop", "send", ">"))
	check(harness.Grant(b.Context(), operator, cluster.Dir, "billing", "manage", ">"))
	s.tables, s.bodyBytes = newTables(b, pgtest.Start(b, "fsync=on", "shared_buffers=512MB")), bodyBytes
	return s
}

func (s *benchSite) createMailbox(name string) string {
	if _, err := s.receiver.CreateMailbox(s.tb.Context(), name); err != nil {
		s.tb.Fatal(err)
	}
	return name
}

// timeSender returns how long a plain Sender takes for a number of messages.
func (s *benchSite) timeSender(mailbox string, n int) time.Duration {
	ctx, stop := context.WithTimeout(s.tb.Context(), 10*time.Minute)
	defer stop()
	sender, body, began := s.sender.Sender(mailbox), make([]byte, s.bodyBytes), time.Now()
	for range n {
		sender.Send(ctx, body)
	}
	if err := sender.Flush(ctx); err != nil {
		s.tb.Fatal(err)
	}
	return time.Since(began)
}

func (s *benchSite) fillOutbox(mailbox string, n int) {
	s.exec(`TRUNCATE {schema}.outbox, {schema}.outbox_sent`)
	s.exec(`INSERT INTO {schema}.outbox (destination, body) SELECT $1, $2 FROM generate_series(1, $3::int)`,
		mailbox, make([]byte, s.bodyBytes), n)
	s.exec(`CHECKPOINT`)
}

// timeRelay returns how long a relay takes from its start until the outbox is empty. It calls meanwhile at intervals.
func (s *benchSite) timeRelay(mailbox string, meanwhile func()) time.Duration {
	var last int64
	if err := s.pool.QueryRow(s.tb.Context(), qualify(`SELECT max(id) FROM {schema}.outbox`, s.schema)).
		Scan(&last); err != nil {
		s.tb.Fatal(err)
	}
	began := time.Now()
	relay := startRelay(s.tb, s.Database, s.sender, slog.New(slog.DiscardHandler))
	defer relay.stop()
	for s.count(fmt.Sprintf("{schema}.outbox WHERE destination = '%s' AND id = %d", mailbox, last)) > 0 {
		meanwhile()
		time.Sleep(20 * time.Millisecond)
	}
	return time.Since(began)
}

// BenchmarkDrain compares the relay with a plain Sender, in five alternating rounds.
func BenchmarkDrain(b *testing.B) {
	for _, size := range []int{256, 1024} {
		b.Run(fmt.Sprint(size), func(b *testing.B) { compareDrain(b, newBenchSite(b, size)) })
	}
}

func compareDrain(b *testing.B, s *benchSite) {
	const rows = 50_000
	for b.Loop() {
		var ratios, rates []float64
		for round := range 5 {
			plain := s.timeSender(s.createMailbox(fmt.Sprint("plain", round)), rows)
			mailbox := s.createMailbox(fmt.Sprint("relayed", round))
			s.fillOutbox(mailbox, rows)
			relayed := s.timeRelay(mailbox, func() {})
			ratios, rates = append(ratios, plain.Seconds()/relayed.Seconds()), append(rates, rows/relayed.Seconds())
			b.Logf("Sender %v, relay %v", plain, relayed)
		}
		slices.Sort(ratios)
		slices.Sort(rates)
		b.ReportMetric(rates[2], "rows/s")
		b.ReportMetric(ratios[2], "ratio")
		b.ReportMetric(ratios[0], "lowest")
		b.ReportMetric(ratios[4], "highest")
	}
}

// BenchmarkLatency measures the time from before an INSERT until a handler has its message, at 100 rows a second.
func BenchmarkLatency(b *testing.B) {
	const rows = 2000
	s := newBenchSite(b, 1024)
	mailbox, began, arrivals := s.createMailbox("box"), time.Now(), make(chan time.Duration, rows)
	startRelay(b, s.Database, s.sender, slog.New(slog.DiscardHandler))
	go s.receiver.Work(b.Context(), mailbox, func(_ context.Context, m *client.Message) error {
		arrivals <- time.Since(began) - time.Duration(binary.BigEndian.Uint64(m.Body))
		return nil
	})
	for b.Loop() {
		body, ticks := make([]byte, s.bodyBytes), time.Tick(10*time.Millisecond)
		for range rows {
			<-ticks
			binary.BigEndian.PutUint64(body, uint64(time.Since(began)))
			s.exec(insertSQL, mailbox, body, "")
		}
		all := make([]time.Duration, rows)
		for i := range all {
			all[i] = <-arrivals
		}
		slices.Sort(all)
		b.ReportMetric(all[rows/2].Seconds()*1000, "median-ms")
		b.ReportMetric(all[rows*99/100].Seconds()*1000, "p99-ms")
	}
}

// BenchmarkMemory reports the most live heap that the relay and its client have during a drain.
func BenchmarkMemory(b *testing.B) {
	for _, rows := range []int{25_000, 250_000} {
		b.Run(fmt.Sprint(rows), func(b *testing.B) {
			s := newBenchSite(b, 1024)
			mailbox := s.createMailbox("box")
			for b.Loop() {
				s.fillOutbox(mailbox, rows)
				most := 0.0
				s.timeRelay(mailbox, func() {
					most = max(most, measureRelayHeap())
					time.Sleep(200 * time.Millisecond)
				})
				b.ReportMetric(most/(1<<20), "MiB")
			}
		})
	}
}

// measureRelayHeap estimates from the heap profile how many live bytes the relay, its client and its database driver
// have. The nodes run in the same process, and their heap does grow with their backlog.
func measureRelayHeap() (bytes float64) {
	runtime.GC()
	n, _ := runtime.MemProfile(nil, false)
	records := make([]runtime.MemProfileRecord, 2*n)
	n, _ = runtime.MemProfile(records, false)
	isRelay := func(pc uintptr) bool { return relayFunction.MatchString(runtime.FuncForPC(pc).Name()) }
	for _, r := range records[:n] {
		if slices.ContainsFunc(r.Stack(), isRelay) {
			size := float64(r.InUseBytes()) / float64(r.InUseObjects())
			chanceOfSample := 1 - math.Exp(-size/float64(runtime.MemProfileRate))
			bytes += float64(r.InUseBytes()) / chanceOfSample
		}
	}
	return bytes
}

var relayFunction = regexp.MustCompile(`sealmq/client|jackc/|sealmq/outbox\.\(\*(Relay|term|lane)\)`)
