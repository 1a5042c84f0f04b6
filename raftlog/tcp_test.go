package raftlog

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// The cluster also works over real sockets and TLS, in real time.
func TestClusterOverTLS(t *testing.T) {
	logs := make(map[[2]int]*memLog)
	const timeout = time.Minute // The preferred nodes lead at once, and a busy machine must not cause an election.
	all := tcpCluster(t, timeout, 2, maxEntriesPerAppend, func(node, group int) Log {
		l := &memLog{}
		logs[[2]int{node, group}] = l
		return l
	}, true)
	for g := range 2 {
		lead := leaderOf(all, g)
		var ps []*Proposal
		for i := range 20 {
			ps = append(ps, lead.Propose(append(make([]byte, 200<<10), fmt.Sprint(i)...)))
		}
		for _, p := range ps {
			if _, _, _, err := p.Wait(context.Background()); err != nil {
				t.Fatal(err)
			}
		}
		last := lead.Status().Last
		for node := range all {
			log := logs[[2]int{node, g}]
			for log.LastIndex() != last { // Raft counts an entry before it is on disk
				time.Sleep(time.Millisecond)
			}
			e, err := log.Entry(last)
			if err != nil || len(e.Data) != 200<<10+2 || string(e.Data[200<<10:]) != "19" {
				t.Errorf("node %d, group %d: entry %d has %d bytes, %v", node, g, last, len(e.Data), err)
			}
		}
	}
}
