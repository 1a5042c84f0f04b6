package node

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/raftlog"
)

// Audit returns the state of the audit log on this node.
func (c *Control) Audit() *machine.AuditState { return c.machine.Audit() }

// Record appends an event to the audit log through the leader of the control group. After an error, the event may or
// may not have been written.
func (c *Control) Record(ctx context.Context, command *machine.Audit) (machine.Code, error) {
	call := &peerrpc.RecordAudit{Command: *command}
	err := c.callLeader(ctx, call)
	return call.Code, err
}

// memberships are the configurations of the control group that the audit log may still lack. Every node keeps them, as
// it may be the next to lead. A machine cannot write these events: configurations are opaque to it.
type memberships struct {
	mu      sync.Mutex
	pending []machine.Applied
}

// add queues a configuration for the audit log, unless it is not newer than the last one in the queue.
func (m *memberships) add(at machine.Applied) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.pending); n == 0 || m.pending[n-1].ConfigIndex < at.ConfigIndex {
		m.pending = append(m.pending, at)
	}
}

// pendingAfter forgets the configurations up to an index, and returns the others.
func (m *memberships) pendingAfter(index uint64) []machine.Applied {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending = slices.DeleteFunc(m.pending, func(at machine.Applied) bool { return at.ConfigIndex <= index })
	return slices.Clone(m.pending)
}

// recordAuditEvents runs until ctx ends. While this node leads the control group, it proposes the audit events that no
// request causes: changes of the members, and the counts of each hour.
func (c *Control) recordAuditEvents(ctx context.Context) {
	for background.NextBeat(ctx, reportInterval) == nil {
		log := c.Audit()
		changes := c.memberships.pendingAfter(log.Members)
		if c.MustLead() != nil {
			continue
		}
		for _, at := range changes {
			if _, err := c.Commit(ctx, membersCommand(at)); err != nil {
				break // until the next look
			}
		}
		if log.DueMillis != 0 && log.DueMillis <= c.NowMillis() {
			c.Commit(ctx, new(machine.Tick))
		}
	}
}

// membersCommand returns the audit command that records the voters and the other replicas of a Raft configuration.
func membersCommand(at machine.Applied) *machine.Audit {
	voters, others := raftlog.Replicas(at.Config)
	detail := "voters=" + strings.Join(voters, ",")
	if len(others) > 0 {
		detail += " others=" + strings.Join(others, ",")
	}
	return &machine.Audit{Act: audit.Act{Kind: audit.Members, Detail: detail}, Members: at.ConfigIndex}
}
