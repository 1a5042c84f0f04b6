//go:build unix

package prove

import (
	"flag"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"
)

var schedules = flag.Int("schedules", 1, "runs of each schedule that has made a replicated log lose messages")

// These schedules have made other replicated logs lose what they had acknowledged: there is always a majority again,
// but of other nodes. The promises are the same as after power cuts.
func TestSchedules(t *testing.T) {
	for name, run := range map[string]func(*cluster, *traffic, *rand.Rand){
		"stopped leader":   stoppedLeader,
		"flipped majority": flippedMajority,
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, busyJournal)
			rng := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0))
			tr := newTraffic(t, c.connect("prove"), "prove.a", "prove.b")
			for range *schedules {
				tr.await(100)
				run(c, tr, rng)
				c.checkBodies()
			}
			shown("schedules that lost messages elsewhere", *schedules)
			sent, lost := tr.audit()
			for _, line := range c.logs() {
				t.Error(line)
			}
			t.Logf("%d runs, led %d times: %d sends acknowledged, %d lost, %d of unknown outcome", *schedules,
				len(c.leaders()),
				sent, lost, tr.unknown)
		})
	}
}

// stoppedLeader stops the leader of a group, and then cuts the power of one or both of the others. They may come back,
// and lead, before or after the leader continues.
func stoppedLeader(c *cluster, _ *traffic, rng *rand.Rand) {
	leader := c.leader(uint64(1 + rng.IntN(2)))
	var others []string
	for _, n := range c.Nodes {
		if n.Name != leader {
			others = append(others, n.Name)
		}
	}
	c.signal([]string{leader}, syscall.SIGSTOP)
	time.Sleep(time.Duration(rng.IntN(20)) * time.Millisecond)
	c.goOn(leader, time.Duration(rng.IntN(4000))*time.Millisecond)
	c.cutPower(others[rng.IntN(2):])
}

// flippedMajority keeps a node behind while the other two acknowledge. Then one of these loses what it had not synced,
// and forms a majority with the node that was behind, while the third node is stopped.
func flippedMajority(c *cluster, tr *traffic, rng *rand.Rand) {
	names := []string{"n1", "n2", "n3"}
	rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	behind, cut, stopped := names[0], names[1], names[2]
	c.signal([]string{behind}, syscall.SIGSTOP)
	time.Sleep(time.Duration(2000+rng.IntN(3000)) * time.Millisecond)
	tr.await(100)
	c.signal([]string{stopped}, syscall.SIGSTOP)
	c.goOn(behind, 100*time.Millisecond) // only after the other one has lost its power
	c.cutPower([]string{cut})
	tr.await(100)
	c.signal([]string{stopped}, syscall.SIGCONT)
}

// await returns when as many more sends are acknowledged as more says, and as many messages are received. It waits for
// both, because receivers take longer than senders to find a new leader, and would starve.
func (tr *traffic) await(more int) {
	counts := func() (sent, received int) {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		return len(tr.sent), len(tr.received)
	}
	sentBefore, receivedBefore := counts()
	for {
		if sent, received := counts(); sent >= sentBefore+more && received >= receivedBefore+more {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}
