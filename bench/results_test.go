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

func commitOf(v *Versus) string { return v.Version[strings.LastIndex(v.Version, "-")+1:] }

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

// readmeFigures returns the ratios for the best-known peers. A cell is empty if its load did not run on that peer.
func readmeFigures(t *testing.T) string {
	var b strings.Builder
	rates, latency := result(t, "peers"), result(t, "latency")
	writeHeader(&b, "Compared with", "Send throughput", "End-to-end throughput", "p99 latency at 2,000/s",
		"Topic with ten subscribers")
	rows := slices.Concat(rates.Rows, latency.Rows)
	for _, p := range readmePeers {
		cells := []string{p.name}
		for _, workload := range []string{"send", "e2e", "latency_p99", "topic-10"} {
			cell := ""
			if r, found := findRow(rows, p.peer, workload); found {
				cell = ratioOf(r)
			}
			cells = append(cells, cell)
		}
		writeCells(&b, cells...)
	}
	fmt.Fprintf(&b, "\nThe disk syncs in %.0f µs. SealMQ has %s.\n", latency.Machine.FdatasyncP50US, rates.Setup)
	return b.String()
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

// originFigures says for each result on which commit and machine it was measured, and how the peers were set up.
func originFigures(t *testing.T) string {
	var b strings.Builder
	var rows []VersusRow
	writeHeader(&b, "Result", "Command", "Commit", "Machine", "The disk syncs in", "Pinned to CPUs")
	sets := [][2]string{
		{"peers", "throughput"}, {"latency", "latency"}, {"cloud", "cloud"}, {"keys", "keys"}, {"groups", "groups"},
		{"jobs", "jobs"}, {"calls", "calls"}, {"no-broker", "calls"},
	}
	for _, name := range listInterfaceResults() {
		sets = append(sets, [2]string{name, "interfaces"})
	}
	for _, set := range sets {
		v, pinned := result(t, set[0]), "Both sides"
		if v.Unpinned {
			pinned = "Nothing"
		} else if set[1] != "calls" { // Only its peers were pinned as SealMQ was.
			t.Errorf("%s has brokers that were not pinned alike: run make bench-%s", set[0], set[1])
		}
		writeCells(&b, fmt.Sprintf("[%s](../../bench/results/%[1]s.json)", set[0]), "`make bench-"+set[1]+"`",
			commitOf(v), fmt.Sprintf("%d cores of %s", v.Machine.Cores, v.Machine.CPU),
			thousands(v.Machine.FdatasyncP50US)+" µs", pinned)
		rows = append(rows, v.Rows...)
	}
	b.WriteString("\n")
	writeHeader(&b, "Peer", "Setup")
	listed := map[string]bool{oneGroup: true}
	for _, r := range rows {
		if !listed[r.Peer] {
			writeCells(&b, r.Peer, r.PeerSettings)
		}
		listed[r.Peer] = true
	}
	return b.String()
}

// writeRound writes the figures of the row's round with the median ratio.
func writeRound(b *strings.Builder, title string, r VersusRow) {
	m := r.medianRound()
	writeCells(b, title, r.format(m.Peer), r.format(m.Ours), ratioOf(r))
}

// formatPeers returns a table with a line for each peer that ran a workload.
func formatPeers(t *testing.T, title, workload string, results ...string) string {
	var b strings.Builder
	writeHeader(&b, title, "Peer", "SealMQ", "Times better")
	for _, name := range results {
		rows := slices.DeleteFunc(result(t, name).Rows, func(r VersusRow) bool { return r.Workload != workload })
		if len(rows) == 0 {
			t.Errorf("%s has no result for %s", name, workload)
		}
		for _, r := range rows {
			writeRound(&b, r.Peer, r)
		}
	}
	return b.String()
}

func rateFigures(t *testing.T) string {
	return strings.Join([]string{
		formatPeers(t, "Sends per second", "send", "peers", "no-broker"),
		formatPeers(t, "Messages per second, end to end", "e2e", "peers"),
		formatPeers(t, "Copies per second, with ten subscribers", "topic-10", "peers"),
	}, "\n")
}

func latencyFigures(t *testing.T) string {
	return formatPeers(t, "p99 at 2,000 sends per second, ms", "latency_p99", "latency") + "\n" +
		formatPeers(t, "Median of one sender that waits, ms", "single_p50", "latency")
}

func cloudFigures(t *testing.T) string {
	v := result(t, "cloud")
	return fmt.Sprintf("Here each round trip between two servers takes %g ms longer, and each fsync %g ms.\n\n",
		float64(v.RoundTripUS)/1000, float64(v.FsyncDelayUS)/1000) +
		formatPeers(t, "Median of one sender that waits, ms", "single_p50", "cloud") + "\n" +
		formatPeers(t, "Messages per second, end to end", "e2e", "cloud")
}

func keyFigures(t *testing.T) string {
	const peer = "nats-r3-default"
	var b strings.Builder
	v := result(t, "keys")
	writeHeader(&b, "Messages per second", peer+", without keys", "SealMQ, with keys", "Times better",
		"Against SealMQ without keys")
	for _, load := range [][2]string{{"End to end", "e2e"}, {"From a backlog", "drain"}} {
		r := rowOf(t, v.Rows, peer, load[1]+withKeys)
		m := r.medianRound()
		writeCells(&b, load[0], r.format(m.Peer), r.format(m.Ours), ratioOf(r),
			ratioOf(rowOf(t, v.Within, load[1], load[1]+withKeys)))
	}
	return b.String()
}

func callFigures(t *testing.T) string {
	var b strings.Builder
	writeCalls(t, &b, result(t, "calls"))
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
		writeRound(&b, load[0], rowOf(t, v.Rows, "river", load[1]))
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

// oneGroup is the peer that is SealMQ with one mail group.
const oneGroup = "sealmq-one-group"

// groupRow returns a workload's row with the sides exchanged, so that a ratio above 1 favours one group.
func groupRow(t *testing.T, workload string) VersusRow {
	r := rowOf(t, result(t, "groups").Rows, oneGroup, workload)
	for i, f := range r.ByRound {
		r.ByRound[i] = RoundFigures{
			Ours: f.Peer, Peer: f.Ours, Ratio: 1 / f.Ratio, OursCPUUS: f.PeerCPUUS, PeerCPUUS: f.OursCPUUS,
		}
	}
	r.RatioMin, r.RatioMax = 1/r.RatioMax, 1/r.RatioMin
	return r
}

// cpuRow returns a row with the servers' CPU time for a message in place of the figures of r.
func cpuRow(r VersusRow) (cpu VersusRow) {
	var ratios []float64
	for _, f := range r.ByRound {
		ratio := f.PeerCPUUS / f.OursCPUUS
		ratios = append(ratios, ratio)
		cpu.ByRound = append(cpu.ByRound, RoundFigures{Ours: f.OursCPUUS, Peer: f.PeerCPUUS, Ratio: ratio})
	}
	cpu.RatioMedian, cpu.RatioMin, cpu.RatioMax = Spread(ratios)
	return cpu
}

func groupFigures(t *testing.T) string {
	var b strings.Builder
	writeHeader(&b, "Load", "Four groups", "One group", "Times better")
	moderate := groupRow(t, "latency_p99")
	writeRound(&b, "200 sends per second: the nodes' CPU time for each, µs", cpuRow(groupRow(t, lowRate+"_p99")))
	writeRound(&b, "2,000 sends per second: the nodes' CPU time for each, µs", cpuRow(moderate))
	writeRound(&b, fmt.Sprintf("2,000 sends per second: p99 in %g s, ms", moderate.DurationS), moderate)
	writeRound(&b, "Copies per second, with ten subscribers", groupRow(t, "topic-10"))
	writeRound(&b, "Messages per second, end to end", groupRow(t, "e2e"))
	return b.String()
}

// deployFigures says what one mail group gains.
func deployFigures(t *testing.T) string {
	countSavedCores := func(workload string, rate float64) float64 {
		r := cpuRow(groupRow(t, workload))
		m := r.medianRound()
		return (m.Peer - m.Ours) * rate / 1e6
	}
	topic := groupRow(t, "topic-10")
	return fmt.Sprintf("With one group, three nodes together save %.0f %% of a core at 200 sends per second, and "+
		"%.0f %% at 2,000.\nA topic with ten subscribers reaches %.2f times the rate.\n",
		100*countSavedCores(lowRate+"_p99", 200), 100*countSavedCores("latency_p99", latencyRate),
		topic.medianRound().Ratio)
}

// TestFigures: the documents must have the figures of the comparisons in results/, so that they cannot become outdated.
// Whoever makes SealMQ faster or slower replaces these comparisons with new ones.
func TestFigures(t *testing.T) {
	writeFigures(t, "../README.md", readmeFigures(t))
	writeFigures(t, "../docs/operating/deploy.md", deployFigures(t))
	writeFigures(t, "../docs/concepts/performance.md", rateFigures(t), latencyFigures(t), cloudFigures(t),
		keyFigures(t), callFigures(t), jobFigures(t), interfaceFigures(t), originFigures(t), groupFigures(t))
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
