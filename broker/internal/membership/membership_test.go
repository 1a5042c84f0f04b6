package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// testNode is node a of a cluster with one mail group, which b leads. Methods that no test needs are left nil.
type testNode struct {
	Node
	control       testControl
	group         testGroup
	confirmations []peerrpc.Confirmation // the next replies of b, which refuses after the last one
	key           PeerKey
	wiped, votes  bool
}

func (n *testNode) Control() Control               { return &n.control }
func (n *testNode) MailGroup(uint16) MailGroup     { return &n.group }
func (n *testNode) Leader(uint16) string           { return "b" }
func (n *testNode) DiskFull() bool                 { return false }
func (n *testNode) Wiped() bool                    { return n.wiped }
func (n *testNode) HasAnyVote() bool               { return n.votes }
func (n *testNode) RecoveredAt() int64             { return 100 }
func (n *testNode) PeerKey(string) (PeerKey, bool) { return n.key, true }
func (n *testNode) OwnHoldings() []peerrpc.Holding { return []peerrpc.Holding{{}} }

func (n *testNode) LastReport(string) (layout.Seen, time.Time) {
	return layout.Seen{Answers: true}, time.Now()
}

func (n *testNode) Wipe() error {
	n.wiped = true
	return nil
}

type testControl struct {
	Control
	layout storage.Layout
	fresh  bool
}

func (c *testControl) Layout() *storage.Layout        { return new(c.layout) }
func (c *testControl) MustLead() error                { return nil }
func (c *testControl) Fresh() bool                    { return c.fresh }
func (c *testControl) Configuration() (_, _ []string) { return []string{"a", "b", "c"}, nil }

func (c *testControl) CatchUp(context.Context) error {
	if !c.fresh {
		return errors.New("no quorum")
	}
	return nil
}

func (c *testControl) Commit(_ context.Context, command interface{ Append([]byte) []byte }) (machine.Code, error) {
	row := command.(*machine.LayoutPut).Row
	if row.Version != c.layout.Version+1 {
		return machine.CodePrecondition, nil
	}
	c.layout = row
	return machine.CodeOK, nil
}

// testGroup records what is done to it.
type testGroup struct {
	held, hasLog bool
	steps        []string
}

func (g *testGroup) recordStep(step string) error {
	g.steps = append(g.steps, step)
	return nil
}

func (g *testGroup) ID() uint16                        { return 1 }
func (g *testGroup) Held() bool                        { return g.held }
func (g *testGroup) HasLog() bool                      { return g.hasLog }
func (g *testGroup) Leader() string                    { return "b" }
func (g *testGroup) MustLead() error                   { return raftlog.ErrNotLeader }
func (g *testGroup) StartReplica() error               { return g.recordStep("start") }
func (g *testGroup) StopReplica(context.Context) error { return g.recordStep("stop") }
func (g *testGroup) EndCopy()                          { g.recordStep("end") }
func (g *testGroup) MarkAbsent() error                 { return g.recordStep("absent") }
func (g *testGroup) DeleteLog() error                  { return g.recordStep("log") }
func (g *testGroup) DeleteData(context.Context) error  { return g.recordStep("data") }

func (g *testGroup) CopyRows(_ context.Context, sources []string, minIndex uint64) error {
	return g.recordStep(fmt.Sprint("copy", sources, minIndex))
}

// testLayout returns a layout in which a, b and c vote in both groups.
func testLayout(version uint64) *storage.Layout {
	l := ConfiguredLayout([]Member{{Node: "a"}, {Node: "b"}, {Node: "c"}}, 1)
	l.Version = version
	l.Groups[1].Voters = []string{"a", "b", "c"}
	return l
}

func newTestService(n *testNode, l *storage.Layout) *Service {
	n.control.layout = *l
	leader := peerrpc.NewTable(peerrpc.Handle(func(_ string, call *peerrpc.ConfirmReplica) error {
		if len(n.confirmations) == 0 {
			return peerrpc.ErrRefused
		}
		call.Reply = n.confirmations[0]
		n.confirmations = n.confirmations[1:]
		return nil
	}))
	peers := &peerrpc.Client{
		Reachable: func(string) bool { return true },
		Remote:    func(_ context.Context, _ string, b []byte) ([]byte, error) { return leader.Serve("a", b) },
	}
	return New(n, Options{
		Self: "a", Replica: "a", Groups: 1, Layout: l, Peers: peers, Log: slog.New(slog.DiscardHandler),
	})
}

func TestPlacerActsOnlyOnTheLeadersWord(t *testing.T) {
	type replies = []peerrpc.Confirmation
	out := peerrpc.Confirmation{}
	listed := peerrpc.Confirmation{Listed: true}
	added := peerrpc.Confirmation{Added: true, Listed: true, Applied: 9}
	for name, test := range map[string]struct {
		wanted, held, hasLog bool
		replies              replies
		want                 string
	}{
		"not added yet":           {true, false, false, replies{listed}, ""},
		"added":                   {true, false, false, replies{added}, "copy[a c b] 9, start, end"},
		"no leader to join":       {true, false, false, nil, ""},
		"needed for an election":  {true, false, true, nil, "copy[a c b] 0, start, end"},
		"no leader to leave":      {false, true, true, nil, ""},
		"still listed":            {false, true, true, replies{listed}, ""},
		"listed while it stopped": {false, true, true, replies{out, listed}, "stop, start"},
		"out":                     {false, true, true, replies{out, out}, "stop, absent, log, absent, data"},
	} {
		n := &testNode{group: testGroup{held: test.held, hasLog: test.hasLog}, confirmations: test.replies}
		l := testLayout(1)
		if !test.wanted {
			l.Groups[1].Voters = []string{"b", "c"}
		}
		p := newTestService(n, l).Placer
		_, err := p.placeGroup(t.Context(), &n.group)
		if got := strings.Join(n.group.steps, ", "); err != nil || got != test.want || p.IsClear(1) != (name == "out") {
			t.Errorf("%s: steps %q, clear %t: %v", name, got, p.IsClear(1), err)
		}
	}
}

func TestFloorsOutlastLaterLayouts(t *testing.T) {
	r := newTestService(new(testNode), testLayout(2)).Roster
	r.AdoptFloors(layout.RaiseFloors(testLayout(1), []layout.Node{{Name: "c", Floor: 5, Lost: true}}))
	if r.AdoptLayout(testLayout(2)) || !r.AdoptLayout(testLayout(3)) {
		t.Error("exactly the newer layout must be adopted")
	}
	if r.Admits("c", 4) != raftlog.AdmitReplaced || r.Admits("c", 5) != raftlog.AdmitMember {
		t.Errorf("the floor is lost: %+v", r.Layout().Nodes)
	}
}

func TestUnknownNodeIsAGuestOnlyIfItMayBeNew(t *testing.T) {
	for _, test := range []struct {
		fresh  bool
		issued int64
		want   raftlog.Admission
	}{{false, 100, raftlog.AdmitGuest}, {true, 100, raftlog.AdmitStranger}, {false, 99, raftlog.AdmitStranger}} {
		n := &testNode{control: testControl{fresh: test.fresh}, key: PeerKey{Issued: test.issued}}
		if got := newTestService(n, testLayout(1)).Roster.Admits("d", 0); got != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestEditIsRepeatedAfterAConcurrentChange(t *testing.T) {
	n := new(testNode)
	edit := func(l *storage.Layout, _ *layout.View) (*storage.Layout, error) {
		n.control.layout.Version = 2
		return layout.SetMoveRate(l, 77<<20)
	}
	err := newTestService(n, testLayout(1)).Layouts.Change(t.Context(), edit)
	if l := n.control.layout; err != nil || l.Version != 3 || l.MoveRate != 77<<20 {
		t.Errorf("the layout is %+v: %v", l, err)
	}
}

func TestKeysAreDestroyedOnlyWithAQuorumAndWithoutVotes(t *testing.T) {
	for _, test := range []struct{ quorum, votes, want bool }{{true, false, true}, {true, true, false}, {}} {
		n := &testNode{control: testControl{fresh: test.quorum}, votes: test.votes}
		l := testLayout(1)
		layout.Find(l, "a").State = storage.NodeWiping
		newTestService(n, l).Layouts.leaveIfTold(t.Context())
		if n.wiped != test.want {
			t.Errorf("%+v: wiped is %t", test, n.wiped)
		}
	}
}

func TestLatestLeaderIsReportedUntilItIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestService(new(testNode), testLayout(1)).Holdings
		go h.run(t.Context())
		h.storeReport("b", []peerrpc.Holding{{Group: 1, Term: 1, Leader: "b"}, {Group: 9}})
		h.storeReport("c", []peerrpc.Holding{{Group: 1, Term: 2, Leader: "c", Commit: 8}})
		h.storeReport("d", []peerrpc.Holding{{Group: 1, Term: 2, Leader: "c", Commit: 7}})
		if best := h.BestReport(1); best.Commit != 8 {
			t.Errorf("the best report is %+v", best)
		}
		time.Sleep(SilentAfter + 2*pollInterval)
		if h.BestReport(1).Leader != "" || h.Of("c") != nil {
			t.Error("a silent node still counts")
		}
	})
}
