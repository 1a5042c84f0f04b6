// Package backups schedules, writes and monitors the backups of a running cluster. Package internal/backup has their
// format.
//
// The nodes coordinate through one row of the control group, the backup row ([storage.Backups]), so a new leader
// continues where the previous one stopped. A run is one attempt to make a backup:
//
//  1. The leader of the control group writes the run into the row, with a node and a new ID, the point (schedule.go).
//  2. The chosen node has the leaders of all groups append the point to their logs at one instant (cut.go). Failing
//     that, each does so on its own (runner.go). Each replica keeps its rows as of that entry (points.go).
//  3. The chosen node writes the backup (writer.go). It reads each group from its own replica (replica_reader.go), or
//     from that of another node, which is called a loan (loan_reader.go, lender.go).
//  4. The leader polls that node, and records the backup in the row or assigns the run to the next node.
//
// Independently of runs, the leader ships the ledger (ledger.go), and every node tests the destination.
//
// Only the leader of the control group changes the row, in updateRow, and a change fails if the row's version has moved
// on. Work that was begun for an earlier state of the row ends with errOvertaken.
package backups

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/throttle"
)

const (
	controlGroup = 0
	// idlePoll is how often loops run that have nothing urgent to do. fastPoll applies while somebody is waiting.
	idlePoll = time.Second
	fastPoll = 20 * time.Millisecond
)

// Options is the configuration of a [Service].
type Options struct {
	Self          string // the name of this node
	Cluster       [16]byte
	Incarnation   uint64
	Groups        int // the number of mail groups
	RaftTimeout   time.Duration
	DigestTimeout time.Duration // how long a replica may take to compute the digest of its rows
	PointTimeout  time.Duration // how long a replica may take to reach a point; 0 selects the default
	ErasureDelay  time.Duration // how long a backup may delay an erasure; 0 selects the default
	Peers         *peerrpc.Client
	Log           *slog.Logger
	// WrapDestination, if a test has set it, wraps each destination that is opened.
	WrapDestination func(destination.Store) destination.Store
	// BeforeCutStep, if a test has set it, is called before the node takes a [peerrpc.CutStep].
	BeforeCutStep func(step uint8)
}

// Service is one node's part in the cluster's backups. It is safe for concurrent use.
type Service struct {
	*env
	runner   *runner
	lender   *lender
	checker  *checker
	initLock chan struct{} // a semaphore of one, held during Init, which waits for other nodes
	trouble  trouble

	mu         sync.Mutex
	report     runReport // the last reply of the writing node, while this node leads
	reportedAt time.Time
}

// New returns the service of a node. Before the node's groups have started, only KeepPoint, Close and the handlers
// other than HandleCut work.
func New(node Node, o Options) *Service {
	o.PointTimeout = cmp.Or(o.PointTimeout, pointTimeout)
	o.ErasureDelay = cmp.Or(o.ErasureDelay, erasureDelay)
	e := &env{node: node, o: o, hourly: throttle.New(o.Log, time.Hour)}
	c := &checker{env: e, trials: make(chan *trial, 1)}
	r := &runner{
		env: e, checker: c, pauser: &pauser{env: e},
		points: map[uint16]*pointRows{}, readers: map[*replicaReader]struct{}{},
	}
	return &Service{env: e, runner: r, lender: &lender{env: e, runner: r}, checker: c, initLock: make(chan struct{}, 1)}
}

// Run does all background work for backups until ctx ends.
func (b *Service) Run(ctx context.Context) {
	background.Run(ctx,
		// These work only on the leader.
		b.scheduleRuns, b.keepLedger, b.recheckLedger, b.replayLedger, b.compareWithBackups, b.checker.collectResults,
		// These work on every node.
		b.runner.run, b.lender.run, b.checker.run, b.checker.joinTrials,
	)
}

// Close releases all rows. Call it after the last entry was applied, and before the stores close.
func (b *Service) Close() { b.runner.releasePoints(func(*pointRows) bool { return false }) }

// env is what all parts of the service share.
type env struct {
	node   Node
	o      Options
	hourly *throttle.Log // for the lines that every backup would repeat while a condition lasts
}

// warnHourly logs a warning at most hourly for each cause, so that a lasting trouble hides no new one.
func (e *env) warnHourly(cause, message string, args ...any) {
	e.hourly.Write(slog.LevelWarn, message+cause, message, args...)
}

// pollInterval returns how often to read the backup row.
func (e *env) pollInterval() time.Duration {
	if e.node.Control().Backups().Destination == "" {
		return idlePoll
	}
	return activePoll
}

// openDestination opens the store at a destination's address. The caller must close it.
func (e *env) openDestination(address string) (destination.Store, error) {
	store, err := destination.Open(address)
	if err == nil && e.o.WrapDestination != nil {
		store = e.o.WrapDestination(store)
	}
	return store, err
}

// whileDestination returns a context that ends when backups get another destination. Without it, work would keep
// waiting for a former destination that is down. The caller must call stop.
func (e *env) whileDestination(ctx context.Context, address string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	watcher := background.NewGroup(ctx)
	watcher.Go(func(ctx context.Context) {
		for background.NextBeat(ctx, activePoll) == nil {
			if e.node.Control().Backups().Destination != address {
				cancel(errOvertaken)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		watcher.Stop()
	}
}
