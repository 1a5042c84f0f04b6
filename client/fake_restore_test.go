package client

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// fakeBackup has copies of a fakeCluster's mailboxes, without leases.
type fakeBackup map[string]*fakeBox

func (f *fakeCluster) backup() fakeBackup {
	f.mu.Lock()
	defer f.mu.Unlock()
	return fakeBackup(f.boxes).clone()
}

func (boxes fakeBackup) clone() fakeBackup {
	all := fakeBackup{}
	for name, from := range boxes {
		b := *from
		b.dedup, b.floors, b.sessions = maps.Clone(b.dedup), maps.Clone(b.floors), maps.Clone(b.sessions)
		b.messages, b.waiting, b.timers, b.attempts = nil, nil, nil, map[[16]byte]*wire.Deliver{}
		for _, m := range from.messages {
			m := *m
			if m.state == stateLeased {
				m.state = stateReady
			}
			b.messages = append(b.messages, &m)
		}
		all[name] = &b
	}
	return all
}

// restore replaces the cluster by one that has a backup. Its nodes have the given names, or those of before, and the
// addresses of n1, n2 and so on.
func (f *fakeCluster) restore(from fakeBackup, names ...string) {
	time.Sleep(time.Second)
	f.replace(from, uint64(time.Now().Unix())*1e9+42, names...)
}

// replace is restore with any incarnation.
func (f *fakeCluster) replace(from fakeBackup, incarnation uint64, names ...string) {
	old := slices.Sorted(maps.Keys(f.nodes))
	for _, id := range old {
		f.setDown(id, true)
	}
	if names == nil {
		names = old
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range f.boxes {
		b.stopTimers()
	}
	f.boxes, f.incarn, f.elections, f.observed = from.clone(), incarnation, 0, nil
	clear(f.nodes)
	for i, id := range names {
		f.addNode(id).address = fmt.Sprintf("n%d:7420", i+1)
	}
	for g := range f.groups {
		f.leaders[uint16(g)] = names[g%len(names)]
	}
}

// change changes the cluster under its lock.
func (f *fakeCluster) change(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}
