package raftlog

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/raftlog/journal"
)

const fastDisk, slowDisk = 700 * time.Microsecond, 3 * time.Millisecond

// timedLog is a log whose appends take time.
type timedLog struct {
	Log
	node    string
	delay   atomic.Int64
	appends atomic.Int64
	newest  atomic.Uint64 // the last index that it was given
	written chan struct{} // closed when the last append has ended
}

func (l *timedLog) Begin(entries []journal.Entry, done func(error)) bool {
	l.appends.Add(1)
	l.newest.Store(entries[len(entries)-1].Index)
	before, after := l.written, make(chan struct{})
	l.written = after
	time.AfterFunc(time.Duration(l.delay.Load()), func() {
		defer close(after)
		if before != nil {
			<-before
		}
		done(l.Append(entries))
	})
	return true
}

// unevenGroup is a group in which just enough followers for a majority have fast disks.
type unevenGroup struct {
	*testNet
	names      []string
	lead       *testNode
	fast, slow []*timedLog
}

// withUnevenGroups runs a test with three and with five nodes, after a stream of entries has begun.
func withUnevenGroups(t *testing.T, test func(*testing.T, *unevenGroup)) {
	for name, more := range map[string][]string{"three": nil, "five": {"n4", "n5"}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				g := newUnevenGroup(t, more)
				defer g.stop(g.names...)
				g.stream(50, 100)
				test(t, g)
				g.agree(0, g.names...)
			})
		})
	}
}

func newUnevenGroup(t *testing.T, more []string) *unevenGroup {
	g := &unevenGroup{testNet: newTestNet(t, 0), names: slices.Concat(testNodes, more)}
	for _, n := range more {
		g.members = append(g.members, Member{Node: n, Address: n + ":1", Voter: true})
		g.nodes[n] = &testNode{name: n, logs: map[uint16]*memLog{0: {}}, machines: map[uint16]*memMachine{0: {}}}
	}
	logs := map[string]*timedLog{}
	g.tune = func(o *Options) {
		l := &timedLog{Log: o.Log(0), node: o.Node}
		logs[o.Node], o.Log = l, func(uint16) Log { return l }
	}
	g.start(g.names...)
	g.lead = g.leader(0, g.names...)
	g.agree(0, g.names...)
	delete(logs, g.lead.name)
	for _, l := range logs {
		if len(g.fast) < len(logs)/2 {
			g.fast = append(g.fast, l)
			l.delay.Store(int64(fastDisk))
		} else {
			g.slow = append(g.slow, l)
			l.delay.Store(int64(slowDisk))
		}
	}
	return g
}

// stream commits entries one after the other. It returns the longest commit, and the most entries that a slow follower
// had not yet been sent at a commit.
func (g *unevenGroup) stream(entries, sizeBytes int) (longest time.Duration, lag uint64) {
	g.t.Helper()
	for range entries {
		begun := time.Now()
		_, index, _, err := g.lead.groups[0].Propose(make([]byte, sizeBytes)).Wait(g.t.Context())
		must(g.t, err)
		longest = max(longest, time.Since(begun))
		for _, l := range g.slow {
			lag = max(lag, index-l.newest.Load())
		}
	}
	return longest, lag
}

// holdBack commits entries until a slow follower lacks some.
func (g *unevenGroup) holdBack() {
	for tries, lag := 0, uint64(0); lag < 2; tries++ {
		if _, lag = g.stream(1, 100); tries == 100 {
			g.t.Fatal("no entry was held back")
		}
	}
}

func TestSpareFollowerGetsBatches(t *testing.T) {
	withUnevenGroups(t, func(t *testing.T, g *unevenGroup) {
		before := g.slow[0].appends.Load()
		longest, lag := g.stream(500, 100)
		if longest != fastDisk {
			t.Errorf("a commit took %v, want %v", longest, fastDisk)
		}
		if n := g.slow[0].appends.Load() - before; n > 100 {
			t.Errorf("a spare follower got 500 entries in %d appends", n)
		}
		if most := uint64(10*time.Millisecond/fastDisk) + 1; lag > most {
			t.Errorf("a spare follower lacked %d entries, want at most %d", lag, most)
		}
	})
}

func TestSpareFollowerReplacesAStalledOne(t *testing.T) {
	withUnevenGroups(t, func(t *testing.T, g *unevenGroup) {
		for phase := range 15 {
			g.fast[0].delay.Store(int64(50 * time.Millisecond))
			if first, _ := g.stream(1, 100); first > 2*time.Millisecond+slowDisk {
				t.Errorf("the first commit took %v", first)
			}
			if longest, _ := g.stream(5, 100); longest != slowDisk {
				t.Errorf("a later commit took %v, want %v", longest, slowDisk)
			}
			g.fast[0].delay.Store(int64(fastDisk))
			g.stream(30, 100)
			if longest, lag := g.stream(20+phase, 100); longest != fastDisk || lag == 0 {
				t.Errorf("after the recovery, a commit took %v, and %d entries were held back", longest, lag)
			}
		}
	})
}

func TestSpareFollowerStepsInWhileEntriesOverlap(t *testing.T) {
	withUnevenGroups(t, func(t *testing.T, g *unevenGroup) {
		var all sync.WaitGroup
		for i := range 1000 {
			g.fast[0].delay.Store(int64(fastDisk))
			if i%100 == 2*(i/100) { // each time at another point of the pause
				g.fast[0].delay.Store(int64(time.Duration(15+i/100) * time.Millisecond))
			}
			all.Go(func() {
				if took, _ := g.stream(1, 100); took > 4*time.Millisecond+slowDisk {
					t.Errorf("commit %d took %v", i, took)
				}
			})
			time.Sleep(500 * time.Microsecond)
		}
		all.Wait()
	})
}

func TestTransferToASpareFollower(t *testing.T) {
	withUnevenGroups(t, func(t *testing.T, g *unevenGroup) {
		g.holdBack()
		begun := time.Now()
		must(t, g.lead.groups[0].TransferLeadership(g.slow[0].node))
		if took := time.Since(begun); took > slowDisk {
			t.Errorf("the transfer took %v", took)
		}
	})
}

func TestLargeEntriesAreNotHeldBack(t *testing.T) {
	withUnevenGroups(t, func(t *testing.T, g *unevenGroup) {
		g.stream(1, heavyBytes)
		g.stream(30, 100)
		for _, size := range []int{heavyBytes, 100} { // nor are the small ones between them
			if _, lag := g.stream(20, size); lag > 0 {
				t.Errorf("a follower lacked %d entries of %d bytes", lag, size)
			}
		}
		time.Sleep(heavyTime)
		if _, lag := g.stream(20, 100); lag == 0 {
			t.Error("small entries are not batched again")
		}
	})
}

func TestOccasionalEntriesAreNotHeldBack(t *testing.T) {
	withUnevenGroups(t, func(t *testing.T, g *unevenGroup) {
		for range 5 {
			time.Sleep(4 * spareInterval)
			if _, lag := g.stream(2, 100); lag > 0 {
				t.Errorf("a follower lacked %d entries", lag)
			}
		}
	})
}

func TestLeaderIsLostWhileEntriesAreHeldBack(t *testing.T) {
	withUnevenGroups(t, func(t *testing.T, g *unevenGroup) {
		g.holdBack()
		want, lost := len(g.lead.machines[0].texts()), time.Now()
		g.net.cut(g.lead.name, g.names...)
		defer g.net.heal()
		rest := slices.DeleteFunc(slices.Clone(g.names), func(n string) bool { return n == g.lead.name })
		if g.leader(0, rest...); time.Since(lost) > testTimeout/2 {
			t.Errorf("the election took %v", time.Since(lost))
		}
		if got := len(g.agree(0, rest...)); got != want {
			t.Errorf("%d of %d committed entries are left", got, want)
		}
	})
}
