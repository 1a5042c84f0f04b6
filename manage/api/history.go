package api

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/wire"
)

// History is what the nodes have recorded about the cluster or about one mailbox.
type History struct {
	Mailbox string         `json:"mailbox,omitempty"`
	From    Time           `json:"from"`
	Until   Time           `json:"until"`
	Periods []HealthPeriod `json:"periods"`
	Events  []HistoryEvent `json:"events"`
	Points  []HistoryPoint `json:"points"`
	Missing []MissingNode  `json:"missing_nodes"`
}

// HealthPeriod is a time during which the cluster's health did not change.
type HealthPeriod struct {
	From   Time   `json:"from"`
	Until  Time   `json:"until"`
	Health string `json:"health"` // as in Status, or unknown
}

// HistoryEvent is something that has happened to a node.
type HistoryEvent struct {
	Time   Time     `json:"time"`
	Node   string   `json:"node"`
	Event  string   `json:"event"`
	Groups []uint16 `json:"groups,omitempty"`
	SeenBy []string `json:"seen_by"`
	Text   string   `json:"text"`
}

// HistoryPoint is one step of a history.
type HistoryPoint struct {
	Time     Time           `json:"time"`
	Seconds  int64          `json:"length_s"`
	Coverage admin.Coverage `json:"coverage"` // full, partial or none
	Values   *HistoryValues `json:"values"`   // null if the coverage is none
}

// HistoryValues has the traffic and the peak backlog of a step.
type HistoryValues struct {
	Sent    uint64 `json:"sent"`
	Acked   uint64 `json:"acked"`
	Failed  uint64 `json:"failed"`
	Backlog uint64 `json:"backlog"`
	Dead    uint64 `json:"dead"`
	Bytes   uint64 `json:"bytes"`
}

// HistoryOf describes a history.
func HistoryOf(h *admin.History) *History {
	d := &History{
		From: Time(h.From), Until: Time(h.Until), Missing: MissingNodesOf(h.Missing),
		Periods: []HealthPeriod{}, Events: []HistoryEvent{}, Points: []HistoryPoint{},
	}
	for _, p := range h.Periods {
		d.Periods = append(d.Periods, HealthPeriod{Time(p.From), Time(p.Until), p.Health})
	}
	for _, e := range h.Events {
		d.Events = append(d.Events, HistoryEvent{Time(e.Time), e.Node, e.Kind, e.Groups, e.SeenBy, DescribeEvent(e)})
	}
	for _, p := range h.Points {
		point := HistoryPoint{Time: Time(p.Time), Seconds: int64(p.Length.Seconds()), Coverage: p.Coverage}
		if p.Coverage != admin.CoverageNone {
			point.Values = &HistoryValues{p.Sent, p.Acked, p.Failed, p.Backlog, p.Dead, p.Bytes}
		}
		d.Points = append(d.Points, point)
	}
	return d
}

var eventTexts = map[string]string{
	wire.HistoryStarted:           "started",
	wire.HistoryStopped:           "was shut down",
	wire.HistoryLeader:            "became the leader of group(s)",
	wire.HistoryClockStep:         "saw its clock jump",
	wire.HistoryOmitted:           "had too many events, and left out the rest of this hour",
	wire.NodeOK.String():          "was working again",
	wire.NodeUnreachable.String(): "became unreachable",
	wire.NodeFull.String():        "had a nearly full disk",
	wire.NodeSeeding.String():     "began to copy data from other nodes",
	wire.NodeStalled.String():     "had a stalled disk",
}

// DescribeEvent returns an event in words.
func DescribeEvent(e admin.HistoryEvent) string {
	var groups []int
	for _, g := range e.Groups {
		groups = append(groups, int(g))
	}
	text := e.Node + " " + cmp.Or(eventTexts[e.Kind], "reported "+e.Kind)
	if len(groups) > 0 {
		text += " " + joinNumbers(groups)
	}
	if !slices.Contains(e.SeenBy, e.Node) {
		text += ", as seen by " + strings.Join(e.SeenBy, ", ")
	}
	return text
}

func formatUTC(t Time) string { return time.Time(t).UTC().Format(time.DateTime) }

// render prints the periods of the cluster's health, its events and its traffic.
func (d *History) render(p *Page) {
	p.Line("")
	Tabulate(p, d.Periods, "FROM (UTC), UNTIL, FOR, HEALTH", func(h HealthPeriod) []string {
		health, length := strings.ToUpper(h.Health), time.Time(h.Until).Sub(time.Time(h.From))
		if h.Health == admin.HealthUnknown {
			health = "no record"
		}
		return []string{formatUTC(h.From), formatUTC(h.Until), human.Span(max(int64(length.Seconds()), 1)), health}
	})
	if len(d.Events) > 0 {
		p.Line("")
	}
	Tabulate(p, d.Events, "TIME (UTC), EVENT", func(e HistoryEvent) []string {
		return []string{formatUTC(e.Time), e.Text}
	})
	p.Line("")
	d.renderTraffic(p)
}

// renderTraffic prints the message counts over time, and names the nodes whose records are missing.
func (d *History) renderTraffic(p *Page) {
	if d.Mailbox != "" {
		p.Line("mailbox %s", d.Mailbox)
	}
	Tabulate(p, d.Points, "FROM (UTC), SENT, ACKED, FAILED, PEAK BACKLOG, DEAD, RECORD", HistoryPoint.formatRow)
	for _, m := range d.Missing {
		p.Line("the history lacks the records of %s: %s", m.Node, m.Reason)
	}
}

// formatRow returns the table row for one interval of the history, with dashes if it has no counts.
func (h HistoryPoint) formatRow() []string {
	row := []string{formatUTC(h.Time), "-", "-", "-", "-", "-", string(h.Coverage)}
	if v := h.Values; v != nil {
		for i, n := range []uint64{v.Sent, v.Acked, v.Failed, v.Backlog, v.Dead} {
			row[1+i] = human.Count(int64(n))
		}
	}
	return row
}

// StatusWithHistory is the result of "status --since".
type StatusWithHistory struct {
	Status
	History *History `json:"history"`
}

func (d StatusWithHistory) Render(p *Page) {
	d.Status.Render(p)
	d.History.render(p)
}

// MailboxHistory is the result of "status --since --mailbox" for somebody who may not see the cluster.
type MailboxHistory struct {
	Kind    string   `json:"kind"`
	History *History `json:"history"`
}

// MailboxHistoryOf describes the history of a mailbox.
func MailboxHistoryOf(mailbox string, h *admin.History) MailboxHistory {
	d := MailboxHistory{Kind: "MailboxHistory", History: HistoryOf(h)}
	d.History.Mailbox = mailbox
	return d
}

func (d MailboxHistory) Render(p *Page) { d.History.renderTraffic(p) }
