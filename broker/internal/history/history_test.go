package history

import (
	"bytes"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

var firstHour = &wire.HistoryGet{UntilMillis: hourMillis, StepMillis: minuteMillis}

func (n *testNode) sampleMinute(t testing.TB, minute int64) {
	for step := range int64(minuteMillis / stepMillis) {
		n.sampler.sampleStep(t.Context(), minute*minuteMillis+step*stepMillis)
	}
}

func TestOnlyTheLargestAndBusiestMailboxesAreRecorded(t *testing.T) {
	n := newTestNode(t, 1, 1000)
	n.groups[0].report(mailboxOf(1), machine.Traffic{Sent: 7})
	n.sampleMinute(t, 0)
	known := map[uint64]wire.HistoryPoint{}
	for number := uint64(1); number <= 1000; number++ {
		for _, p := range n.ReadMailbox(firstHour, 1, mailboxOf(number)).Points {
			known[number] = p
		}
	}
	if len(known) != maxRecorded || known[1].Sent != 7 || known[1000].Backlogs[0].Messages != 1000 {
		t.Errorf("%d are known: the busiest has %+v, and the largest %+v", len(known), known[1], known[1000])
	}
	if p := n.ReadCluster(firstHour).Points[0]; p.Sent != 7 || p.Backlogs[0].Messages != 500_500 {
		t.Errorf("the cluster has %+v", p)
	}
}

func TestReusedIDGetsNoEarlierRecords(t *testing.T) {
	n := newTestNode(t, 1, 1)
	n.sampleMinute(t, 0)
	later := mailboxOf(1)
	later.Number = 2
	if p := n.ReadMailbox(firstHour, 1, later).Points[0]; p.Backlogs[0].Messages != 0 {
		t.Errorf("the later mailbox has %+v", p)
	}
}

// handedOverGroup is a group that the node has led, and whose last traffic is not written yet.
type handedOverGroup struct {
	*testGroup
	unwritten machine.Traffic
}

func (g *handedOverGroup) MustLead() error { return errors.New("not the leader") }

func (g *handedOverGroup) WriteOut() error {
	g.report(mailboxOf(1), g.unwritten)
	g.unwritten = machine.Traffic{}
	return nil
}

func TestStopKeepsTheTrafficOfABriefLeader(t *testing.T) {
	n := newTestNode(t, 1, 1)
	n.sampler.groups[0].Group = &handedOverGroup{n.groups[0], machine.Traffic{Acked: 3}}
	n.sampler.sampleRest(stepMillis / 2)
	for _, reply := range []*wire.HistoryReply{n.ReadCluster(firstHour), n.ReadMailbox(firstHour, 1, mailboxOf(1))} {
		if len(reply.Points) != 1 || reply.Points[0].Acked != 3 {
			t.Errorf("the points are %+v", reply.Points)
		}
	}
}

func TestErasureOnAFullDisk(t *testing.T) {
	n := newTestNode(t, 1, 2)
	saved := func(number uint64) bool { return bytes.Contains(n.files.byName["0"], mailboxOf(number).ID[:]) }
	n.sampleMinute(t, 0)
	n.store.save()
	n.files.full = true
	before := saved(1)
	must(t, n.Erase([][16]byte{mailboxOf(1).ID}))
	if !before || saved(1) {
		t.Errorf("on disk before the erasure: %v; after it: %v", before, saved(1))
	}
	n.sampleMinute(t, 1) // Its rows are older than the erasure.
	n.files.full = false
	if n.store.save(); saved(1) || !saved(2) {
		t.Errorf("the erased mailbox is saved: %v; the other one: %v", saved(1), saved(2))
	}
}

// A node that leaves the cluster destroys its keys, and runs on until its removal is recorded.
func TestNodeWithoutKeysReportsNoFailedSave(t *testing.T) {
	n := newTestNode(t, 1, 1)
	var logged bytes.Buffer
	n.store.log = slog.New(slog.NewTextHandler(&logged, nil))
	n.sampleMinute(t, 0)
	n.files.closed = true
	if n.store.save(); logged.Len() > 0 {
		t.Errorf("after its keys are destroyed, the node logs %s", &logged)
	}
	n.files.closed, n.files.full = false, true
	if n.store.save(); !bytes.Contains(logged.Bytes(), []byte("cannot save the history")) {
		t.Errorf("with a full disk, the node logs %q", &logged)
	}
}

func TestDamageCostsOneHour(t *testing.T) {
	n := newTestNode(t, 1, 2)
	n.sampleMinute(t, 0)
	n.sampleMinute(t, 60)
	n.store.addEvent(wire.HistoryEvent{Node: "n1", Kind: wire.HistoryLeader, Groups: []uint16{1}})
	n.store.save()
	good, both := n.files.byName["0"], &wire.HistoryGet{UntilMillis: 2 * hourMillis, StepMillis: hourMillis}
	for i := range good {
		flipped := bytes.Clone(good)
		flipped[i] ^= 0xff
		for _, n.files.byName["0"] = range [][]byte{good[:i], flipped} {
			s := Open(n.o)
			for _, reply := range []*wire.HistoryReply{s.ReadCluster(both), s.ReadMailbox(both, 1, mailboxOf(1))} {
				if p := reply.Points; len(p) == 0 || p[len(p)-1].Step != 1 {
					t.Fatalf("damage at byte %d leaves %+v", i, p)
				}
			}
		}
	}
}

func TestDaysOfFlappingStayBounded(t *testing.T) {
	n := newTestNode(t, 1, 0)
	const end = 30 * hourMillis
	for i, millis := 0, int64(0); millis < end; i, millis = i+1, millis+20_000 {
		health := []string{"no_leader", "ok"}[i%2]
		n.store.addPeriod(wire.HealthPeriod{FromMillis: millis, UntilMillis: millis + 20_000, Health: health})
		n.store.addEvent(wire.HistoryEvent{TimeMillis: millis, Node: "n2", Kind: "unreachable"})
	}
	var reply wire.HistoryReply
	must(t, reply.Decode(n.ReadCluster(&wire.HistoryGet{UntilMillis: end, StepMillis: hourMillis}).Append(nil)))
	event, period := reply.Events[len(reply.Events)-1], reply.Periods[len(reply.Periods)-1]
	if event.Kind != wire.HistoryOmitted || period.Health != "no_leader" || period.UntilMillis != end {
		t.Errorf("the history ends with %+v and %+v", event, period)
	}
	if n.store.save(); len(n.files.List()) != maxHours {
		t.Errorf("the files are %v", n.files.List())
	}
}

func TestClockSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(t, 1, 0)
		defer n.start()()
		began := n.NowMillis()
		request := &wire.HistoryGet{FromMillis: began, UntilMillis: began + hourMillis, StepMillis: minuteMillis}
		run := func(ahead, held int64) *wire.HistoryReply {
			n.ahead.Store(ahead)
			n.held.Store(held)
			time.Sleep(3*time.Minute + 1100*time.Millisecond)
			return n.ReadCluster(request)
		}
		run(0, 0)
		if reply := run(100*hourMillis, 100*hourMillis); len(reply.Points) != 3 {
			t.Errorf("during a clock hold, the earlier points are %+v", reply.Points)
		}
		reply := run(-5*minuteMillis, 0)
		if len(reply.Points) != 4 || reply.Points[2].Backlogs[0].LedMillis != minuteMillis ||
			len(reply.Events) != 2 || reply.Events[1].Kind != wire.HistoryClockStep {
			t.Errorf("after a step back, the history is %+v", reply)
		}
		if run(200*hourMillis, 0); len(n.files.List()) != 1 {
			t.Errorf("days later, the files are %v", n.files.List())
		}
	})
}

func TestStepWithANewLeaderIsNotCovered(t *testing.T) {
	n := newTestNode(t, 1, 1)
	n.sampleMinute(t, 0)
	n.sampler.groups[0].Group = &handedOverGroup{testGroup: n.groups[0]}
	n.sampleMinute(t, 1)
	n.sampler.groups[0].Group = n.groups[0]
	n.sampleMinute(t, 2)
	n.sampleMinute(t, 3)
	for _, reply := range []*wire.HistoryReply{n.ReadCluster(firstHour), n.ReadMailbox(firstHour, 1, mailboxOf(1))} {
		p := reply.Points[len(reply.Points)-2:]
		if p[0].Backlogs[0].LedMillis != minuteMillis-stepMillis || p[1].Backlogs[0].LedMillis != minuteMillis {
			t.Errorf("the minutes after the election are %+v", p)
		}
	}
}

func TestOmittedMailboxIsUnknownUntilTheNextScan(t *testing.T) {
	n := newTestNode(t, 1, 1)
	n.sampleMinute(t, 0)
	scan := n.sampler.groups[0].scan
	scan.took = time.Hour
	const omitted = maxRecorded + 50
	for number := range uint64(omitted) {
		n.groups[0].report(mailboxOf(number+1), machine.Traffic{Sent: 1})
	}
	n.sampleMinute(t, 1)
	n.sampleMinute(t, 2)
	scan.took = 0
	n.sampleMinute(t, 3)
	if p := n.ReadMailbox(firstHour, 1, mailboxOf(omitted)).Points; len(p) != 2 || p[1].Step != 3 {
		t.Errorf("the known minutes are %+v", p)
	}
}

func TestTwoStopsInOneStepAddUp(t *testing.T) {
	n := newTestNode(t, 1, 1)
	for millis := range int64(2) {
		n.groups[0].report(mailboxOf(1), machine.Traffic{Sent: 3})
		n.sampler.sampleRest(millis)
		n.store.save()
		n.Service = Open(n.o)
	}
	for _, reply := range []*wire.HistoryReply{n.ReadCluster(firstHour), n.ReadMailbox(firstHour, 1, mailboxOf(1))} {
		if len(reply.Points) != 1 || reply.Points[0].Sent != 6 {
			t.Errorf("the points are %+v", reply.Points)
		}
	}
}
