// Package bench puts the same load on SealMQ and on other brokers, and reports the measurements.
//
// A workload uses only the [Target] interface and must not depend on a broker's internals, so it is written once for
// all brokers.
//
// All measurements follow these rules:
//
//   - A figure that was not measured is absent from the report.
//   - A message counts in the run in which it is acknowledged. Its latency starts when it is handed to the client. At a
//     fixed rate, the latency starts when the message was due, so that a stall counts for every message that it delays.
//   - The machine's limits are measured together with the load, on the same disk and in the same minute.
//   - Bodies and choices are random. The report includes the random seed.
package bench

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/sealmq/sealmq/manage/local"
)

// Target is a broker under load. Its methods are called from one goroutine.
type Target interface {
	// Open connects and ensures that this many mailboxes exist and accept messages. It may be called again to add more.
	Open(ctx context.Context, mailboxes int) error
	// Sender returns a sender with its own connection, which can send to all of the mailboxes.
	Sender(ctx context.Context) (Sender, error)
	// Receiver returns a receiver for one of the mailboxes.
	Receiver(ctx context.Context, mailbox int) (Receiver, error)
	Close() error
}

// PatternTarget is a broker that supports wildcard subscriptions.
type PatternTarget interface {
	Target
	// PatternReceivers returns a few receivers that together get the messages of all mailboxes.
	PatternReceivers(ctx context.Context) ([]Receiver, error)
}

// Sender sends asynchronously. Send is safe for concurrent use.
type Sender interface {
	// Send hands a message to the client. done is called once with the result, which is nil if the broker acknowledged
	// the message. The caller must not modify body until then. If key is empty, the client chooses the ID.
	Send(ctx context.Context, mailbox int, body []byte, key string, done func(error))
	Close() error
}

// PrioritySender is the sender of a broker that has priorities.
type PrioritySender interface {
	Sender
	// SendPriority is like Send for a message with a priority: 0 is low, 1 is normal and 2 is high.
	SendPriority(ctx context.Context, mailbox int, body []byte, key string, priority int, done func(error))
}

// Receiver receives messages. One goroutine calls Receive while another calls Ack.
type Receiver interface {
	// Receive waits for messages. It may return none after a timeout.
	Receive(ctx context.Context, most int) ([]Received, error)
	// Ack returns when the broker has confirmed all acks, or immediately if the broker does not confirm acks.
	Ack(ctx context.Context, messages []Received) error
	Close() error
}

// Received is a message under a lease.
type Received interface{ Body() []byte }

// Workload is one way to load a broker.
type Workload struct {
	Name  string
	Short string
	Long  string
	// Run loads a target, closes it and returns the report.
	Run func(context.Context, Target, Options) (*Report, error)
	// Own means that the workload stops nodes or changes them, and so needs a cluster that the benchmark started.
	Own bool
	// Fills is true if the workload builds up a backlog. Receives is true if it receives its messages.
	Fills, Receives bool

	// Unused lists the shared flags that this workload does not accept.
	Unused []string
	// Define adds the flags that only this workload has. It may be nil.
	Define func(*Options, Flags)
	// CheckOwn checks those flags, and the number of nodes to start. It may be nil.
	CheckOwn func(o *Options, nodes int) error
	// Settings are TOML literals for the configuration of the nodes.
	Settings map[string]string

	// The defaults of this workload.
	Rate      int
	Mailboxes int
	Backlog   string
}

// Workloads returns all workloads.
func Workloads() []Workload {
	return []Workload{
		{
			Name: "send", Short: "Send messages", Run: Send,
			Long: "Each sender keeps --inflight messages in flight to random mailboxes.",
		},
		{
			Name: "e2e", Short: "Send, receive and acknowledge messages", Run: EndToEnd, Receives: true,
			Long: `Each sender keeps --inflight messages in flight to a receiver and back. Each mailbox has
one receiver, which checks and acknowledges every message. A message counts when its
acknowledgement is confirmed. Its latency ends when the receiver gets it.`,
		},
		{
			Name: "patterns", Short: "Receive from many mailboxes with wildcard subscriptions",
			Run: Patterns, Receives: true,
			Mailboxes: 1000,
			Long: `Like e2e, but a few wildcard subscriptions receive from all mailboxes. The warm-up starts
once they have opened the first message from each sender to each mailbox.`,
		},
		{
			Name: "latency", Short: "Send messages at a fixed rate", Run: FixedRate, Rate: latencyRate,
			Long: `Each message is due at a fixed time, even if earlier messages are late. Its latency is
measured from that time, so that a stall counts for every message that it delays.`,
		},
		{
			Name: "single", Short: "Send one message at a time", Run: Single,
			Unused: []string{"senders", "inflight", "mailboxes", "rate"},
			Long: `One sender waits for each answer, so the latency is that of one commit. To see how it
depends on the network and the disks, try --round-trip 1ms --fsync-delay 2ms.`,
		},
		{
			Name: "drain", Short: "Receive a large backlog", Run: Drain, Own: true, Fills: true, Receives: true,
			Backlog: "1GiB", // more than a node keeps in memory
			Unused:  []string{"rate", "duration", "warmup"},
			Long: `Fills the mailboxes with --backlog of messages, evicts the nodes' files from the page
cache, and then receives and acknowledges everything. If --journal is smaller than the
backlog, most messages have been moved out of the journal by then. Latency is measured
from the request for a message to its acknowledgement.`,
			Define: func(o *Options, f Flags) {
				f.BoolVar(&o.Priorities, "priorities", false, "give the messages three priorities in turn")
			},
		},
		{
			Name: "mailboxes", Short: "Create many mailboxes", Run: Mailboxes, Own: true, Mailboxes: 100_000,
			Unused: []string{"senders", "inflight", "keyed", "rate", "duration", "warmup"},
			Long: `In each run, one client creates --mailboxes new mailboxes and stores their keys on disk.
Then all nodes are killed and restarted, and a client without those key files sends to a
sample of the mailboxes and opens the messages. Finally, a leader is killed, and the time
until a receiver gets its first lease is measured.

The first run fills the nodes' caches. The growth from there to the last run shows the
memory that an idle mailbox uses. Try --runs 1 --up-to 1000000, with 25 GB of disk.`,
			Define: func(o *Options, f Flags) {
				f.IntVar(&o.UpTo, "up-to", 0, "add a final run that raises the number of mailboxes to this value")
				f.IntVar(&o.Bare, "bare", 0, "to save time, create this many of the mailboxes for --up-to without keys")
			},
		},
		{
			Name: "connections", Short: "Connect many services", Run: Connections, Own: true, Receives: true,
			Rate: 200, Mailboxes: 10_000, Unused: []string{"senders", "keyed", "groups"}, CheckOwn: checkConnections,
			Settings: map[string]string{ // as init writes them for nodes on separate hosts
				"limits.connections": strconv.Itoa(local.SharedConnections), "limits.share": `"25%"`,
			},
			Long: `Starts a service for each of --mailboxes, with its own certificate, grant and connection.
Each service subscribes to its mailbox. Together they send --rate messages per second,
each to its own mailbox. Latency ends when the subscription gets the message.

After the last run, the command prints the memory per connection, which is how much more
the leader uses than the smallest node. With fewer than 1,000 services, that is mostly
noise. Then it kills the leader, so that all services reconnect, and prints when each has
sent and received a message again. The services share this machine's CPUs, so only
--handshakes of them connect at the same time. 10,000 services need 6 GB of memory and an
open file limit of 20,000.`,
			Define: func(o *Options, f Flags) {
				f.IntVar(&o.Handshakes, "handshakes", 256, "most TLS handshakes of all services at the same time")
			},
		},
		{
			Name: "recover", Short: "Kill nodes under load", Run: Recover, Own: true, Fills: true, Receives: true,
			Rate: latencyRate, CheckOwn: (*Options).CheckFailovers,
			Long: `Sends at a fixed rate. In each run, the leader of the first mailbox is killed, and is
restarted after --duration. Then all nodes are killed at once and restarted. The figures
for failover and restart are the longest times that a message waited for its
acknowledgement, measured from when it was due.

With --kills or --hangs, the command prints the distribution of that many failovers
instead. A failover lasts from the loss of the leader until every sender has had a new
message acknowledged. The next one starts when the node has caught up. The nodes use the
Raft timeout of a cluster on several hosts.

--hung-disks and --slow-disks do the same with the leader's disk, on Linux. Such a failover
lasts until the senders' median latency is at most twice what it was before the fault.`,
			Define: func(o *Options, f Flags) {
				f.IntVar(&o.Kills, "kills", 0, "number of leaders to kill, one after the other")
				f.IntVar(&o.Hangs, "hangs", 0, "number of leaders to suspend, as if their hosts hung")
				f.IntVar(&o.HungDisks, "hung-disks", 0, "number of leaders whose fsyncs stop returning")
				f.IntVar(&o.SlowDisks, "slow-disks", 0, "number of leaders whose fsyncs take 400ms longer")
			},
		},
		{
			Name: "idle", Short: "Leave nodes idle after a backlog", Run: Idle, Own: true, Fills: true, Receives: true,
			Backlog: "1GiB", Unused: []string{"rate", "warmup", "runs"},
			Long: `Sends --backlog of messages, receives them all, and leaves the nodes idle for --rest. It
prints each node's memory, its disk space excluding the reserve, and the fraction of a
CPU core that it then uses during --duration.`,
			Define: func(o *Options, f Flags) {
				f.DurationVar(&o.Rest, "rest", time.Minute, "time between the last message and the measurement")
			},
		},
		{
			Name: "backup", Short: "Back up and restore a backlog", Run: Backup, Own: true, Fills: true, Receives: true,
			Rate: latencyRate, Backlog: "1GiB",
			Long: `Fills the mailboxes with --backlog of messages. Each run sends at a fixed rate for
--duration, creates a first backup under the same load, creates a second backup, and copies
a data directory. Finally, the backup is restored to one node and to all nodes, each timed
until a receiver gets a message. Files are evicted from the page cache beforehand. With
three nodes, the workload needs six times the backlog in disk space.

With --every, receivers consume the sends while the backlog waits in other mailboxes. Each
run then sends for --duration without backups, and as long beside scheduled ones.`,
			Define: func(o *Options, f Flags) {
				f.DurationVar(&o.Every, "every", 0, "measure a schedule with this interval instead")
			},
		},
	}
}

// Check runs [Options.Check] and this workload's additional checks.
func (w *Workload) Check(o *Options) error {
	if w.Rate > 0 && o.Rate == 0 {
		return fmt.Errorf("rate must be above zero for this workload")
	}
	if w.Receives {
		return o.checkReceived()
	}
	return o.Check()
}

// Options are the settings of a run.
type Options struct {
	Size      int           // body size in bytes
	Senders   int           // each with its own connection
	InFlight  int           // messages in flight per sender
	Mailboxes int           // chosen uniformly; defaults to the number of senders
	Keyed     bool          // derive IDs from idempotency keys instead of counters
	Rate      int           // total messages per second; 0 is as fast as possible
	Backlog   int64         // bytes of bodies that are queued before a run
	Warmup    time.Duration // load before the first run
	Duration  time.Duration // length of a run
	Runs      int
	Seed      uint64

	Kills, Hangs  int           // leaders that Recover kills or suspends, instead of its usual runs
	Rest          time.Duration // how long Idle leaves the nodes idle
	Every         time.Duration // the interval of the schedule that Backup measures, instead of its usual runs
	UpTo          int           // the number of mailboxes after an extra run of Mailboxes
	Bare          int           // how many of these are created without keys before that run
	Handshakes    int           // how many TLS handshakes the services of Connections have under way at once
	BusyMailboxes int           // the usual number of mailboxes in Growth
	OrderKeys     int           // how many ordering keys the feature "keys" uses
	Blocked       int           // how many messages wait behind another key in the feature "blocked"
	Concurrency   int           // how many handlers drain a Backlog
	Priorities    bool          // whether the messages of Drain have three priorities in turn
	Receivers     int           // how many receivers each mailbox has behind a sidecar
	Polls         int           // how many long polls wait while a sidecar's memory is measured
	LargeBody     int64         // the size of the body that passes through a sidecar while its memory is measured

	// Usage returns the target's resource usage so far. It is nil if this process cannot measure it.
	Usage func() (Usage, error)
	// Nodes are the target's nodes, for workloads that stop them. It is nil if the benchmark did not start them.
	Nodes *Nodes
	// Dirs are the data directories of a target without Nodes. Drain evicts their files from the page cache.
	Dirs []string
	// Measuring, if not nil, is called after the warm-up. The function that it returns is called after the last run.
	Measuring func() (stop func() error, err error)
	// Progress prints the current step.
	Progress func(format string, args ...any)

	// HungDisks and SlowDisks are like Kills. They need DelayDisk, which comes from [Delays.ControlDisks].
	HungDisks, SlowDisks int
	DelayDisk            func(pid int, by time.Duration) error

	drainKeys int // how many ordering keys the messages of a drain have
}

// Flags has the methods of a flag set that Define needs. Flag sets of the standard library and of cobra have them.
type Flags interface {
	IntVar(p *int, name string, value int, usage string)
	Uint64Var(p *uint64, name string, value uint64, usage string)
	BoolVar(p *bool, name string, value bool, usage string)
	DurationVar(p *time.Duration, name string, value time.Duration, usage string)
}

// Define adds a flag for every shared setting. The defaults of --mailboxes and --rate are the current values in o.
func (o *Options) Define(f Flags) {
	f.IntVar(&o.Size, "size", 1024, "size of a message body in bytes")
	f.IntVar(&o.Senders, "senders", 4, "number of senders, each with its own connection")
	f.IntVar(&o.InFlight, "inflight", 500, "messages in flight per sender")
	f.IntVar(&o.Mailboxes, "mailboxes", o.Mailboxes, "number of mailboxes (defaults to the number of senders)")
	f.BoolVar(&o.Keyed, "keyed", false, "send with idempotency keys, as --dedup-key does")
	rate := "total messages per second of all senders"
	if o.Rate == 0 { // a workload with a default rate needs one
		rate += "; 0 is as fast as possible"
	}
	f.IntVar(&o.Rate, "rate", o.Rate, rate)
	f.DurationVar(&o.Duration, "duration", 10*time.Second, "length of a run")
	f.DurationVar(&o.Warmup, "warmup", 3*time.Second, "time under load before the first run")
	f.IntVar(&o.Runs, "runs", 3, "number of consecutive runs")
	f.Uint64Var(&o.Seed, "seed", 1, "random seed for bodies and choices")
}

// Check sets defaults and rejects invalid settings.
func (o *Options) Check() error {
	if o.Mailboxes == 0 {
		o.Mailboxes = o.Senders
	}
	for _, n := range []struct {
		name        string
		value, most int
	}{
		{"size", o.Size, 1 << 30}, {"senders", o.Senders, 1 << 20}, {"inflight", o.InFlight, 1 << 24},
		{"mailboxes", o.Mailboxes, 1 << 30}, {"runs", o.Runs, 1 << 20},
	} {
		if n.value <= 0 {
			return fmt.Errorf("%s must be above zero", n.name)
		}
		if n.value > n.most {
			return fmt.Errorf("%s must be at most %d", n.name, n.most)
		}
	}
	if o.Duration <= 0 {
		return fmt.Errorf("duration must be above zero")
	}
	for _, n := range []struct {
		name     string
		negative bool
	}{
		{"warmup", o.Warmup < 0}, {"rate", o.Rate < 0}, {"backlog", o.Backlog < 0},
		{"kills", o.Kills < 0}, {"hangs", o.Hangs < 0}, {"rest", o.Rest < 0},
		{"hung-disks", o.HungDisks < 0}, {"slow-disks", o.SlowDisks < 0},
	} {
		if n.negative {
			return fmt.Errorf("%s must not be negative", n.name)
		}
	}
	if o.Every != 0 && (o.Every < time.Second || o.Every > o.Duration) {
		return fmt.Errorf("every must be at least 1s, and at most the duration")
	}
	if o.UpTo != 0 && o.UpTo <= o.Runs*o.Mailboxes {
		return fmt.Errorf("up-to must be above the %d mailboxes that the runs create", o.Runs*o.Mailboxes)
	}
	if o.Bare > 0 && o.UpTo == 0 {
		return fmt.Errorf("--bare applies to the mailboxes that --up-to adds, so it needs --up-to")
	}
	if o.Bare < 0 || o.Bare > 0 && o.Bare >= o.UpTo-o.Runs*o.Mailboxes {
		return fmt.Errorf("bare must not be negative, and must be less than the number of mailboxes that up-to adds")
	}
	if o.Progress == nil {
		o.Progress = func(string, ...any) {}
	}
	return nil
}
