// Peers puts the load of `sealmq bench` on other brokers, and compares them with SealMQ.
//
//	peers compare [flags]             alternates between SealMQ and its peers; writes a BenchCompare and a table
//	peers run PEER WORKLOADS [flags]  runs workloads (e2e,latency,send) on a peer or on sealmq; writes BenchRuns
//	peers interfaces [flags]          times each interface beside its peer; writes BenchCompares and tables
//	peers plot [flags] FILES          draws charts of BenchRun documents, or of one BenchCompare
//
// The peer no-broker is not a broker. It does only the minimum work that SealMQ's guarantees require, which shows what
// those guarantees cost on a machine and how far the brokers are from that limit.
//
// The program starts everything that it compares, on 127.0.0.1 and in temporary directories, and stops it at the end.
//
// All comparisons follow these rules:
//
//   - Every broker gets the same bodies from the same load generator. A message counts when the broker's own client
//     reports it as acknowledged. The peer's settings state whether such a message survives a power cut.
//   - No process is pinned to a CPU, because the processes of most brokers cannot be shared out evenly.
//   - Each measurement is preceded by a pause, so that the previous load does not affect it.
//   - A peer is configured as its documentation recommends for throughput. Of several configurations, the fastest is
//     used.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/sealmq/sealmq/bench"
)

// peer is a broker that SealMQ is compared with.
type peer struct {
	name       string
	settings   string // for people
	start      func(context.Context, *servers) (bench.Target, error)
	sealmq     bool // it is SealMQ, and so needs its binary
	priorities bool // its sender is a bench.PrioritySender
	calls      bool // it is a bench.CallTarget
	requests   bool // it is a bench.RequestTarget
	jobs       bool // it is a bench.JobTarget
	onlyJobs   bool // it has no mailboxes
	noBroker   bool // it can only send
	ifNamed    bool // it is compared only if --peers names it
}

var peers = []peer{
	{name: "nats-r3-sync", settings: "3 servers, fsync before each acknowledgement",
		start: startNATS(natsOptions{syncAlways: true}), calls: true},
	{name: "nats-r3-default", settings: "3 servers, fsync every 2 minutes: a power cut loses acknowledged messages",
		start: startNATS(natsOptions{}), calls: true},
	{name: "nats-r3-tls-aes", settings: "3 servers, fsync before each acknowledgement, TLS, encrypted files",
		start: startNATS(natsOptions{syncAlways: true, sealed: true}), calls: true},
	{name: "rabbitmq-quorum-1",
		settings: "quorum queues on 1 node, fsync, consumers' acks unconfirmed, metrics each minute",
		start:    startRabbitMQ(1), priorities: true},
	{name: "rabbitmq-quorum-3",
		settings: "quorum queues on 3 nodes, fsync, consumers' acks unconfirmed, metrics each minute",
		start:    startRabbitMQ(3), priorities: true},
	{name: "redis-streams", settings: "1 server without a replica, fsync before each answer", start: startRedis},
	{name: "no-broker", settings: "3 processes that seal, write and fsync what comes over TLS, and nothing else",
		start: startNoBroker, noBroker: true, ifNamed: true},
	{name: "sealmq-one-group", settings: "one mail group",
		start: startSealMQ("--groups", "1"), sealmq: true, priorities: true, calls: true, requests: true, jobs: true,
		ifNamed: true},
	{name: "river", settings: "fsync, jobs completed in the handler's transaction",
		start: startRiver, jobs: true, onlyJobs: true, ifNamed: true},
}

// findPeer returns the peer with a name, or nil.
func findPeer(name string) *peer {
	if name == ours {
		return &sealmqPeer
	}
	if i := slices.IndexFunc(peers, func(p peer) bool { return p.name == name }); i >= 0 {
		return &peers[i]
	}
	return nil
}

// supports reports whether the peer has the feature that a workload measures.
func (p *peer) supports(workload string) bool {
	switch {
	case strings.HasPrefix(workload, "job-"):
		return p.jobs
	case p.onlyJobs:
		return false
	case workload == bench.DrainPriorities:
		return p.priorities
	case workload != bench.PeerWorkload(workload):
		return p.name == ours
	case strings.HasPrefix(workload, "request-"):
		return p.requests
	case slices.ContainsFunc(bench.CallWorkloads(), func(w bench.Workload) bool { return w.Name == workload }):
		return p.calls
	}
	return true
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	forgetSealMQVariables()
	if err := run(ctx, os.Args[1:]); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// forgetSealMQVariables keeps the user's settings and credentials from the nodes, commands and clients of a benchmark.
func forgetSealMQVariables() {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "SEALMQ_") {
			os.Unsetenv(name)
		}
	}
}

var errUsage = errors.New(
	"specify a command: compare [flags], run PEER WORKLOADS [flags], interfaces [flags], or plot [flags] FILES")

func run(ctx context.Context, args []string) error {
	switch {
	case len(args) > 0 && args[0] == "compare":
		return compare(ctx, args[1:])
	case len(args) > 0 && args[0] == "interfaces":
		return compareInterfaces(ctx, args[1:])
	case len(args) > 0 && args[0] == "node":
		return runNode(args[1:])
	case len(args) > 0 && args[0] == "delay":
		return bench.ServeDelay(args[1:])
	case len(args) > 2 && args[0] == "run":
		return runPeer(ctx, args[1], args[2], args[3:])
	case len(args) > 0 && args[0] == "plot":
		return drawPlots(args[1:])
	}
	return errUsage
}
