package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestReplicaNames(t *testing.T) {
	for replica, fits := range map[string]bool{
		"n3": true, "n3#7": true, "n3#0": false, "n3#": false, "n3#07": false, "n3#x": false,
		"n30": false, "n4#7": false, "": false,
	} {
		if err := checkReplica(replica, "n3"); (err == nil) != fits {
			t.Errorf("%q as a replica of n3: %v", replica, err)
		}
	}
	if r := Replica("n3", 7); r != "n3#7" || nodeOf(r) != "n3" || numberOf(r) != 7 || numberOf("n3") != 0 {
		t.Errorf("the seventh is %q, of %q, number %d", r, nodeOf(r), numberOf(r))
	}
}

// A node that has lost everything comes back as another replica, which gets a vote in the end. The old replica has no
// vote any more, even if it comes back.
func TestAnotherReplicaTakesThePlace(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		replicas := map[string]string{}
		c.tune = func(o *Options) { o.Replica = replicas[o.Node] }
		c.start(testNodes...)
		defer func() { c.stop(testNodes...) }()
		var want []string
		propose := func(names ...string) {
			for range 10 {
				want = append(want, fmt.Sprint(len(want)))
				c.propose(0, want[len(want)-1], names...)
			}
		}
		propose()
		c.agree(0)
		lost := c.nodes[c.others(c.leader(0).name)[0]]
		left := c.others(lost.name)
		lost.machines[0].flush()
		c.crash(lost.name)
		old, oldLog := lost.machines[0], lost.logs[0]
		propose(left...)
		c.agree(0, left...)

		// Here the broker makes the node take a seed.
		donor := c.nodes[left[0]].machines[0]
		state := &memMachine{applied: donor.Applied(), durable: donor.Applied(), entries: slices.Clone(donor.entries)}
		lost.machines[0], lost.logs[0] = state, &memLog{}
		must(t, GoOnBehind(lost.logs[0], state.durable.Index, state.durable.Term))
		replicas[lost.name] = Replica(lost.name, 7)
		propose(left...)
		release := state.stall()
		c.start(lost.name)
		time.Sleep(20 * testTimeout)
		if lost.groups[0].HasVote() {
			t.Error("the new replica has a vote and not what is committed")
		}
		release()
		c.until("the new replica has a vote", lost.groups[0].HasVote)
		propose()
		c.agree(0)
		for _, s := range c.leader(0).groups[0].raft.GetConfiguration().Configuration().Servers {
			if string(s.ID) == lost.name {
				t.Error("the old replica is a member")
			}
		}
		if voter, err := c.leader(0).groups[0].answerAdmit(lost.name); bool(voter) || err != nil {
			t.Errorf("the old replica may take the place of the new one: %v", err)
		}

		// Its vote counts: with one of the others it is a majority.
		c.crash(left[0])
		propose(left[1], lost.name)
		if got := c.agree(0, left[1], lost.name); !slices.Equal(got, want) {
			t.Errorf("%d entries are applied, want %d", len(got), len(want))
		}
		c.start(left[0])
		c.agree(0)

		// The old replica's data is brought back by mistake.
		c.crash(lost.name)
		latest, latestLog := lost.machines[0], lost.logs[0]
		lost.machines[0], lost.logs[0], replicas[lost.name] = old, oldLog, ""
		c.start(lost.name)
		c.crash(left[0])
		time.Sleep(time.Minute)
		if len(lost.fatal) == 0 || !errors.Is(lost.fatal[0], ErrReplaced) {
			t.Errorf("the old replica is told %v", lost.fatal)
		}
		if s := lost.groups[0].State(); s.Leading || s.Leader != "" {
			t.Errorf("the old replica follows %+v", s)
		}
		if c.nodes[left[1]].groups[0].State().Leading {
			t.Error("a leader has a majority with it")
		}
		c.stop(lost.name)
		lost.machines[0], lost.logs[0], replicas[lost.name] = latest, latestLog, Replica(lost.name, 7)
		c.start(lost.name, left[0])
		propose()
		if got := c.agree(0); !slices.Equal(got, want) {
			t.Errorf("%d entries are applied, want %d", len(got), len(want))
		}
	})
}

// The first configuration of a restored cluster has only the restored node, and a snapshot may still contain it after
// the others have joined. A new replica of that node must find the leader all the same.
func TestReplicaAsksNodesThatItsSnapshotLacks(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		replicas := map[string]string{}
		c.tune = func(o *Options) { o.Replica = replicas[o.Node] }
		c.start(testNodes...)
		defer func() { c.stop(testNodes...) }()
		c.propose(0, "a")
		c.agree(0)
		lost := c.nodes[c.others(c.leader(0).name)[0]]
		c.crash(lost.name)

		donor := c.leader(0).machines[0]
		at := donor.Applied()
		at.Config = Configuration([]Member{{Node: lost.name, Address: lost.name, Voter: true}})
		lost.machines[0] = &memMachine{applied: at, durable: at, entries: slices.Clone(donor.entries)}
		lost.logs[0], replicas[lost.name] = &memLog{}, Replica(lost.name, 7)
		must(t, GoOnBehind(lost.logs[0], at.Index, at.Term))
		c.start(lost.name)
		c.until("the new replica has a vote", lost.groups[0].HasVote)
		c.propose(0, "b")
		if got := c.agree(0); !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("the applied entries are %q", got)
		}
	})
}

// One node goes on alone. A lost node comes back with its old disk, and is refused.
func TestOldDiskAfterRecover(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.start(testNodes...)
		c.propose(0, "a")
		c.agree(0)
		c.stop(testNodes...)
		must(t, Recover(c.nodes["n1"].logs[0], "n1", c.members))
		c.start("n1", "n2")
		defer c.stop("n1", "n2")
		c.propose(0, "b", "n1")
		time.Sleep(time.Minute)
		if told := c.nodes["n2"].fatal; len(told) == 0 || !errors.Is(told[0], ErrReplaced) {
			t.Errorf("the old disk is told %v", told)
		}
	})
}
