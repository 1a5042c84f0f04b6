package console

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

const (
	// historyWithin is how long a page waits for the records of a node.
	historyWithin = 2 * time.Second
	// timelineRows is the number of periods, and of events, that the overview lists until somebody asks for all.
	timelineRows = 6
)

var (
	periodField = page.Enum("period", "10m", "1h", "6h", "24h")
	eventsField = page.Enum("events", "all")
)

// activity is the part of a page that has the charts.
type activity struct {
	Period  string
	Charts  []chart
	Missing []api.MissingNode
	Problem string // why there are no charts
}

// timeline is the cluster's health and events of the last day.
type timeline struct {
	Strip     []healthSpan
	Times     []time.Time  // the labels of the strip
	Incidents []healthSpan // the periods without full health, the newest first
	Events    []timelineEvent
	Hidden    int // incidents and events
}

type healthSpan struct {
	admin.HealthPeriod
	band
	Tone, Name string
	Length     time.Duration
	Continues  bool
}

type timelineEvent struct {
	Time time.Time
	Text string
}

var healthNames = map[string]string{
	admin.HealthOK: "Healthy", admin.HealthDegraded: "Degraded", admin.HealthNoQuorum: "No quorum",
	admin.HealthNoLeader: "No leader", admin.HealthFull: "Disk full", admin.HealthClosed: "Closed",
	admin.HealthTimeAhead: "Time ahead", admin.HealthUnknown: "No record",
}

func (v *visit) readHistory(o admin.HistoryOptions) (*admin.History, error) {
	ctx, cancel := context.WithTimeout(v.ctx, historyWithin)
	defer cancel()
	return v.admin().History(ctx, o)
}

// readActivity returns the charts of a mailbox, or of the cluster if the name is "". A failure costs only the charts.
func (v *visit) readActivity(mailbox, defaultPeriod string) activity {
	a := activity{Period: cmp.Or(v.Get(periodField.Name), defaultPeriod)}
	since, _ := time.ParseDuration(a.Period)
	h, err := v.readHistory(admin.HistoryOptions{Mailbox: mailbox, Since: since, Points: chartColumns})
	if err != nil {
		a.Problem = "No node has sent its history."
		return a
	}
	a.Charts = drawCharts(h.Points, mailbox != "")
	a.Missing = api.MissingNodesOf(h.Missing)
	return a
}

// readPast returns the cluster's charts, and its timeline unless that is unknown.
func (v *visit) readPast() (a activity, t *timeline) {
	var charts sync.WaitGroup
	charts.Go(func() { a = v.readActivity("", "10m") })
	h, err := v.readHistory(admin.HistoryOptions{})
	charts.Wait()
	if err != nil {
		return a, nil
	}
	t = timelineOf(h)
	if v.Get(eventsField.Name) == "" {
		t.shorten()
	}
	return a, t
}

func timelineOf(h *admin.History) *timeline {
	day := axis{h.From, h.Until}
	t := &timeline{Times: day.labels()}
	for _, p := range slices.Backward(h.Periods) {
		span := healthSpan{
			HealthPeriod: p, band: day.band(p.From, p.Until), Tone: healths[p.Health].Tone,
			Name: cmp.Or(healthNames[p.Health], p.Health), Length: max(p.Until.Sub(p.From), time.Second),
			Continues: !p.Until.Before(h.Until),
		}
		t.Strip = append(t.Strip, span)
		if p.Health != admin.HealthOK {
			t.Incidents = append(t.Incidents, span)
		}
	}
	// Incidents are drawn last and with an outline, so that short ones stay visible.
	layers := map[string]int{"good": -1, "warning": 1, "problem": 2}
	slices.SortStableFunc(t.Strip, func(a, b healthSpan) int { return layers[a.Tone] - layers[b.Tone] })
	for _, e := range slices.Backward(h.Events) {
		t.Events = append(t.Events, timelineEvent{e.Time, api.DescribeEvent(e)})
	}
	return t
}

// compareSeverity puts the times when the cluster has stored messages first, and otherwise the shorter periods.
func compareSeverity(a, b healthSpan) int {
	if wire.CompareHealth(a.Health, admin.HealthDegraded) <= 0 ||
		wire.CompareHealth(b.Health, admin.HealthDegraded) <= 0 {
		return cmp.Or(wire.CompareHealth(a.Health, b.Health), cmp.Compare(a.Length, b.Length))
	}
	return cmp.Compare(a.Length, b.Length)
}

// shorten keeps the worst incidents and the newest events.
func (t *timeline) shorten() {
	t.Hidden = max(len(t.Incidents)-timelineRows, 0) + max(len(t.Events)-timelineRows, 0)
	slices.SortStableFunc(t.Incidents, compareSeverity)
	t.Incidents = t.Incidents[max(len(t.Incidents)-timelineRows, 0):]
	slices.SortFunc(t.Incidents, func(a, b healthSpan) int { return b.From.Compare(a.From) })
	t.Events = t.Events[:min(len(t.Events), timelineRows)]
}

func usedPercent(d wire.DiskInfo) float64 {
	if d.Total == 0 {
		return 0
	}
	return 100 * float64(d.Total-d.Free) / float64(d.Total)
}
