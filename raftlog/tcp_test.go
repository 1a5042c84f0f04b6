package raftlog

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// The cluster also works over real sockets and TLS, in real time.
func TestClusterOverTLS(t *testing.T) {
	logs := make(map[[2]int]*memLog)
	all := tcpCluster(t, 2, maxEntriesPerAppend, func(node, group int) Log {
		l := &memLog{}
		logs[[2]int{node, group}] = l
		return l
	}, true)
	for g := range 2 {
		last, term := proposeLarge(t, all, g)
		for node := range all {
			log := logs[[2]int{node, g}]
			e, err := log.Entry(last)
			// Raft counts an entry before it is on disk.
			for began := time.Now(); (err != nil || e.Term != term) && time.Since(began) < 2*time.Minute; {
				time.Sleep(time.Millisecond)
				e, err = log.Entry(last)
			}
			if err != nil || len(e.Data) != 200<<10+2 || string(e.Data[200<<10:]) != "19" {
				t.Errorf("node %d, group %d: entry %d has %d bytes, %v", node, g, last, len(e.Data), err)
			}
		}
	}
}

// proposeLarge commits 20 large entries at once, and returns the index and term of the last one. It starts again after
// an election, which a busy machine can cause at any time.
func proposeLarge(t *testing.T, all [][]*Group, g int) (last, term uint64) {
	t.Helper()
	var err error
	for range 5 {
		lead := leaderOf(all, g)
		var ps []*Proposal
		for i := range 20 {
			ps = append(ps, lead.Propose(append(make([]byte, 200<<10), fmt.Sprint(i)...)))
		}
		for _, p := range ps {
			if _, last, term, err = p.Wait(context.Background()); err != nil {
				break
			}
		}
		if err == nil {
			return last, term
		}
		if !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrLeadershipLost) {
			break
		}
		time.Sleep(time.Second) // The old leader may not have updated its state yet.
	}
	t.Fatal(err)
	return 0, 0
}
