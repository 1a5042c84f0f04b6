package raftlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// Flusher is a [Machine] that can make its applied state durable on request. For other state machines, a Raft snapshot
// waits until the state becomes durable without a request.
type Flusher interface {
	Flush(ctx context.Context) error
}

// durablePoll is how often a snapshot checks whether a machine that is not a Flusher is durable.
const durablePoll = 250 * time.Millisecond

// snapshots is a store with one snapshot, which is the machine's own durable state. Nothing is ever copied.
type snapshots struct {
	machine Machine
	log     Log
}

var _ raft.SnapshotStore = snapshots{}

// List returns the one snapshot, or none if the machine has nothing durable yet.
func (s snapshots) List() ([]*raft.SnapshotMeta, error) {
	a := s.machine.DurableApplied()
	if a.Index == 0 {
		return nil, nil
	}
	c, err := parseConfiguration(a.Config)
	if err != nil {
		return nil, fmt.Errorf("%w: configuration of the applied state: %w", ErrDamaged, err)
	}
	return []*raft.SnapshotMeta{{
		Version: raft.SnapshotVersionMax, ID: snapshotID(a.Index, a.Term),
		Index: a.Index, Term: a.Term, Configuration: c, ConfigurationIndex: a.ConfigIndex,
	}}, nil
}

func snapshotID(index, term uint64) string { return fmt.Sprintf("%d-%d", term, index) }

// Open returns what a leader sends to a follower that Raft believes to lack entries which were cut. Often the follower
// has them, and Raft has only gone back too far, because answers were lost or the follower had no space for a while. So
// the snapshot has no bytes, and names the first entry of the leader's log. A follower with that entry goes on from
// there; any other needs a snapshot (snapshot_transfer.go).
func (s snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	first := s.log.FirstIndex()
	term, err := s.log.TermOf(first)
	if err != nil {
		return nil, nil, fmt.Errorf("the first entry of the log: %w", err)
	}
	return &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: id, Index: first, Term: term},
		io.NopCloser(bytes.NewReader(nil)), nil
}

// Create returns a sink that accepts no bytes.
func (s snapshots) Create(_ raft.SnapshotVersion, index, term uint64, _ raft.Configuration, _ uint64,
	_ raft.Transport) (raft.SnapshotSink, error) {
	return sink(snapshotID(index, term)), nil
}

type sink string

func (s sink) ID() string    { return string(s) }
func (s sink) Close() error  { return nil }
func (s sink) Cancel() error { return nil }
func (s sink) Write([]byte) (int, error) {
	return 0, errors.New("a Raft snapshot contains no data")
}

// flushBarrier is a snapshot without bytes. To persist it is to wait until the machine is durable up to index.
type flushBarrier struct {
	machine Machine
	index   uint64
	stop    <-chan struct{}
}

// Persist returns when the state is durable.
func (b *flushBarrier) Persist(s raft.SnapshotSink) error {
	if f, ok := b.machine.(Flusher); ok {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		go func() {
			select {
			case <-b.stop:
				cancel()
			case <-ctx.Done():
			}
		}()
		if err := f.Flush(ctx); err != nil {
			return fmt.Errorf("flush the state machine: %w", err)
		}
		if durable := b.machine.DurableApplied().Index; durable < b.index {
			return fmt.Errorf("the state machine is only durable up to %d after a flush at %d", durable, b.index)
		}
		return s.Close()
	}
	tick := time.NewTicker(durablePoll)
	defer tick.Stop()
	for b.machine.DurableApplied().Index < b.index {
		select {
		case <-tick.C:
		case <-b.stop:
			return errStopped
		}
	}
	return s.Close()
}

// Release does nothing: a barrier holds nothing.
func (b *flushBarrier) Release() {}
