package main

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/internal/sys/network"
)

// TestMain also runs the nodes of no-broker, which are this same program.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "node" {
		main()
		return
	}
	os.Exit(m.Run())
}

// TestPeers: every peer must do what the load generator asks of a target. Every message comes through once, from many
// senders at a time, every place becomes free again, and one load can follow another.
func TestPeers(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts every peer")
	}
	for _, p := range peers {
		t.Run(p.name, func(t *testing.T) {
			s := &servers{dir: t.TempDir(), delays: new(bench.Delays), sealmq: defaultSealMQ}
			defer s.stop()
			target, err := p.start(t.Context(), s)
			if err != nil && (strings.Contains(err.Error(), "not installed") || errors.Is(err, fs.ErrNotExist)) {
				t.Skip(err)
			} else if err != nil {
				t.Fatal(err)
			}
			if p.jobs {
				t.Run("jobs", func(t *testing.T) { runJobs(t, target) })
			}
			if p.onlyJobs {
				return
			}
			first := bench.EndToEnd
			if p.noBroker {
				first = bench.Send
			}
			for _, run := range []func(context.Context, bench.Target, bench.Options) (*bench.Report, error){
				first, bench.Send,
			} {
				r, err := run(t.Context(), target, bench.Options{
					Size: 128, Senders: 3, InFlight: 20, Mailboxes: 7, Duration: 500 * time.Millisecond, Runs: 2,
					Usage: s.usage,
				})
				if err != nil {
					t.Fatal(err)
				}
				if s.version == "" || r.Runs[0].Messages == 0 || r.Runs[1].Messages == 0 ||
					r.Runs[1].CPUPerMillion == 0 {
					t.Errorf("%q: %+v", s.version, r.Runs)
				}
			}
		})
	}
}

// runJobs runs the workloads of jobs, which fail unless each job takes effect once.
func runJobs(t *testing.T, target bench.Target) {
	for _, w := range bench.JobWorkloads() {
		o := bench.Options{Size: 128, Rate: w.Rate, Duration: 200 * time.Millisecond, Runs: 1}
		r, err := w.Run(t.Context(), target, o)
		if err != nil && strings.Contains(err.Error(), "not installed") {
			t.Skip(err)
		}
		if err != nil || r.Runs[0].Messages == 0 {
			t.Fatalf("%s: %+v, %v", w.Name, r, err)
		}
	}
}

// TestCompareHasAPlaceForItsResult: a comparison takes long. So it must create the directory for its result before it
// begins, or fail.
func TestCompareHasAPlaceForItsResult(t *testing.T) {
	dir := t.TempDir()
	stopped, stop := context.WithCancel(t.Context())
	stop()
	err := compare(stopped, []string{"--sealmq", os.Args[0], "--out", filepath.Join(dir, "new", "a.json")})
	if _, missing := os.Stat(filepath.Join(dir, "new")); missing != nil {
		t.Errorf("%v, then %v", missing, err)
	}
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	err = compare(stopped, []string{"--sealmq", os.Args[0], "--out", filepath.Join(file, "a.json")})
	if err == nil || !strings.Contains(err.Error(), file) {
		t.Errorf("got %v", err)
	}
}

func TestCommandsOfAComparison(t *testing.T) {
	c := comparison{sealmq: "sealmq", self: "peers", workloads: []string{"drain", bench.DrainPriorities, "topic-10"},
		duration: time.Second, backlog: 1 << 20}
	c.peers = []string{"nats-r3-sync", "redis-streams"}
	const flags = " --runs 1 --size 65536 --mailboxes 4 --inflight 128 --duration 1s --warmup 0s --backlog 1048576"
	for _, test := range []struct{ name, beside, want string }{
		{ours, "nats-r3-sync", "peers run sealmq drain,drain-priorities,topic-10 --sealmq=sealmq" + flags},
		{"nats-r3-sync", ours, "peers run nats-r3-sync drain,topic-10 --machine=false" + flags},
		{ours, "redis-streams", "peers run sealmq drain,drain-priorities --sealmq=sealmq" +
			strings.Replace(flags, " --duration 1s --warmup 0s", "", 1)},
	} {
		workloads := c.workloadsOf(test.name, []string{test.name, test.beside})
		if got := strings.Join(c.command(test.name, workloads, 64<<10, 4), " "); got != test.want {
			t.Errorf("got\n%s\nwant\n%s", got, test.want)
		}
	}
}

func TestAPeersPublishStandsForAllRoutes(t *testing.T) {
	c := comparison{workloads: splitWorkloads("topics"), peers: []string{"nats-r3-default"}}
	for name, want := range map[string]string{
		ours:       "topic-10,topic-10-senders,topic-10-fanout,topic-1,topic-1-senders,topic-1-fanout",
		c.peers[0]: "topic-10,topic-1",
	} {
		workloads := c.workloadsOf(name, []string{ours, c.peers[0]})
		if got := c.command(name, workloads, 1024, 4)[3]; got != want || len(workloads) != 6 {
			t.Errorf("%s runs %s for %v", name, got, workloads)
		}
	}
}

func TestOnlyTopicsChangeTheirOrder(t *testing.T) {
	workloads := splitWorkloads("topic-10,topic-10-senders,latency,send,topic-1,topic-1-fanout")
	reverseTopics(workloads)
	if got := strings.Join(workloads, ","); got != "topic-10-senders,topic-10,latency,send,topic-1-fanout,topic-1" {
		t.Error(got)
	}
}

func TestFlagsReachOnlyTheWorkloadsThatUseThem(t *testing.T) {
	r, err := newSession(&sealmqPeer, []string{"send", "single", "receive-16"}, []string{"--rate", "7"})
	if err != nil {
		t.Fatal(err)
	}
	send, single, receive := r.loads[0].options, r.loads[1].options, r.loads[2].options
	if send.Rate != 7 || single.Rate != 0 || send.Backlog != 0 || receive.Backlog != defaultBacklog {
		t.Errorf("%+v", r.loads)
	}
}

func TestOnlyAFixedRateHasTheDurationOfLatency(t *testing.T) {
	c := comparison{duration: time.Second, latencyDuration: time.Minute}
	workloads := []string{"e2e", "latency", "single", "job-latency", "job-rate"}
	r, err := newSession(&sealmqPeer, workloads, c.loadFlags(workloads, 1024, 4))
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []time.Duration{time.Second, time.Minute, time.Second, time.Minute, time.Second} {
		if got := r.loads[i].options.Duration; got != want {
			t.Errorf("%s lasts for %v, not %v", workloads[i], got, want)
		}
	}
}

func TestWrongArguments(t *testing.T) {
	for args, want := range map[string]string{
		"compare stray --rounds 1":                       `unexpected argument "stray"`,
		"compare --workloads nope":                       `no workload "nope"`,
		"compare --workloads drain --backlog 0":          "backlog must be above zero",
		"run nats-r3-sync drain-priorities":              "does not support drain-priorities",
		"run redis-streams topic-10":                     "does not support topic-10",
		"run nats-r3-sync topic-10-senders":              "does not support topic-10-senders",
		"run nats-r3-sync request-shared":                "does not support request-shared",
		"compare --duration -1s":                         "duration must be above zero",
		"compare --workloads send --latency-duration 1s": "--latency-duration does not apply to send",
		"compare --latency-duration -1s":                 "duration must be above zero",
		"compare --workloads single,e2e":                 "e2e must come before single",
		"run river send":                                 "does not support send",
		"run nats-r3-sync job-rate":                      "does not support job-rate",
		"run nats-r3-sync e2e-keys":                      "does not support e2e-keys",
		"run no-broker single --senders 2":               "--senders does not apply to single",
		"run no-broker send stray --senders 2":           `unexpected argument "stray"`,
	} {
		if err := run(t.Context(), strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", args, err)
		}
	}
}

// TestNoBrokerNodeOutlivesAConnection: a sender has its answer from two nodes, so it may leave while the third still
// writes its frame.
func TestNoBrokerNodeOutlivesAConnection(t *testing.T) {
	c, err := makeCertificate(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	config, err := nodeTLS(c)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		if l, err := dial(listener.Addr().String(), config, asFollower); err == nil {
			l.send([]byte{1, 0, 0, 0, 'x', 255, 255, 255, 127}) // The second frame is too long, and ends it.
			io.Copy(io.Discard, l)
			l.Close()
		}
	}()
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	n := &node{tls: config}
	err = n.serve(newLink(accepted, func(c net.Conn) *tls.Conn { return tls.Server(c, config) }))
	if len(n.waiting) != 1 {
		t.Fatalf("%d frames wait after %v", len(n.waiting), err)
	}
	n.waiting[0].done()
}
