package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// HistoryRetention is how far back the nodes keep their history.
const HistoryRetention = wire.HistoryMillis * time.Millisecond

// HealthUnknown is the health of a [HealthPeriod] of which no node that has answered has a record.
const HealthUnknown = "unknown"

// HistoryOptions selects a part of the history.
type HistoryOptions struct {
	Mailbox string        // empty for the whole cluster
	Since   time.Duration // how far to go back; the default and the maximum are [HistoryRetention]
	Points  int           // about how many points are wanted at most; the default is 120, and the maximum is 250
	Until   time.Time     // where the history ends, and from where Since counts; the default is now
}

// History is what the nodes have recorded. Its lists begin with the oldest item.
type History struct {
	From, Until time.Time
	Step        time.Duration
	Points      []HistoryPoint // one for each step
	Periods     []HealthPeriod // they cover the whole time; nil for a mailbox
	Events      []HistoryEvent // nil for a mailbox
	Missing     []MissingNode
}

// Coverage says how much of a [HistoryPoint] was recorded.
type Coverage string

// The values of [HistoryPoint.Coverage].
const (
	CoverageFull    Coverage = "full"
	CoveragePartial Coverage = "partial" // some groups or some time are missing, so the values may be too low
	CoverageNone    Coverage = "none"    // the values are unknown
)

// HistoryPoint has the traffic and the peak backlog of one step.
type HistoryPoint struct {
	Time     time.Time
	Length   time.Duration // the last point can be shorter than a step
	Coverage Coverage

	Sent, Acked, Failed uint64
	Backlog             uint64 // messages that are ready, leased, delayed or behind their ordering key
	Dead, Bytes         uint64

	Delivered   uint64        // only for the cluster
	DiskPercent int           // of the fullest node; only for the cluster
	OldestAge   time.Duration // only for a mailbox
}

// HealthPeriod is a time during which the cluster's health did not change.
type HealthPeriod struct {
	From, Until time.Time
	Health      string // a value of [Status.Health], or [HealthUnknown]
}

// HistoryEvent is something that has happened to a node.
type HistoryEvent struct {
	Time   time.Time
	Node   string
	Kind   string   // see [wire.HistoryEvent]
	Groups []uint16 // those that the node has begun to lead
	SeenBy []string // the nodes that have recorded it
}

const (
	// recordedWithin is how long the nodes need to record a moment.
	recordedWithin = 2 * time.Second
	// sameEventWithin is how far apart two nodes can notice the same event.
	sameEventWithin = 10 * time.Second
)

// nodeHistory is the reply of one node.
type nodeHistory struct {
	node string
	wire.HistoryReply
}

// History asks all nodes for their records, and merges them. It fails only if no node answers. It requires the stat
// permission on the mailbox, or on ">" for the cluster. For an operator, it works without a quorum.
func (c *Client) History(ctx context.Context, o HistoryOptions) (*History, error) {
	if o.Mailbox != "" && wire.CheckName(o.Mailbox) != nil {
		return nil, errs.BadName(o.Mailbox)
	}
	// The cluster's time is known once a node is connected.
	request := sync.OnceValue(func() *wire.HistoryGet { return o.buildRequest(time.Now().Add(c.t.Skew())) })
	answers, missing, err := askAllNodes(ctx, c, func(ctx context.Context, n *transport.Node) (*nodeHistory, error) {
		if _, err := n.Connect(ctx); err != nil {
			return nil, err
		}
		answer := &nodeHistory{node: n.ID}
		return answer, c.askNode(ctx, n, request(), &answer.HistoryReply)
	})
	if err != nil {
		return nil, c.t.LacksOn(cmp.Or(o.Mailbox, ">"), wire.ActionStat, err)
	}
	m := request()
	h := &History{
		From: time.UnixMilli(m.FromMillis), Until: time.UnixMilli(m.UntilMillis), Missing: missing,
		Step: time.Duration(m.StepMillis) * time.Millisecond, Points: mergePoints(m, o.resolution(), answers),
	}
	if o.Mailbox == "" {
		h.Periods = mergePeriods(m, answers)
		if len(missing) == 0 {
			h.Periods = markTotalOutages(h.Periods, answers)
		}
		h.Events = mergeEvents(answers)
	}
	return h, nil
}

// resolution returns the shortest step at which the nodes record the selected history.
func (o HistoryOptions) resolution() (millis int64) {
	if o.Mailbox != "" {
		return wire.MailboxHistoryStepMillis
	}
	return wire.HistoryStepMillis
}

// buildRequest returns the request for the options. It aligns the steps to the clock, so that the past looks the same
// from one call to the next.
func (o HistoryOptions) buildRequest(now time.Time) *wire.HistoryGet {
	since := min(cmp.Or(max(o.Since.Milliseconds(), 0), wire.HistoryMillis), wire.HistoryMillis)
	since = max(since, o.resolution()) // A shorter time may have no finished step.
	points := int64(min(cmp.Or(max(o.Points, 0), 120), 250))
	step := ((since-1)/(points*o.resolution()) + 1) * o.resolution()
	until := now.Add(-recordedWithin).UnixMilli()
	if !o.Until.IsZero() {
		until = min(until, o.Until.UnixMilli())
	}
	from := (until - since) / step * step
	return &wire.HistoryGet{Mailbox: o.Mailbox, FromMillis: from, UntilMillis: until, StepMillis: uint32(step)}
}

// mergePoints adds up the nodes' records for each step, and marks the steps that are not fully covered.
func mergePoints(m *wire.HistoryGet, resolution int64, answers []*nodeHistory) (points []HistoryPoint) {
	step, end := int64(m.StepMillis), m.UntilMillis/resolution*resolution
	merged, groups := make([]wire.HistoryPoint, (end-m.FromMillis+step-1)/step), 0
	for _, a := range answers {
		groups = max(groups, int(a.Groups))
		for _, p := range a.Points {
			if p.Step < uint32(len(merged)) {
				merged[p.Step].Merge(&p)
			}
		}
	}
	for i, sum := range merged {
		start := m.FromMillis + int64(i)*step
		length := min(step, end-start)
		p := HistoryPoint{
			Time: time.UnixMilli(start), Length: time.Duration(length) * time.Millisecond, Coverage: CoverageFull,
			Sent: sum.Sent, Delivered: sum.Delivered, Acked: sum.Acked, Failed: sum.Failed,
			DiskPercent: int(sum.DiskPercent),
		}
		for _, b := range sum.Backlogs {
			p.Backlog += b.Messages
			p.Dead += b.Dead
			p.Bytes += b.Bytes
			p.OldestAge = max(p.OldestAge, time.Duration(b.OldestMillis)*time.Millisecond)
			if int64(b.LedMillis) < length || len(sum.Backlogs) < groups {
				p.Coverage = CoveragePartial
			}
		}
		if len(sum.Backlogs) == 0 {
			p.Coverage = CoverageNone
		}
		points = append(points, p)
	}
	return points
}

// mergePeriods takes the best health that any node has seen at each moment. A node that is cut off sees no quorum,
// although the others have one.
func mergePeriods(m *wire.HistoryGet, answers []*nodeHistory) (periods []HealthPeriod) {
	type edge struct {
		millis int64
		health string
		change int
	}
	edges := []edge{{millis: m.UntilMillis}}
	for _, a := range answers {
		for _, p := range a.Periods {
			if from, until := max(p.FromMillis, m.FromMillis), min(p.UntilMillis, m.UntilMillis); from < until {
				edges = append(edges, edge{from, p.Health, 1}, edge{until, p.Health, -1})
			}
		}
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Compare(a.millis, b.millis) })
	witnesses, from := map[string]int{}, m.FromMillis
	for _, e := range edges {
		if e.millis > from {
			health := HealthUnknown
			if len(witnesses) > 0 {
				health = slices.MinFunc(slices.Collect(maps.Keys(witnesses)), wire.CompareHealth)
			}
			if len(periods) == 0 || periods[len(periods)-1].Health != health {
				periods = append(periods, HealthPeriod{From: time.UnixMilli(from), Health: health})
			}
			periods[len(periods)-1].Until = time.UnixMilli(e.millis)
			from = e.millis
		}
		witnesses[e.health] += e.change
		if witnesses[e.health] == 0 {
			delete(witnesses, e.health)
		}
	}
	return periods
}

// markTotalOutages turns a gap between two records into a time without a quorum, if every node was down then.
func markTotalOutages(periods []HealthPeriod, answers []*nodeHistory) (marked []HealthPeriod) {
	for i, p := range periods {
		mayHaveRun := func(a *nodeHistory) bool { return !a.wasDownAt(p.From.UnixMilli()) }
		if p.Health == HealthUnknown && i > 0 && i < len(periods)-1 && !slices.ContainsFunc(answers, mayHaveRun) {
			p.Health = HealthNoQuorum
		}
		if last := len(marked) - 1; last >= 0 && marked[last].Health == p.Health {
			marked[last].Until = p.Until
		} else {
			marked = append(marked, p)
		}
	}
	return marked
}

// wasDownAt reports whether the first thing that a node has recorded after a time is its own start.
func (h *nodeHistory) wasDownAt(millis int64) bool {
	return slices.ContainsFunc(h.Events, func(e wire.HistoryEvent) bool {
		precedesStart := func(p wire.HealthPeriod) bool { return p.FromMillis > millis && p.FromMillis < e.TimeMillis }
		return e.Kind == wire.HistoryStarted && e.Node == h.node && e.TimeMillis >= millis &&
			!slices.ContainsFunc(h.Periods, precedesStart)
	})
}

// mergeEvents lists an event once, even if several nodes have seen it.
func mergeEvents(answers []*nodeHistory) (events []HistoryEvent) {
	var all []HistoryEvent
	for _, a := range answers {
		for _, e := range a.Events {
			all = append(all, HistoryEvent{time.UnixMilli(e.TimeMillis), e.Node, e.Kind, e.Groups, []string{a.node}})
		}
	}
	slices.SortStableFunc(all, func(a, b HistoryEvent) int { return a.Time.Compare(b.Time) })
	latest := map[[2]string]int{}
	for _, e := range all {
		key := [2]string{e.Node, e.Kind}
		i, found := latest[key]
		if found && e.Time.Sub(events[i].Time) <= sameEventWithin && !slices.Contains(events[i].SeenBy, e.SeenBy[0]) {
			events[i].SeenBy = append(events[i].SeenBy, e.SeenBy[0])
			slices.Sort(events[i].SeenBy)
			continue
		}
		latest[key] = len(events)
		events = append(events, e)
	}
	return events
}
