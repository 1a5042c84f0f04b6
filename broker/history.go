package broker

import (
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/history"
	"github.com/sealmq/sealmq/wire"
)

// The default and the maximum of [Options.MaxMetricsMailboxes].
const (
	DefaultMetricsMailboxes = 200
	MaxMetricsMailboxes     = 10_000
)

// maxMetricsPatterns limits [Options.MetricsMailboxes].
const maxMetricsPatterns = 100

// CheckMetricsPatterns returns an error unless patterns is a valid value of [Options.MetricsMailboxes].
func CheckMetricsPatterns(patterns []string) error {
	if len(patterns) > maxMetricsPatterns {
		return fmt.Errorf("must have at most %d patterns", maxMetricsPatterns)
	}
	for _, pattern := range patterns {
		if wire.CheckPattern(pattern) != nil {
			return fmt.Errorf("%q is not a mailbox name or a pattern like billing.* or billing.>", pattern)
		}
	}
	return nil
}

// checkMetrics validates the options that select the mailboxes with metrics of their own.
func (o *Options) checkMetrics() error {
	if err := CheckMetricsPatterns(o.MetricsMailboxes); err != nil {
		return &ConfigError{Option: "metrics.mailboxes", Reason: err.Error()}
	}
	if o.MaxMetricsMailboxes < 1 || o.MaxMetricsMailboxes > MaxMetricsMailboxes {
		return &ConfigError{Option: "metrics.max_mailboxes",
			Reason: fmt.Sprintf("must be from 1 to %d", MaxMetricsMailboxes)}
	}
	return nil
}

// openHistory connects the history to a node that has not started yet.
func (b *Broker) openHistory() {
	o := history.Options{
		Name: b.o.Node, Node: historyNode{b}, Files: b.node.Keys().HistoryFiles(), Logger: b.log,
		Patterns: b.o.MetricsMailboxes, MaxSelected: b.o.MaxMetricsMailboxes,
	}
	for _, g := range b.node.MailGroups() {
		o.Groups = append(o.Groups, g)
	}
	b.history = history.Open(o)
	b.node.Erasures().OnErase(b.history.Erase)
}

// historyNode implements [history.Node].
type historyNode struct{ *Broker }

func (h historyNode) NowMillis() int64   { return h.node.NowMillis() }
func (h historyNode) Deliveries() uint64 { return h.server.Deliveries() }

func (h historyNode) ConfirmedMillis() int64 {
	return h.NowMillis() - h.node.TimeState().Held.Milliseconds()
}

func (h historyNode) DiskPercent() uint8 {
	d := h.node.Disk()
	return uint8(100 * max(d.Total-d.Free, 0) / max(d.Total, 1))
}

func (h historyNode) Status() (*wire.ClusterStatusReply, string) {
	s := h.server.Status()
	switch {
	case s.Health == wire.HealthNoQuorum:
	case slices.ContainsFunc(s.Groups, func(g wire.GroupStatus) bool { return g.Leader == "" }),
		h.node.BelowFloor():
		return s, "no_leader"
	case h.node.FullMember() != "":
		return s, "full"
	case h.node.Backups().Closed():
		return s, "closed"
	case h.node.TimeState().Ahead > maxTimeAhead:
		return s, "time_ahead"
	}
	return s, s.Health.String()
}
