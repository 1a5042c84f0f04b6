package raftlog

import (
	"sync"
	"sync/atomic"
	"time"
)

// peer is another node: the two links that this node dials to it, and every live connection between them, whichever
// node dialled.
type peer struct {
	node          string
	control, bulk *link
	stop          func()       // ends the links
	accepted      atomic.Int32 // the number of live connections that it has dialled

	mu         sync.Mutex
	address    string             // in a Raft configuration
	process    [16]byte           // the process at the other end of conns
	conns      map[*conn]struct{} // live ones: closeWhenIdle closes any that goes silent
	remembered remembered
	report     report
	reportedAt time.Time
	life       liveness
}

// liveness holds the evidence from a peer's connections about whether it is alive.
type liveness struct {
	heard time.Time // when a byte last came from it
	met   time.Time // when its present process was first connected
	down  bool      // all connections have ended, and a new one has failed since
}

// currentLiveness returns when the peer was last heard on any connection, when its present process first connected, and
// whether it is down.
func (p *peer) currentLiveness() liveness {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		p.updateLastHeard(c)
	}
	return p.life
}

// updateLastHeard raises the time at which the peer was last heard to that of a connection. The caller holds the lock.
func (p *peer) updateLastHeard(c *conn) {
	if at := c.heardAt(); at.After(p.life.heard) {
		p.life.heard = at
	}
}

// recordDialFailure marks the peer as down after a failed dial, unless it still has a live connection.
func (p *peer) recordDialFailure() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.life.down = len(p.conns) == 0
}

// registerConn adds a connection to the peer's live ones. It returns errDuplicate if another process with the same node
// name is still connected, because both would vote.
func (p *peer) registerConn(process [16]byte, replica string, c *conn) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if process != p.process && len(p.conns) > 0 {
		return errDuplicate
	}
	if process != p.process {
		p.life.met = time.Now()
	}
	p.life.down = false
	p.process, c.process, c.replica = process, process, replica
	p.conns[c] = struct{}{}
	return nil
}

// unregisterConn removes a dead connection from the peer's live ones. If it was a control connection that went silent,
// the process at its other end is gone, and the peer's other connections are closed too. They would take longer to
// notice, and meanwhile registerConn would refuse a restarted process.
func (p *peer) unregisterConn(c *conn, ch channel) {
	p.mu.Lock()
	p.updateLastHeard(c)
	delete(p.conns, c)
	var rest []*conn
	if ch == channelControl && c.cause == errSilent {
		for other := range p.conns {
			rest = append(rest, other)
		}
	}
	p.mu.Unlock()
	for _, other := range rest {
		other.close(errSilent)
	}
}

// replicasByConn returns the live connections, each with the replica at its other end.
func (p *peer) replicasByConn() map[*conn]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make(map[*conn]string, len(p.conns))
	for c := range p.conns {
		all[c] = c.replica
	}
	return all
}

// link returns the link of a channel.
func (p *peer) link(ch channel) *link {
	if ch == channelBulk {
		return p.bulk
	}
	return p.control
}

// fallbackAddress returns the address to dial if the roster has none for the peer.
func (p *peer) fallbackAddress() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.address
}

// setFallbackAddress sets the address to dial if the roster has none for the peer.
func (p *peer) setFallbackAddress(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.address = address
}
