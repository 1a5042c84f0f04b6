package world

import (
	"net/netip"
	"sync"
	"time"

	"github.com/sealmq/sealmq/test/sim/simnet"
)

// The latency of the network in one direction.
const minLatency, maxLatency = 100 * time.Microsecond, time.Millisecond

// Link is one direction between two hosts.
type Link struct{ from, to *simnet.Host }

// Links returns the links from each of some hosts to each of some others.
func Links(from, to []*simnet.Host) (all []Link) {
	for _, a := range from {
		for _, b := range to {
			all = append(all, Link{a, b})
		}
	}
	return all
}

// Hosts returns the hosts of nodes.
func Hosts(nodes ...*Node) (all []*simnet.Host) {
	for _, n := range nodes {
		n.mu.Lock()
		all = append(all, n.host)
		n.mu.Unlock()
	}
	return all
}

// NewHost returns a host that belongs to no node or identity.
func (w *World) NewHost() *simnet.Host { return w.network.NewHost() }

// ClientHosts returns the hosts of all identities except the operator "admin".
func (w *World) ClientHosts() (all []*simnet.Host) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range w.identities {
		if id.Name != adminName {
			all = append(all, id.host)
		}
	}
	return all
}

// links counts the cuts of each link, so that overlapping faults do not heal each other.
type links struct {
	mu   sync.Mutex // held while the network is changed
	cuts map[Link]int

	writesMu sync.Mutex // taken under the network's lock
	writes   map[[2]netip.Addr]int
}

// Cut stops all traffic on links until heal is called. If reset is true, heal resets the connections, so that what was
// sent meanwhile is lost. Otherwise it arrives late. heal reports whether anything was sent meanwhile.
func (w *World) Cut(cut []Link) (heal func(reset bool) bool) {
	l := &w.links
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cuts == nil {
		l.cuts = map[Link]int{}
	}
	for _, link := range cut {
		l.cuts[link]++
		w.network.Hold(link.from, link.to)
	}
	before := l.written(cut)
	return func(reset bool) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		held := l.written(cut) > before
		for _, link := range cut {
			if reset {
				w.network.Reset(link.from, link.to)
			}
			if l.cuts[link]--; l.cuts[link] == 0 {
				w.network.Release(link.from, link.to)
			}
		}
		return held
	}
}

// SlowNetwork raises the latency of all links to at most the given value, until restore is called.
func (w *World) SlowNetwork(most time.Duration) (restore func()) {
	w.network.SetLatency(minLatency, most)
	end := w.noteSlowCommits(most)
	return func() {
		w.network.SetLatency(minLatency, maxLatency)
		end()
	}
}

// written returns the number of writes to links so far.
func (l *links) written(to []Link) (sum int) {
	l.writesMu.Lock()
	defer l.writesMu.Unlock()
	for _, link := range to {
		sum += l.writes[[2]netip.Addr{netip.MustParseAddr(link.from.IP()), netip.MustParseAddr(link.to.IP())}]
	}
	return sum
}

func (w *World) observeWrite(from, to netip.AddrPort, data []byte) {
	if w.OnWrite != nil {
		w.OnWrite(from, to, data)
	}
	l := &w.links
	l.writesMu.Lock()
	defer l.writesMu.Unlock()
	if l.writes == nil {
		l.writes = map[[2]netip.Addr]int{}
	}
	l.writes[[2]netip.Addr{from.Addr(), to.Addr()}]++
}
