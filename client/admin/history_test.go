package admin

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/wire"
)

func TestHistoryOfANodeThatWasCutOff(t *testing.T) {
	view := func(node, health string, millis int64, points ...wire.HistoryPoint) *nodeHistory {
		return &nodeHistory{node, wire.HistoryReply{
			Groups: 2, Points: points, Periods: []wire.HealthPeriod{{UntilMillis: millis, Health: health}},
			Events: []wire.HistoryEvent{{TimeMillis: millis, Node: "n3", Kind: "unreachable"}},
		}}
	}
	led := func(step uint32, group uint16, millis uint32) wire.HistoryPoint {
		backlog := wire.GroupBacklog{Group: group, LedMillis: millis, Messages: 5}
		return wire.HistoryPoint{Step: step, Sent: 1, Backlogs: []wire.GroupBacklog{backlog}}
	}
	m := &wire.HistoryGet{UntilMillis: 60_000, StepMillis: 20_000}
	answers := []*nodeHistory{
		view("n1", HealthNoQuorum, 41_000, led(0, 1, 10_000), led(1<<31, 1, 1)),
		view("n2", HealthDegraded, 40_000, led(0, 1, 10_000), led(0, 2, 20_000), led(1, 2, 20_000)),
	}
	var got []string
	for _, p := range mergePoints(m, wire.HistoryStepMillis, answers) {
		got = append(got, fmt.Sprintf("%s %d %d", p.Coverage, p.Sent, p.Backlog))
	}
	for _, p := range mergePeriods(m, answers) {
		got = append(got, fmt.Sprint(p.Health, " ", p.Until.Unix()))
	}
	for _, e := range mergeEvents(answers) {
		got = append(got, fmt.Sprint(e.SeenBy))
	}
	want := []string{"full 3 10", "partial 1 5", "none 0 0", "degraded 40", "no_quorum 41", "unknown 60", "[n1 n2]"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestGapBeforeARestartOfAllNodesIsAnOutage(t *testing.T) {
	view := func(node string, started int64) *nodeHistory {
		return &nodeHistory{node, wire.HistoryReply{
			Periods: []wire.HealthPeriod{
				{FromMillis: 10, UntilMillis: 20, Health: HealthOK},
				{FromMillis: 30, UntilMillis: 40, Health: HealthOK},
			},
			Events: []wire.HistoryEvent{{TimeMillis: started, Node: node, Kind: wire.HistoryStarted}},
		}}
	}
	for started, want := range map[int64]string{10: HealthUnknown, 30: HealthNoQuorum, 45: HealthUnknown} {
		answers := []*nodeHistory{view("n1", 30), view("n2", started)}
		got := markTotalOutages(mergePeriods(&wire.HistoryGet{UntilMillis: 50}, answers), answers)
		if len(got) != 5 || got[0].Health != HealthUnknown || got[2].Health != want {
			t.Errorf("n2 has started at %d: %v", started, got)
		}
	}
}

func TestShortHistoryHasAPoint(t *testing.T) {
	for _, mailbox := range []string{"", "orders"} {
		o := HistoryOptions{Mailbox: mailbox, Since: time.Second}
		for second := range int64(60) {
			if p := mergePoints(o.buildRequest(time.Unix(6000+second, 0)), o.resolution(), nil); len(p) != 1 {
				t.Fatalf("%q has %d points at second %d", mailbox, len(p), second)
			}
		}
	}
}
