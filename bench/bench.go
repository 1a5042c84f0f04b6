// Package bench puts the same load on SealMQ and on other brokers, and reports what it measured.
//
// It knows workloads, clocks, histograms and how to read what a process has used. It must not know how a broker works
// inside: a workload uses only a [Target], so that it is written once for all brokers.
//
// The files are
//
//	bench                      what a broker under load is, the workloads and their settings
//	load, receive              messages on their way in and out
//	stamp                      how a received message is recognised
//	measure                    runs, and what is used in them
//	send, e2e, drain, ...      a file for each workload
//	sealmq, nodes              our own cluster
//	again, profile             where its time goes
//	machine, usage, placement  the machine
//	report, compare, versus    the results
//
// Laws:
//
//   - No figure is assumed: what was not measured is absent from the report.
//   - A message counts in the run in which it is acknowledged. Its latency begins when it is handed to the client. At a
//     fixed rate it begins when the message was due, so that a stall counts for every message that it delays.
//   - The limits of the machine are measured together with the load, on the same disk and in the same minute.
//   - Bodies and choices are random. The report names the random seed.
package bench

import (
	"context"
	"fmt"
	"time"
)

// Target is a broker under load. Its methods are called from one goroutine.
type Target interface {
	// Open connects and makes sure that this many mailboxes exist and take messages. It may be called again for more.
	Open(ctx context.Context, mailboxes int) error
	// Sender returns a sender with its own connection, which can send to all of the mailboxes.
	Sender(ctx context.Context) (Sender, error)
	// Receiver returns a receiver for one of the mailboxes.
	Receiver(ctx context.Context, mailbox int) (Receiver, error)
	Close() error
}

// PatternTarget is a broker that can give one receiver the messages of many mailboxes.
type PatternTarget interface {
	Target
	// PatternReceivers returns a few receivers that together get the messages of all mailboxes.
	PatternReceivers(ctx context.Context) ([]Receiver, error)
}

// Sender sends without waiting. Send may be called by several goroutines.
type Sender interface {
	// Send hands a message to the client. done is called once with the result, which is nil when the broker has
	// acknowledged the message. The caller does not change body before that. If key is empty, the client chooses the
	// id.
	Send(ctx context.Context, mailbox int, body []byte, key string, done func(error))
	Close() error
}

// Receiver receives messages. One goroutine calls Receive while another calls Ack.
type Receiver interface {
	// Receive waits for messages; it may return none when it has waited for a while.
	Receive(ctx context.Context, most int) ([]Received, error)
	// Ack returns when the broker has confirmed all acks, or at once if the broker does not confirm them.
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
	// Run loads a target and reports; it closes the target.
	Run func(context.Context, Target, Options) (*Report, error)
	// Own means that the workload stops nodes or changes them, and so needs a cluster that the benchmark started.
	Own bool
	// Fills means that the workload builds up a backlog, Receives that it receives its messages.
	Fills, Receives bool

	// Unused are shared flags that this workload does not take.
	Unused []string
	// Define adds the flags that only this workload has. It may be nil.
	Define func(*Options, Flags)

	// Defaults of this workload.
	Rate      int
	Mailboxes int
	Backlog   string
}

// Workloads returns all workloads.
func Workloads() []Workload {
	return []Workload{
		{
			Name: "send", Short: "Send messages", Run: Send,
			Long: "Every sender keeps --inflight messages unanswered, to random mailboxes.",
		},
		{
			Name: "e2e", Short: "Send, receive and acknowledge messages", Run: EndToEnd, Receives: true,
			Long: `Every sender keeps --inflight messages on their way to a receiver and back. Every
mailbox has one receiver, which checks each message and acknowledges it. A message
counts when its acknowledgement is confirmed. Its latency ends when the receiver has it.`,
		},
		{
			Name: "patterns", Short: "Receive from many mailboxes by pattern", Run: Patterns, Receives: true,
			Mailboxes: 1000,
			Long: `Like e2e, but a few subscriptions by pattern receive from all mailboxes. The warm-up
begins when they have opened the first message of each sender to each mailbox.`,
		},
		{
			Name: "latency", Short: "Send messages at a fixed rate", Run: FixedRate, Rate: latencyRate,
			Long: `Each message is due at a fixed time, even if earlier ones are late. Its latency runs
from that time, so that a stall counts for every message that it delays.`,
		},
		{
			Name: "drain", Short: "Receive a large backlog", Run: Drain, Own: true, Fills: true, Receives: true,
			Backlog: "1GiB", // more than a node keeps in memory
			Unused:  []string{"rate", "duration", "warmup"},
			Long: `Fills the mailboxes with --backlog of messages, makes the system drop the nodes' files
from its memory, and then receives and acknowledges everything. With a --journal smaller
than the backlog, most messages have been moved out of it by then. Latency runs from
asking for a message to its acknowledgement.`,
		},
		{
			Name: "mailboxes", Short: "Create many mailboxes", Run: Mailboxes, Own: true, Mailboxes: 100_000,
			Unused: []string{"senders", "inflight", "keyed", "rate", "duration", "warmup"},
			Long: `In every run one client creates --mailboxes more mailboxes with their keys, which it
also stores on disk. Then all nodes are killed and started again, and a client without
these files sends to a sample of the mailboxes and opens the messages. Last, a leader is
killed, and the time runs until a receiver has its first lease.

The first run fills the nodes' caches. What an idle mailbox takes in memory shows in the
slope from there to the last run: try --runs 1 --up-to 1000000, with 25 GB of disk.`,
			Define: func(o *Options, f Flags) {
				f.IntVar(&o.UpTo, "up-to", 0, "add a last run that brings the mailboxes to this number")
				f.IntVar(&o.Bare, "bare", 0, "to save time, create this many of those for --up-to without keys")
			},
		},
		{
			Name: "recover", Short: "Kill nodes under load", Run: Recover, Own: true, Fills: true, Receives: true,
			Rate: latencyRate,
			Long: `Sends at a fixed rate. In every run the node that leads the first mailbox is killed, and
comes back after --duration. Then all nodes are killed at once and started again.
Failover and restart are the longest times that a message waited for its acknowledgement
meanwhile, from the time it was due.

With --kills or --hangs it prints the distribution of that many failovers instead. Each
lasts from the loss of the leader until every sender has a new message acknowledged, and
the next begins when the node has caught up. Nodes have the Raft timeout of clusters on
several hosts.`,
			Define: func(o *Options, f Flags) {
				f.IntVar(&o.Kills, "kills", 0, "number of leaders to kill, one after the other")
				f.IntVar(&o.Hangs, "hangs", 0, "number of leaders to suspend, as if their hosts hung")
			},
		},
		{
			Name: "idle", Short: "Leave nodes idle after a backlog", Run: Idle, Own: true, Fills: true, Receives: true,
			Backlog: "1GiB", Unused: []string{"rate", "warmup", "runs"},
			Long: `Sends --backlog of messages, receives them all, and leaves the nodes alone for --rest.
It prints the memory of each node and its disk space beyond the reserve, and the part of
a core that it then takes in --duration.`,
			Define: func(o *Options, f Flags) {
				f.DurationVar(&o.Rest, "rest", time.Minute, "time between the last message and the measurement")
			},
		},
		{
			Name: "backup", Short: "Back up and restore a backlog", Run: Backup, Own: true, Fills: true, Receives: true,
			Rate: latencyRate, Backlog: "1GiB",
			Long: `Fills the mailboxes with --backlog of messages. Every run sends at a fixed rate for
--duration, makes a first backup beside the same sends and a second one, and copies a
data directory. In the end the cluster is lost, and is restored into one node and into
all, until a receiver has a message. Files are never in the system's memory beforehand.
With three nodes it needs six times the backlog on the disk.`,
		},
	}
}

// Check is [Options.Check] with what this workload needs besides.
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
	Size      int           // bytes of a body
	Senders   int           // each with its own connection
	InFlight  int           // unanswered messages of each sender
	Mailboxes int           // chosen uniformly; as many as senders unless set
	Keyed     bool          // ids from application keys instead of counters
	Rate      int           // messages per second of all senders together; 0 is as fast as possible
	Backlog   int64         // bytes of bodies that wait before a run
	Warmup    time.Duration // load before the first run
	Duration  time.Duration // length of a run
	Runs      int
	Seed      uint64

	Kills, Hangs int           // leaders that Recover takes away, in place of its runs
	Rest         time.Duration // for which Idle leaves the nodes alone
	UpTo         int           // mailboxes that an extra run of Mailboxes ends with
	Bare         int           // of these, are made before that run, without keys

	// Usage returns what the target has used so far. It is nil if this process cannot tell.
	Usage func() (Usage, error)
	// Nodes are the target's nodes, for workloads that stop them. It is nil if the benchmark did not start them.
	Nodes *Nodes
	// Measuring is called when the warm-up is over and returns what to call at the end of the last run; it may be nil.
	Measuring func() (stop func() error, err error)
	// Progress prints the current step.
	Progress func(format string, args ...any)
}

// Flags has the methods of a flag set that Define needs. Flag sets of the standard library and of cobra have them.
type Flags interface {
	IntVar(p *int, name string, value int, usage string)
	Uint64Var(p *uint64, name string, value uint64, usage string)
	BoolVar(p *bool, name string, value bool, usage string)
	DurationVar(p *time.Duration, name string, value time.Duration, usage string)
}

// Define adds a flag for every shared setting. The defaults of --mailboxes and --rate are the values that o already
// has.
func (o *Options) Define(f Flags) {
	f.IntVar(&o.Size, "size", 1024, "bytes of a message body")
	f.IntVar(&o.Senders, "senders", 4, "number of senders, each with its own connection")
	f.IntVar(&o.InFlight, "inflight", 500, "unanswered messages per sender")
	f.IntVar(&o.Mailboxes, "mailboxes", o.Mailboxes, "number of mailboxes (as many as senders if not set)")
	f.BoolVar(&o.Keyed, "keyed", false, "send with application keys, as --dedup-key does")
	f.IntVar(&o.Rate, "rate", o.Rate, "messages per second of all senders together; 0 is as fast as possible")
	f.DurationVar(&o.Duration, "duration", 10*time.Second, "length of a run")
	f.DurationVar(&o.Warmup, "warmup", 3*time.Second, "time under load before the first run")
	f.IntVar(&o.Runs, "runs", 3, "number of runs, one right after the other")
	f.Uint64Var(&o.Seed, "seed", 1, "random seed for bodies and choices")
}

// Check sets defaults, and refuses settings with which nothing can be measured.
func (o *Options) Check() error {
	if o.Mailboxes == 0 {
		o.Mailboxes = o.Senders
	}
	for _, n := range []struct {
		name  string
		value int
	}{
		{"size", o.Size}, {"senders", o.Senders}, {"inflight", o.InFlight}, {"mailboxes", o.Mailboxes},
		{"runs", o.Runs},
	} {
		if n.value <= 0 {
			return fmt.Errorf("%s must be above zero", n.name)
		}
	}
	if o.Duration <= 0 || o.Warmup < 0 || o.Rate < 0 || o.Backlog < 0 {
		return fmt.Errorf("duration must be above zero, and warmup, rate and backlog must not be negative")
	}
	if o.Kills < 0 || o.Hangs < 0 || o.Rest < 0 {
		return fmt.Errorf("kills, hangs and rest must not be negative")
	}
	if o.UpTo != 0 && o.UpTo <= o.Runs*o.Mailboxes {
		return fmt.Errorf("up-to must be above the %d mailboxes that the runs make", o.Runs*o.Mailboxes)
	}
	if o.Bare < 0 || o.Bare > 0 && o.Bare >= o.UpTo-o.Runs*o.Mailboxes {
		return fmt.Errorf("bare must be less than what up-to adds, and not negative")
	}
	if o.Progress == nil {
		o.Progress = func(string, ...any) {}
	}
	return nil
}
