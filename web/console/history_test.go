package console

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/local"
)

func TestNewConsoleShowsAnEarlierOutage(t *testing.T) {
	t.Parallel()
	c := startCluster(t, local.Options{Nodes: 3}, "")
	s := newSite(t, sessionOf(c.admin, Operator))
	s.shows("/", "Healthy from")
	check(t, c.Kill("n1"))
	check(t, c.Kill("n2"))
	s.shows("/", "The records of n1 are missing")
	s.shows("/?events=all", "n2 became unreachable, as seen by n3")
	s.shows("/", "No quorum from")
	s.shows("/", "so far, and not over")
	check(t, c.Start(t.Context()))

	s = newSite(t, sessionOf(c.connectAs("admin"), Operator))
	s.shows("/", "The cluster is healthy")
	outage := regexp.MustCompile(`No quorum from \S+ \d\d:\d\d:\d\d until \S+ \d\d:\d\d:\d\d UTC`)
	// The history ends a moment before the present, so the outage gets its end a little later.
	for limit := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		page := s.shows("/", "No quorum from")
		if outage.MatchString(page) {
			break
		} else if time.Now().After(limit) {
			t.Fatalf("the outage has no clock times: %s", content(page))
		}
	}
	s.shows("/mailboxes/shop?period=6h", "Oldest message since")
}

func TestChartsShowWhatIsMissing(t *testing.T) {
	points := []point{
		{Coverage: admin.CoverageFull, Sent: 600}, {Coverage: admin.CoverageNone},
		{Coverage: admin.CoveragePartial, Sent: 1200}, {Coverage: admin.CoverageNone},
	}
	for i := range points {
		points[i].Time = time.Date(2027, 1, 1, 3, i, 0, 0, time.UTC)
		points[i].Length = time.Minute
	}
	c := drawCharts(points, false)[0]
	if sent := c.Lines[0]; sent.Path != "M15.00 50.0L15.00 50.0M75.00 0.0L75.00 0.0" || sent.Now != "–" {
		t.Errorf("the line is %+v", sent)
	}
	if c.Top != "20" || !c.Times[1].Equal(points[2].Time) ||
		c.Columns[1].Text != "Jan 1, 03:01:00 UTC\nNo record" || !strings.HasSuffix(c.Columns[2].Text, "in part") {
		t.Errorf("the chart is %+v", c)
	}
}

func TestLaterRestartsDoNotHideAnOutage(t *testing.T) {
	h := &admin.History{From: time.Unix(0, 0), Until: time.Unix(0, 0)}
	add := func(health string, length time.Duration) {
		h.Periods = append(h.Periods, admin.HealthPeriod{From: h.Until, Until: h.Until.Add(length), Health: health})
		h.Until = h.Until.Add(length)
	}
	add(admin.HealthNoQuorum, time.Minute)
	for range 10 {
		add(admin.HealthNoLeader, time.Second)
		add(admin.HealthDegraded, time.Hour)
	}
	add(admin.HealthUnknown, time.Hour)
	day := timelineOf(h)
	day.shorten()
	isOutage := func(s healthSpan) bool { return s.Health == admin.HealthNoQuorum }
	if top := day.Strip[len(day.Strip)-1]; !isOutage(top) {
		t.Errorf("%v is drawn over the outage", top)
	}
	if day.Hidden != 22-timelineRows || !slices.ContainsFunc(day.Incidents, isOutage) {
		t.Errorf("%d are hidden, and these are shown: %v", day.Hidden, day.Incidents)
	}
}
