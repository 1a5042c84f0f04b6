package node

import (
	"fmt"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/raftlog"
)

// replica is the machine of a group, in the form that package raftlog uses.
type replica struct {
	group   *Group
	applied func()          // called after every run
	entries []machine.Entry // used again by every Apply
}

// Apply applies a run of entries. It works out outcomes only while somebody on this node waits for some.
func (r *replica) Apply(entries []raftlog.Entry, config *raftlog.Applied) []any {
	r.entries = r.entries[:0]
	bytes := 0
	for i := range entries {
		r.entries = append(r.entries, machine.Entry(entries[i]))
		bytes += len(entries[i].Data)
	}
	if r.group.id != controlGroup {
		r.group.node.mailBytes.Add(int64(bytes))
	}
	outcomes, err := r.group.rules.Apply(r.entries, (*machine.Applied)(config), r.group.awaitedEntries.Load() > 0)
	clear(r.entries)
	if err != nil {
		r.group.node.fatal(fmt.Errorf("applying entries to group %d: %w", r.group.id, err))
		return nil
	}
	r.applied()
	results := make([]any, len(entries))
	for i := range outcomes {
		results[i] = outcomes[i]
	}
	return results
}

// Applied returns how far the log is applied.
func (r *replica) Applied() raftlog.Applied { return raftlog.Applied(r.group.rules.Applied()) }

// DurableApplied returns how far the log would still be applied after a power cut.
func (r *replica) DurableApplied() raftlog.Applied {
	a, err := r.group.node.stores.DurableApplied(r.group.id)
	if err != nil {
		r.group.node.fatal(fmt.Errorf("reading the applied index of group %d: %w", r.group.id, err))
	}
	return raftlog.Applied(a)
}
