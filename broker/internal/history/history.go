// Package history records a day of a node's traffic, backlog, health and events, and reports metrics by mailbox.
//
// Nothing here is replicated. A node records the messages of the groups that it leads, and the cluster's health as it
// sees it. Clients merge the records of all nodes.
//
// # Invariants
//
//   - A time without a record is unknown. It is never reported as zero.
//   - Records identify a mailbox only by its ID, and contain no principal.
//   - No failure here stops the node, or keeps it from starting.
//   - The state machine never waits for this package's reads or writes.
package history

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Node is what the history needs from a running node.
type Node interface {
	NowMillis() int64
	// ConfirmedMillis is the time without a forward jump that may still be reverted.
	ConfirmedMillis() int64
	// Status returns the node's view of the cluster, and the [wire.HealthPeriod.Health] that follows from it.
	Status() (status *wire.ClusterStatusReply, health string)
	// Deliveries counts the messages that the node has delivered since its start.
	Deliveries() uint64
	DiskPercent() uint8
}

// Group is a mail group, whether the node holds it or not.
type Group interface {
	ID() uint16
	MustLead() error
	NowMillis() int64
	WriteOut() error
	Messages() (storage.Reader, io.Closer, error)
	OnTraffic(func(*storage.Mailbox, machine.Traffic))
}

// Files stores encrypted files.
type Files interface {
	List() []string
	Read(name string) ([]byte, error)
	// Write returns fs.ErrClosed once the node has destroyed its keys, or has given up its directory.
	Write(name string, plaintext []byte) error
	Remove(name string) error
}

// Options configures a [Service].
type Options struct {
	Name   string // of the node
	Node   Node
	Groups []Group
	Files  Files
	Logger *slog.Logger

	// Patterns selects the mailboxes that have metrics, and MaxSelected limits their number.
	Patterns    []string
	MaxSelected int
}

// Service is the history of one node.
type Service struct {
	// Metrics collects the metrics by mailbox while Run is running.
	Metrics *Metrics

	o       Options
	store   *store
	sampler *sampler
	watcher *watcher
	unsaved chan struct{} // signals that a save is due
}

// Open reads the saved history, and changes no file. It must be called before the groups start.
func Open(o Options) *Service {
	s := &Service{o: o, store: openStore(o.Files, o.Logger), unsaved: make(chan struct{}, 1)}
	s.Metrics = newMetrics(&s.o)
	s.sampler = &sampler{node: o.Node, store: s.store}
	s.watcher = &watcher{name: o.Name, node: o.Node, store: s.store}
	for _, g := range o.Groups {
		sampled := &groupSampler{Group: g}
		s.sampler.groups = append(s.sampler.groups, sampled)
		g.OnTraffic(func(mb *storage.Mailbox, t machine.Traffic) {
			sampled.tally.add(mb.Number, t)
			s.Metrics.addTraffic(mb, t)
		})
	}
	return s
}

// Run records until ctx ends. Each task has its own goroutine, so that a stalled disk does not hide events.
func (s *Service) Run(ctx context.Context) {
	background.Run(ctx, s.watcher.run, s.takeSamples, s.saveWhenDue, s.Metrics.run)
}

// takeSamples takes a sample at the end of each step. Steps are aligned to the clock, and so are alike on all nodes.
func (s *Service) takeSamples(ctx context.Context) {
	for previous := int64(0); ; {
		now := s.o.Node.NowMillis()
		start := now - now%stepMillis
		if start == previous { // The timer has fired a little early by the node's clock.
			start += stepMillis
		}
		end := start + stepMillis
		if beat.Sleep(ctx, time.Duration(end-now)*time.Millisecond) != nil {
			return
		}
		late := s.o.Node.NowMillis() - end
		if max(late, -late) > stepMillis/2 || previous != 0 && start != previous+stepMillis {
			s.sampler.discardCounts() // After a clock step or a stall, the counts belong to no single step.
			previous = 0
			continue
		}
		previous = start
		s.sampler.sampleStep(ctx, start)
		if s.watcher.changed.Swap(false) || end%minuteMillis == 0 {
			background.Signal(s.unsaved)
		}
	}
}

// saveWhenDue drops the expired hours and saves the history at each signal, until ctx ends.
func (s *Service) saveWhenDue(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.unsaved:
			s.store.dropOldHours(s.o.Node.ConfirmedMillis())
			s.store.save()
		}
	}
}

// Finish records an orderly stop, and saves the history. Run must have returned, and the groups must still be open.
func (s *Service) Finish() {
	now := s.o.Node.NowMillis()
	s.sampler.sampleRest(now)
	s.store.addEvent(wire.HistoryEvent{TimeMillis: now, Node: s.o.Name, Kind: wire.HistoryStopped})
	s.store.save()
}

// Erase removes mailboxes from the history in memory and on disk.
func (s *Service) Erase(mailboxes [][16]byte) error { return s.store.erase(mailboxes) }
