package console

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// statusWith returns the status of three nodes with 1,000 bytes of messages. The first has sent some, and one is down.
func statusWith(started int64, sent uint64) *client.Status {
	first := &wire.NodeInfo{StartedMillis: started, Disk: wire.DiskInfo{Total: 100, Free: 60, Live: 1000}}
	first.SetActivity(wire.Activity{Sent: sent})
	second := &wire.NodeInfo{Disk: wire.DiskInfo{Total: 100, Free: 90, Live: 1000}}
	return &client.Status{
		Nodes:  []client.NodeStatus{{Node: "n1", Info: first}, {Node: "n2", Info: second}, {Node: "n3"}},
		Groups: []client.GroupStatus{{Voters: []string{"n1", "n2", "n3"}}},
	}
}

func TestChartsAcrossRestartAndGap(t *testing.T) {
	var h history
	start := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	at := func(seconds int) time.Time { return start.Add(time.Duration(seconds) * time.Second) }
	h.add(statusWith(1, 1000), at(0))
	h.add(statusWith(1, 1001), at(1)) // from another browser, too soon
	h.add(statusWith(1, 1050), at(5))
	h.add(statusWith(2, 9000), at(10)) // after a restart
	h.add(statusWith(2, 9100), at(15))
	h.add(statusWith(2, 99000), at(100)) // after a gap
	h.add(statusWith(2, 99025), at(105))
	var rates []string
	for _, s := range h.since(start) {
		if s.hasRates {
			rates = append(rates, perSecond(s.values[sent]))
		}
	}
	if got := strings.Join(rates, " "); got != "10 20 5" {
		t.Errorf("the rates are %s", got)
	}
	all := charts(h.since(start), time.Hour, at(120))
	if c := all[0]; c.Top != "20" || c.Lines[0].Path != "M5.00 50.0L5.00 50.0L15.00 0.0M105.00 75.0L105.00 75.0" {
		t.Errorf("the chart of rates is %+v", c)
	}
	if stored, disk := all[1].Lines[0].Now, all[2].Lines[0].Now; stored != "1 kB" || disk != "40 %" {
		t.Errorf("the backlog is %s, and the disk %s", stored, disk)
	}
}

func TestHistoryKeepsADay(t *testing.T) {
	var h history
	now, status := time.Now(), statusWith(1, 0)
	for range 2 * historyLife / sampleMost {
		now = now.Add(sampleMost)
		h.add(status, now)
	}
	samples := h.since(time.Time{})
	if age := now.Sub(samples[0].at); age != historyLife {
		t.Errorf("the oldest sample is %v old", age)
	}
	if n := len(charts(samples, historyLife, now)[1].Tips); n > chartColumns+1 {
		t.Errorf("the chart has %d points", n)
	}
}
