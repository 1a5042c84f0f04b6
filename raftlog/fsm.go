package raftlog

import (
	"errors"
	"io"
	"slices"

	"github.com/hashicorp/raft"
)

// Entry is a committed entry that is passed to the state machine. Data must not be modified.
type Entry struct {
	Index, Term uint64
	Data        []byte
}

// Applied identifies the last entry that a state machine has applied. Config is the group's configuration as of
// ConfigIndex. It is opaque to the state machine.
type Applied struct {
	Index, Term, ConfigIndex uint64
	Config                   []byte
}

// Machine is the state machine to which a group applies its entries. It persists its state across restarts. After a
// restart it receives every entry after DurableApplied again, and must skip the entries that it has already applied.
type Machine interface {
	// Apply applies a batch of entries in order and returns one result per entry. A nil slice means that all results
	// are nil. Apply is called from one goroutine per group.
	//
	// config is not nil if the batch ends with a configuration change, and must be stored atomically with its Index
	// and Term. entries may then be empty. A configuration never precedes an entry of the same batch, so the state
	// machine may persist its state after any entry, with the configuration that it already has.
	Apply(entries []Entry, config *Applied) []any
	// Applied returns the last applied entry, whether or not its effects are durable.
	Applied() Applied
	// DurableApplied returns the last applied entry whose effects would survive a crash. Raft restarts from there.
	DurableApplied() Applied
}

// fsm gives Raft's committed entries to the machine.
type fsm struct {
	machine Machine
	logs    *logStore
	stop    <-chan struct{}
	// ended is set once the machine has missed an entry: it then gets none of the later ones.
	ended bool
}

var _ raft.BatchingFSM = (*fsm)(nil)

// outcome is what the Raft future of an entry returns.
type outcome struct {
	result any
	term   uint64
	// notApplied is set if the machine did not get the entry, because the group stopped before the entry was durable
	// here.
	notApplied bool
}

// Apply applies one entry.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries, once they are durable on this node. Raft passes only commands and configurations. Each
// configuration ends a call of [Machine.Apply].
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	if f.ended || !f.logs.unsynced.awaitDurable(logs[len(logs)-1].Index, f.stop) {
		f.ended = true
		return slices.Repeat([]any{outcome{notApplied: true}}, len(logs))
	}
	outcomes := make([]any, 0, len(logs))
	start := 0
	for i, l := range logs {
		if l.Type != raft.LogCommand || i == len(logs)-1 {
			outcomes = f.applyRun(outcomes, logs[start:i+1])
			start = i + 1
		}
	}
	return outcomes
}

// applyRun applies entries of which only the last may be a configuration, and appends their outcomes.
func (f *fsm) applyRun(outcomes []any, logs []*raft.Log) []any {
	entries := make([]Entry, 0, len(logs))
	var config *Applied
	for _, l := range logs {
		if l.Type == raft.LogCommand {
			entries = append(entries, Entry{Index: l.Index, Term: l.Term, Data: l.Data})
		} else {
			config = &Applied{Index: l.Index, Term: l.Term, ConfigIndex: l.Index, Config: l.Data}
		}
	}
	results := f.machine.Apply(entries, config)
	if results != nil && len(results) != len(entries) {
		panic("raftlog: the state machine did not return one result per entry")
	}
	f.logs.markApplied(logs[len(logs)-1].Index)

	for i, l := range logs {
		o := outcome{term: l.Term}
		if i < len(results) {
			o.result = results[i]
		}
		outcomes = append(outcomes, o)
	}
	return outcomes
}

// Snapshot returns a snapshot of the last applied entry. Its Persist waits until that entry is durable in the machine.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	return &flushBarrier{machine: f.machine, index: f.machine.Applied().Index, stop: f.stop}, nil
}

// Restore always fails, because a node receives state through a snapshot transfer and never through Raft.
func (f *fsm) Restore(io.ReadCloser) error {
	return errors.New("restoring a state machine through Raft is not supported")
}
