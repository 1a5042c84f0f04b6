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
var readmePeers = []struct{ peer, name string }{
	{"nats-r3-sync", "NATS JetStream, 3 replicas, `sync_interval: always`"},
	{"nats-r3-default", "NATS JetStream, 3 replicas, default (fsync every 2 minutes)"},
	{"rabbitmq-quorum-3", "RabbitMQ quorum queues, 3 nodes"},
	{"redis-streams", "Redis Streams, one server, no replica, fsync always"},
}

// result reads a comparison that make bench-peers has written.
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
		t.Fatalf("%s is of the version %s and lacks %v: run make bench-peers on a clean commit", name, v.Version,
			v.Missing)
	}
	return v
}

func commitOf(v *Versus) string { return v.Version[strings.LastIndex(v.Version, "-")+1:] }

func rowOf(t *testing.T, v *Versus, peer, workload string) VersusRow {
	i := slices.IndexFunc(v.Rows, func(r VersusRow) bool { return r.Peer == peer && r.Workload == workload })
	if i < 0 {
		t.Fatalf("there is no result for %s on %s", workload, peer)
	}
	return v.Rows[i]
}

func ratioOf(r VersusRow) string {
	digits := 1
	if r.RatioMin < 0.1 {
		digits = 2
	}
	return fmt.Sprintf("%.1f x (%.*f to %.1f)", r.RatioMedian, digits, r.RatioMin, r.RatioMax)
}

// labelOf names the peer of a row, and the size of the bodies unless it is the usual 1 KiB.
func labelOf(r VersusRow) string {
	if r.Size == 1<<10 {
		return r.Peer
	}
	return r.Peer + ", " + size(r.Size)
}

// readmeFigures returns the ratios for the best-known peers.
func readmeFigures(t *testing.T) string {
	var b strings.Builder
	b.WriteString("| Compared with | Send throughput | End-to-end throughput | p99 latency at 2,000/s |\n")
	b.WriteString("|---|---|---|---|\n")
	v := result(t, "peers")
	for _, p := range readmePeers {
		fmt.Fprintf(&b, "| %s", p.name)
		for _, workload := range []string{"send", "e2e", "latency_p99"} {
			fmt.Fprintf(&b, " | %s", ratioOf(rowOf(t, v, p.peer, workload)))
		}
		b.WriteString(" |\n")
	}
	fmt.Fprintf(&b, "\n`make bench-peers` measured [these results](bench/results/peers.json) on commit %s.\n",
		commitOf(v))
	return b.String()
}

// performanceFigures returns all rows of all comparisons.
func performanceFigures(t *testing.T) string {
	var b strings.Builder
	v, cloud := result(t, "peers"), result(t, "cloud")
	fmt.Fprintf(&b, "`make bench-peers` measured [these results](../../bench/results) on commit %s.\n", commitOf(v))
	b.WriteString("\n| Peer | Setup |\n|---|---|\n")
	for _, r := range v.Rows {
		if r.Workload == "send" {
			fmt.Fprintf(&b, "| %s | %s |\n", r.Peer, r.PeerSettings)
		}
	}
	for _, table := range []struct{ title, result, workload string }{
		{"Sends per second", "peers", "send"},
		{"Messages per second, end to end", "peers", "e2e"},
		{"The same with wildcard subscriptions on 1,000 mailboxes", "patterns", "patterns"},
		{"End to end with other sizes, per second", "sizes", "e2e"},
		{"End to end with one mailbox under cloud conditions, per second", "receiver", "e2e"},
		{"Drained from a backlog, per second", "backlog", "drain"},
		{"The same with priorities", "backlog", DrainPriorities},
		{"p99 at 2,000 sends per second, ms", "peers", "latency_p99"},
		{"p50 of one sender that waits, ms", "single", "single_p50"},
		{"The same under cloud conditions", "cloud", "single_p50"},
	} {
		of := result(t, table.result)
		if of.Version != v.Version {
			t.Errorf("%s is of the version %s, and peers of %s", table.result, of.Version, v.Version)
		}
		fmt.Fprintf(&b, "\n| %s | Peer | SealMQ | Times better |\n|---|---|---|---|\n", table.title)
		for _, r := range of.Rows {
			if r.Workload == table.workload {
				fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", labelOf(r), r.format(r.PeerMedian), r.format(r.OursMedian),
					ratioOf(r))
			}
		}
	}
	single := result(t, "single")
	before, after := rowOf(t, single, "nats-r3-sync", "single_p50"), rowOf(t, cloud, "nats-r3-sync", "single_p50")
	trip, fsync := cloud.Machine.RoundTripP50US, cloud.Machine.FdatasyncP50US-single.Machine.FdatasyncP50US
	fmt.Fprintf(&b, "\nUnder cloud conditions, a round trip took %.2f ms, and an fsync took %.2f ms longer.\n"+
		"SealMQ's p50 rose by %.2f times the sum of the two, and that of nats-r3-sync by %.2f times.\n",
		trip/1000, fsync/1000, (after.OursMedian-before.OursMedian)/(trip+fsync),
		(after.PeerMedian-before.PeerMedian)/(trip+fsync))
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
