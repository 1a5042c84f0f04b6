package clustertest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/raftlog"
	. "github.com/sealmq/sealmq/test/fixture"
)

// crash kills nodes once they have all entries, and waits until the others have noticed.
func (f *fleet) crash(names ...string) {
	f.stopLoad()
	time.Sleep(2 * time.Second)
	for _, name := range names {
		f.down(name)
	}
	time.Sleep(3 * time.Second)
}

// recoverOn runs "recover --lost --yes" on a stopped node. It returns the node for each group without a quorum.
func (f *fleet) recoverOn(name string, lost ...string) map[uint16]string {
	f.T.Helper()
	on := map[uint16]string{}
	for _, end := range Try(broker.RecoverGroups(f.T.Context(), f.Nodes[name], lost, true)).In(f.T) {
		if end.RecoverOn != "" {
			on[end.Group] = end.RecoverOn
		}
	}
	return on
}

// resume starts a node without waiting for the leaders of its groups.
func (f *fleet) resume(name string) {
	f.T.Helper()
	f.launch(name)
	Eventually(f.T, "the start of "+name, func() bool { return f.Node(name) != nil })
}

// recoverAll follows the advice of the command from node to node, and returns where each group was recovered.
func (f *fleet) recoverAll(first string, lost ...string) map[uint16]string {
	f.T.Helper()
	done := map[uint16]string{}
	for next := first; next != ""; {
		name := next
		f.crash(name)
		next = ""
		for group, on := range f.recoverOn(name, lost...) {
			if done[group] != "" {
				f.T.Fatalf("group %d was recovered on %s, and now needs %s", group, done[group], on)
			} else if on == name {
				done[group] = name
			} else {
				next = on
			}
		}
		f.resume(name)
	}
	return done
}

func (f *fleet) refusesRecovery(name, says string, lost ...string) {
	f.T.Helper()
	_, err := broker.RecoverGroups(f.T.Context(), f.Nodes[name], lost, true)
	if err == nil || !strings.Contains(err.Error(), says) {
		f.T.Fatalf("want a refusal with %q, got: %v", says, err)
	}
}

// areShutOut starts lost nodes together with their old data, and waits until they have ended.
func (f *fleet) areShutOut(lost ...string) {
	f.T.Helper()
	for _, name := range lost {
		f.launch(name)
	}
	for _, name := range lost {
		var err any
		Eventually(f.T, "the rejection of "+name, func() (ended bool) { err, ended = f.ended.Load(name); return })
		if !errors.Is(err.(error), raftlog.ErrReplaced) {
			f.T.Errorf("%s has ended with: %v", name, err)
		}
		f.down(name)
		f.ended.Delete(name)
	}
}

// heals forces nodes out, and checks that every group gets all copies again, stores messages and has lost none.
func (f *fleet) heals(lost ...string) {
	f.T.Helper()
	for _, name := range lost {
		Eventually(f.T, "the removal of "+name, func() bool {
			return f.ops.ForceOutNode(f.T.Context(), name) == nil && f.layout().Node(name).State == admin.NodeRemoved
		})
	}
	l := f.settle()
	for _, g := range l.Groups {
		if len(g.Voters) < l.Copies {
			f.T.Errorf("group %d has only the voters %v", g.Group, g.Voters)
		}
	}
	for _, mailbox := range f.filled("after") {
		f.Has(mailbox, 0, 3)
	}
	f.finish()
}

// filled returns a new mailbox with three messages in each mail group.
func (f *fleet) filled(prefix string) []string {
	mailboxes := make([]string, f.Nodes["n1"].Groups)
	for i := 0; slices.Contains(mailboxes, ""); i++ {
		name := fmt.Sprint(prefix, i)
		mailboxes[f.GroupOf(name)-1] = name
	}
	f.Create(mailboxes...)
	for _, mailbox := range mailboxes {
		f.Send(mailbox, 0, 3, 100)
	}
	return mailboxes
}

func TestRecoverOneGroup(t *testing.T) { Simulate(t, testRecoverOneGroup) }

func testRecoverOneGroup(t *testing.T) {
	f := newSpreadFleet(t, 6, 2)
	mailboxes, others := f.filled("before"), f.holders(2)
	left, lost := f.holders(1)[0], slices.Sorted(slices.Values(f.holders(1)[1:]))
	f.crash(left, lost[0])
	f.refusesRecovery(left, lost[1]+" is named as lost, but is running", lost...)
	if on := f.recoverOn(left, lost[0]); len(on) > 0 {
		t.Fatalf("groups with a quorum are recovered: %v", on)
	}
	f.resume(lost[0]) // Neither attempt has shut it out.
	f.crash(lost...)
	if err, ended := f.ended.Load(lost[0]); ended {
		t.Fatal(err)
	}
	f.refusesRecovery(left, lost[1]+" does not respond", lost[0])
	f.refusesRecovery(left, `no node "n9"`, lost[0], "n9")
	f.refusesRecovery(left, "names this node", left)

	preview := Try(broker.RecoverGroups(t.Context(), f.Nodes[left], lost, false)).In(t)
	if on := f.recoverOn(left, lost...); len(on) != 1 || on[1] != left || preview[1].RecoverOn != left {
		t.Fatalf("want only group 1 on %s: %v, after the preview %+v", left, on, preview)
	}
	if on := f.recoverOn(left, lost...); len(on) > 0 {
		t.Errorf("a repetition recovers %v", on)
	}
	after := Try(broker.Inspect(f.Nodes[left])).In(t)
	if after[0] != preview[0] || after[1].Index != preview[1].Index+1 {
		t.Errorf("the logs have changed from %+v to %+v", preview, after)
	}

	// The lost nodes are a majority of the old group. Nodes that never held it refuse them, also after a restart.
	f.crash(others...)
	for _, name := range others {
		f.resume(name)
	}
	f.areShutOut(lost...)
	f.refusesRecovery(lost[0], "has been replaced", left, lost[1])
	f.resume(left)
	f.Has(mailboxes[0], 0, 3)
	f.Has(mailboxes[1], 0, 3)
	Eventually(t, "the repair", func() bool {
		g := f.layout().Groups[1]
		return g.WaitsFor == "" && !slices.Contains(g.Voters, lost[0]) && !slices.Contains(g.Voters, lost[1])
	})
	if why := f.layout().Node(lost[0]).WaitsFor; !strings.Contains(why, "reseed it") {
		t.Errorf("a lost node waits for %q", why)
	}
	f.areShutOut(lost...)
	var events []string
	for _, e := range Try(f.ops.AuditLog(t.Context(), 0, time.Time{})).In(t).Events {
		if e.Act == "recover" {
			events = append(events, e.Detail)
		}
	}
	if !slices.Contains(events, "lost="+strings.Join(lost, ",")) {
		t.Errorf("the audit log has the recoveries %q", events)
	}

	Check(t, files.RemoveAll(f.Nodes[lost[0]].DataDir))
	Try(broker.Reseed(f.Nodes[lost[0]])).In(t)
	Check(t, f.Start(lost[0]))
	Eventually(t, "a group on the reseeded node", func() bool { return len(groupsOf(f.layout(), lost[0])) > 0 })
	f.heals(lost[1])
	f.launch(lost[1])
	f.isTold(lost[1])
}

// Four of six nodes are lost, and with them the quorum of every group. Each survivor has one mail group.
func TestRecoverGroupsOnDifferentNodes(t *testing.T) { Simulate(t, testRecoverGroupsOnDifferentNodes) }

func testRecoverGroupsOnDifferentNodes(t *testing.T) {
	f := newSpreadFleet(t, 6, 2)
	mailboxes, one, two := f.filled("before"), f.holders(1), f.holders(2)
	lost := slices.Concat(one[1:], two[1:])
	f.crash(f.Up()...)
	f.refusesRecovery(one[0], "no surviving node has a complete copy of group 2", slices.Concat(one[1:], two)...)
	f.resume(two[0])
	if on := f.recoverAll(one[0], lost...); on[0] == "" || on[1] != one[0] || on[2] != two[0] {
		t.Fatalf("the groups were recovered on %v", on)
	}
	f.Has(mailboxes[0], 0, 3)
	f.Has(mailboxes[1], 0, 3)
	f.areShutOut(lost...)
	f.add("n7")
	f.heals(lost...)
}

// Of five copies, two survive. One has missed messages, and that the cluster has another node.
func TestRecoverUsesTheLatestSurvivor(t *testing.T) { Simulate(t, testRecoverUsesTheLatestSurvivor) }

func testRecoverUsesTheLatestSurvivor(t *testing.T) {
	f, lost := newFleetOf(t, 5, 1), []string{"n3", "n4", "n5"}
	f.settle()
	f.crash("n1")
	missed := f.filled("missed")[0]
	f.add("n6")
	Eventually(t, "n6 to join", func() bool { return f.layout().Node("n6").State == admin.NodeMember })
	f.crash("n3", "n4", "n5", "n6")
	f.refusesRecovery("n1", "n6 does not respond", lost...)
	f.resume("n6")
	if on := f.recoverAll("n1", lost...); on[0] == "" || on[0] == "n1" || on[1] != "n2" {
		t.Fatalf("the groups were recovered on %v", on)
	}
	Eventually(t, "three copies", func() bool { return f.ops.SetCopies(t.Context(), 3) == nil })
	f.heals(lost...)
	f.down("n2")
	f.Has(missed, 0, 3)
}

// The target of a move has the latest entries, and only the source has the older bodies.
func TestRecoverDuringAMove(t *testing.T) { Simulate(t, testRecoverDuringAMove) }

func testRecoverDuringAMove(t *testing.T) {
	var arrive atomic.Bool
	f := newFleetOf(t, 3, 1, func(o *broker.Options) {
		if o.Node == "n4" {
			o.Testing.LosesBody = func(uint64) bool { return !arrive.Load() }
		}
	})
	f.add("n4")
	Check(t, f.ops.RemoveNode(t.Context(), "n1"))
	Eventually(t, "the rows on n4", func() bool { return f.Node("n4") != nil && len(f.Node("n4").Node.Mail()) > 0 })
	f.crash("n1")
	missed := f.filled("missed")[0]
	f.crash("n2", "n3", "n4")
	f.refusesRecovery("n4", "no surviving node has a complete copy of group 1", "n1", "n2", "n3")
	f.resume("n4")
	if on := f.recoverAll("n1", "n2", "n3"); on[0] == "" || on[1] != "n4" {
		t.Fatalf("the groups were recovered on %v", on)
	}
	f.Has(missed, 0, 3)
	f.add("n5", "n6")
	time.Sleep(10 * time.Second)
	arrive.Store(true)
	f.isTold("n1")
	f.heals("n2", "n3")
}
