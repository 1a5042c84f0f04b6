package bench

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the figures of documents anew")

// readmePeers are the peers that most people know, with the names that they know them by.
var readmePeers = []struct {
	peer, name string
	topics     bool
}{
	{"nats-r3-sync", "NATS JetStream, 3 replicas, `sync_interval: always`", true},
	{"nats-r3-default", "NATS JetStream, 3 replicas, default (fsync every 2 minutes)", true},
	{"rabbitmq-quorum-3", "RabbitMQ quorum queues, 3 nodes", false},
	{"redis-streams", "Redis Streams, one server, no replica, fsync always", false},
}

// result reads a comparison that make bench-readme has written.
func result(t *testing.T, name string) *Versus {
	v := new(Versus)
	b, err := os.ReadFile(filepath.Join("results", name+".json"))
	if err == nil {
		err = json.Unmarshal(b, v)
	}
	if err != nil {
		t.Fatal(err)
	}
	if strings.HasSuffix(v.Version, "dirty") || len(v.Missing) > 0 {
		t.Fatalf("%s is of the version %s and lacks %v: run make bench-readme on a clean commit", name, v.Version,
			v.Missing)
	}
	return v
}

func commitOf(v *Versus) string { return v.Version[strings.LastIndex(v.Version, "-")+1:] }

// originOf says on which commit and with which setup a comparison was measured.
func originOf(v *Versus) string { return fmt.Sprintf("commit %s, with %s", commitOf(v), v.Setup) }

func rowOf(t *testing.T, rows []VersusRow, peer, workload string) VersusRow {
	i := slices.IndexFunc(rows, func(r VersusRow) bool { return r.Peer == peer && r.Workload == workload })
	if i < 0 {
		t.Fatalf("there is no result for %s on %s", workload, peer)
	}
	return rows[i]
}

func ratioOf(r VersusRow) string {
	digits := 1
	if r.RatioMin < 0.1 {
		digits = 2
	}
	ratio := r.medianRound().Ratio
	if ratio < 2 { // Near 1, a rounded ratio could hide which side is better.
		return fmt.Sprintf("%.2f x (%.2f to %.2f)", ratio, r.RatioMin, r.RatioMax)
	}
	return fmt.Sprintf("%.1f x (%.*f to %.1f)", ratio, digits, r.RatioMin, r.RatioMax)
}

// readmeFigures returns the ratios for the best-known peers.
func readmeFigures(t *testing.T) string {
	var b strings.Builder
	v := result(t, "peers")
	writeHeader(&b, "Compared with", "Send throughput", "End-to-end throughput", "p99 latency at 2,000/s",
		"Topic with ten subscribers")
	for _, p := range readmePeers {
		cells := []string{p.name}
		for _, workload := range []string{"send", "e2e", "latency_p99"} {
			cells = append(cells, ratioOf(rowOf(t, v.Rows, p.peer, workload)))
		}
		if p.topics {
			cells = append(cells, ratioOf(rowOf(t, v.Rows, p.peer, "topic-10")))
		} else {
			cells = append(cells, "")
		}
		writeCells(&b, cells...)
	}
	fmt.Fprintf(&b, "\n`make bench-readme` measured [these results](bench/results/peers.json) on\n%s.\n", originOf(v))
	return b.String()
}

func writeCells(b *strings.Builder, cells ...string) {
	fmt.Fprintf(b, "| %s |\n", strings.Join(cells, " | "))
}

func writeHeader(b *strings.Builder, titles ...string) {
	writeCells(b, titles...)
	b.WriteString(strings.Repeat("|---", len(titles)) + "|\n")
}

// ratiosByRound lists the ratios in the order in which the rounds ran.
func ratiosByRound(r VersusRow) string {
	var all []string
	for _, round := range r.ByRound {
		all = append(all, fmt.Sprintf("%.2f", round.Ratio))
	}
	return strings.Join(all, ", ")
}

// writeCalls writes the tables of the calls that services make.
func writeCalls(t *testing.T, b *strings.Builder, v *Versus) {
	const peer = "nats-r3-default"
	b.WriteString("\n")
	writeHeader(b, "Waiting calls per second", peer, "SealMQ", "Times better", "By round", "SealMQ's p50 and p99, ms")
	for _, workload := range []string{
		"send-16", "send-128", "receive-16", "topic-10", "topic-10-senders", "topic-10-shared", "topic-10-sidecar",
		"topic-1",
	} {
		r := rowOf(t, v.Rows, peer, workload)
		m := r.medianRound()
		writeCells(b, workloadNames[workload], r.format(m.Peer), r.format(m.Ours), fmt.Sprintf("%.2f x", m.Ratio),
			ratiosByRound(r),
			fmt.Sprintf("%.1f and %.1f", float64(m.OursLatencyUS.P50)/1000, float64(m.OursLatencyUS.P99)/1000))
	}
	b.WriteString("\n")
	writeHeader(b, "Within SealMQ", "First", "Second", "Times better", "By round")
	for _, row := range []struct{ title, workload, baseline string }{
		{"`Publish` to ten subscribers against a `Sender` each, copies per second", "topic-10", "topic-10-senders"},
		{"`Fanout` against the same", "topic-10-fanout", "topic-10-senders"},
		{"`Publish` to one subscriber against `Send`, per second", "topic-1", "send-16"},
		{"`Request` from 32 replicas, one reply mailbox against one each, per second", "request-shared",
			"request-separate"},
		{"The same, p99 in ms", "request-shared_p99", "request-separate"},
	} {
		r := rowOf(t, v.Within, row.baseline, row.workload)
		m := r.medianRound()
		writeCells(b, row.title, r.format(m.Ours), r.format(m.Peer), fmt.Sprintf("%.2f x", m.Ratio), ratiosByRound(r))
	}
}

// performanceFigures returns the rows of all comparisons, which must be from the same commit and machine.
func performanceFigures(t *testing.T) string {
	v, calls, noBroker := result(t, "peers"), result(t, "calls"), result(t, "no-broker")
	for _, other := range []*Versus{calls, noBroker} {
		if originOf(v) != originOf(other) || v.Machine.CPU != other.Machine.CPU {
			t.Errorf("peers is from %s, and another from %s: run make bench-readme", originOf(v), originOf(other))
		}
	}
	rows := slices.Concat(v.Rows, noBroker.Rows)
	var b strings.Builder
	fmt.Fprintf(&b, "`make bench-readme` measured [these results](../../bench/results) on\n%s.\n", originOf(v))
	fmt.Fprintf(&b, "The machine has %d cores: %s.\n", v.Machine.Cores, v.Machine.CPU)
	b.WriteString("A row has the figures of the round with the median ratio.\n\n")
	writeHeader(&b, "Peer", "Setup")
	for _, r := range rows {
		if r.Workload == "send" {
			writeCells(&b, r.Peer, r.PeerSettings)
		}
	}
	writeCalls(t, &b, calls)
	for _, table := range []struct{ title, workload string }{
		{"Sends per second", "send"},
		{"Messages per second, end to end", "e2e"},
		{"p99 at 2,000 sends per second, ms", "latency_p99"},
		{"Copies per second, with ten subscribers", "topic-10"},
	} {
		b.WriteString("\n")
		writeHeader(&b, table.title, "Peer", "SealMQ", "Times better")
		for _, r := range rows {
			if r.Workload == table.workload {
				m := r.medianRound()
				writeCells(&b, r.Peer, r.format(m.Peer), r.format(m.Ours), ratioOf(r))
			}
		}
	}
	return b.String()
}

// TestFigures: the documents must have the figures of the comparisons in results/, so that they cannot become outdated.
// Whoever makes SealMQ faster or slower replaces these comparisons with new ones.
func TestFigures(t *testing.T) {
	writeFigures(t, "../README.md", readmeFigures(t))
	writeFigures(t, "../docs/concepts/performance.md", performanceFigures(t))
}

// writeFigures checks that a document has text where its figures belong. With -update it writes the text there.
func writeFigures(t *testing.T, path, text string) {
	const begin, end = "<!-- figures: go test ./bench -run Figures -update -->\n", "<!-- end of figures -->"
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, found := strings.Cut(string(b), begin)
	_, after, closed := strings.Cut(rest, end)
	if !found || !closed {
		t.Fatal("there is no place for figures")
	}
	want := before + begin + text + end + after
	if *update {
		err = os.WriteFile(path, []byte(want), 0o644)
	} else if want != string(b) {
		t.Errorf("%s does not say what results/ does: go test ./bench -run Figures -update", path)
	}
	if err != nil {
		t.Fatal(err)
	}
}
