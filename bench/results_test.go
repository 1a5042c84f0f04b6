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

// knownPeers are the peers that most people know, with the names that they know them by.
var knownPeers = [][2]string{
	{"nats-r3-sync", "NATS with fsync"},
	{"nats-r3-default", "NATS by default"},
	{"rabbitmq-quorum-3", "RabbitMQ quorum queues"},
	{"redis-streams", "Redis Streams"},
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
		t.Fatalf("%s is of the version %s and lacks %v: measure it on a clean commit", name, v.Version, v.Missing)
	}
	for _, r := range v.Rows {
		if r.Rounds < 5 {
			t.Fatalf("%s has %d rounds of %s, and the documents say five", name, r.Rounds, r.Workload)
		}
		if name == "latency" && r.Workload == "latency_p99" && r.DurationS != 60 {
			t.Fatalf("latency was measured for %v s, and the documents say a minute", r.DurationS)
		}
	}
	return v
}

// findRow returns the row of a workload on a peer, if it was measured.
func findRow(rows []VersusRow, peer, workload string) (VersusRow, bool) {
	i := slices.IndexFunc(rows, func(r VersusRow) bool { return r.Peer == peer && r.Workload == workload })
	if i < 0 {
		return VersusRow{}, false
	}
	return rows[i], true
}

func rowOf(t *testing.T, rows []VersusRow, peer, workload string) VersusRow {
	r, found := findRow(rows, peer, workload)
	if !found {
		t.Fatalf("there is no result for %s on %s", workload, peer)
	}
	return r
}

// readmeFigures returns two comparisons of throughput, and one of latency.
func readmeFigures(t *testing.T) string {
	var b strings.Builder
	rows := slices.Concat(result(t, "peers").Rows, result(t, "latency").Rows)
	writeHeader(&b, "Measure", "Compared with", "SealMQ")
	for _, row := range []struct{ title, workload, name, peer string }{
		{"Throughput, end to end", "e2e", "RabbitMQ quorum queues", "rabbitmq-quorum-3"},
		{"Throughput, end to end", "e2e", "NATS JetStream, without fsync", "nats-r3-default"},
		{"p99 latency at 2,000 sends a second", "latency_p99", "NATS JetStream, without fsync", "nats-r3-default"},
	} {
		writeCells(&b, row.title, row.name, ratioOf(rowOf(t, rows, row.peer, row.workload)))
	}
	return b.String()
}

// mainFigures returns one figure of SealMQ for each load, and its ratio to each known peer that has run that load.
func mainFigures(t *testing.T) string {
	var b strings.Builder
	rows := slices.Concat(result(t, "peers").Rows, result(t, "latency").Rows)
	header := []string{"Load", "SealMQ"}
	for _, peer := range knownPeers {
		header = append(header, peer[1])
	}
	writeHeader(&b, header...)
	for _, load := range [][2]string{
		{"Sends per second", "send"},
		{"Messages per second, end to end", "e2e"},
		{"Copies per second, with ten subscribers", "topic-10"},
		{"p99 at 2,000 sends per second, ms", "latency_p99"},
		{"Median of one sender that waits, ms", "single_p50"},
	} {
		ours := rowOf(t, rows, "nats-r3-default", load[1])
		cells := []string{load[0], ours.format(ours.OursMedian)}
		for _, peer := range knownPeers {
			cell := ""
			if r, found := findRow(rows, peer[0], load[1]); found {
				cell = ratioOf(r)
			}
			cells = append(cells, cell)
		}
		writeCells(&b, cells...)
	}
	return b.String()
}

// originFigures says on which build and machine the results were measured, and how the peers were set up.
func originFigures(t *testing.T) string {
	var b strings.Builder
	var rows []VersusRow
	first := result(t, "peers")
	names := append([]string{"peers", "latency", "cloud", "keys", "jobs"}, listInterfaceResults()...)
	for _, name := range names {
		v := result(t, name)
		if v.Version != first.Version || v.Machine.CPU != first.Machine.CPU {
			t.Errorf("%s is of another build or machine than peers: measure all results on one", name)
		}
		rows = append(rows, v.Rows...)
	}
	fmt.Fprintf(&b, "All results are of version `%s`, on %d cores of an %s.\n"+
		"Its disk synced in %s µs when the latency was measured.\n\n",
		first.Version, first.Machine.Cores, first.Machine.CPU, thousands(result(t, "latency").Machine.FdatasyncP50US))
	writeHeader(&b, "Peer", "Setup")
	listed := map[string]bool{}
	for _, r := range rows {
		if !listed[r.Peer] {
			writeCells(&b, r.Peer, r.PeerSettings)
		}
		listed[r.Peer] = true
	}
	return b.String()
}

func writeMedians(b *strings.Builder, title string, r VersusRow) {
	writeCells(b, title, r.format(r.PeerMedian), r.format(r.OursMedian), ratioOf(r))
}

func cloudFigures(t *testing.T) string {
	var b strings.Builder
	v := result(t, "cloud")
	fmt.Fprintf(&b, "Here each round trip between two servers takes %g ms longer, and each fsync %g ms.\n\n",
		float64(v.RoundTripUS)/1000, float64(v.FsyncDelayUS)/1000)
	writeHeader(&b, "In a cloud", "NATS by default", "SealMQ", "Times better")
	writeMedians(&b, "Median of one sender that waits, ms", rowOf(t, v.Rows, "nats-r3-default", "single_p50"))
	writeMedians(&b, "Messages per second, end to end", rowOf(t, v.Rows, "nats-r3-default", "e2e"))
	return b.String()
}

func keyFigures(t *testing.T) string {
	var b strings.Builder
	v := result(t, "keys")
	writeHeader(&b, "Rate with ordering keys", "Against NATS by default, without keys", "Against SealMQ without keys")
	for _, load := range [][2]string{{"End to end", "e2e"}, {"From a backlog", "drain"}} {
		writeCells(&b, load[0], ratioOf(rowOf(t, v.Rows, "nats-r3-default", load[1]+withKeys)),
			ratioOf(rowOf(t, v.Within, load[1], load[1]+withKeys)))
	}
	return b.String()
}

func jobFigures(t *testing.T) string {
	var b strings.Builder
	v := result(t, "jobs")
	writeHeader(&b, "From commit to effect", "River", "SealMQ", "Times better")
	for _, load := range [][2]string{
		{"Jobs per second, with defaults", "job-rate"},
		{"Median latency at 100 jobs per second, with defaults, ms", "job-latency_p50"},
		{"Jobs per second, with a poll or cooldown of 5 ms", "job-rate-5ms"},
		{"Median latency at 100 jobs per second, with 5 ms, ms", "job-latency-5ms_p50"},
	} {
		writeMedians(&b, load[0], rowOf(t, v.Rows, "river", load[1]))
	}
	return b.String()
}

// listInterfaceResults returns the names of the results of make bench-interfaces that results/ has.
func listInterfaceResults() []string {
	names := []string{"interfaces-node", "interfaces-python", "interfaces-django", "interfaces-go"}
	return slices.DeleteFunc(names, func(name string) bool {
		_, err := os.Stat(filepath.Join("results", name+".json"))
		return os.IsNotExist(err)
	})
}

// interfaceFigures returns the tables of all interfaces, and says how long they were measured.
func interfaceFigures(t *testing.T) string {
	var rows []VersusRow
	for _, name := range listInterfaceResults() {
		rows = append(rows, result(t, name).Rows...)
	}
	if len(rows) == 0 {
		return ""
	}
	formatRange := func(get func(VersusRow) float64) string {
		var all []float64
		for _, r := range rows {
			all = append(all, get(r))
		}
		if _, least, most := Spread(all); least < most {
			return fmt.Sprintf("%g to %g", least, most)
		}
		return fmt.Sprint(all[0])
	}
	return fmt.Sprintf("%s\nEach cell has %s alternating rounds of about %s s, or of 64 MiB.\n", FormatInterfaces(rows),
		formatRange(func(r VersusRow) float64 { return float64(r.Rounds) }),
		formatRange(func(r VersusRow) float64 { return r.DurationS }))
}

// TestFigures: the documents must have the figures of the comparisons in results/, so that they cannot become outdated.
// Whoever makes SealMQ faster or slower replaces these comparisons with new ones.
func TestFigures(t *testing.T) {
	writeFigures(t, "../README.md", readmeFigures(t))
	writeFigures(t, "../docs/concepts/performance.md", mainFigures(t))
	writeFigures(t, "README.md", originFigures(t), cloudFigures(t), keyFigures(t), jobFigures(t), interfaceFigures(t))
}

// writeFigures checks that a document has the texts in its places for figures. With -update it writes them there.
func writeFigures(t *testing.T, path string, texts ...string) {
	const begin, end = "<!-- figures: go test ./bench -run Figures -update -->\n", "<!-- end of figures -->"
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	parts := strings.Split(string(b), begin)
	if len(parts) != len(texts)+1 {
		t.Fatalf("%s has %d places for %d sets of figures", path, len(parts)-1, len(texts))
	}
	for i, text := range texts {
		_, after, closed := strings.Cut(parts[i+1], end)
		if !closed {
			t.Fatalf("a place for figures in %s has no end", path)
		}
		parts[i+1] = text + end + after
	}
	want := strings.Join(parts, begin)
	if *update {
		err = os.WriteFile(path, []byte(want), 0o644)
	} else if want != string(b) {
		t.Errorf("%s does not say what results/ does: go test ./bench -run Figures -update", path)
	}
	if err != nil {
		t.Fatal(err)
	}
}
