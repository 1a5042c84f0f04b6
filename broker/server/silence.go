package server

import (
	"context"
	"maps"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// The kernel keeps the connection of a frozen process open. A node therefore pings a receiver that has sent nothing for
// a while. If no frame follows, the connection is silent: it keeps its leases, but gets no new ones until it sends any
// frame. The node counts its own checks instead of reading a clock, so it blames no client for its own suspension.
const (
	// silenceCheck is the time between two checks of all connections.
	silenceCheck = time.Second
	// checksBeforePing is the number of checks by which a client's own ping must be overdue.
	checksBeforePing = 3
	// checksForPong is the number of checks that a client has for its answer.
	checksForPong = 3
	// pingRequest is the request id of a node's pings.
	pingRequest = math.MaxUint32
)

// watchSilence checks the connections until ctx ends.
func (s *Server) watchSilence(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(beat.Until(silenceCheck)):
			s.checkSilence()
		}
	}
}

// checkSilence runs the check for silence on every client connection, and allows for the current ping interval.
func (s *Server) checkSilence() {
	clients, _ := s.clients.listConns()
	longest := time.Duration(meanPingMillis(len(clients), runtime.GOMAXPROCS(0))) * time.Millisecond * 5 / 4
	for _, c := range clients {
		c.checkSilence(int32(longest/silenceCheck) + checksBeforePing)
	}
}

// checkSilence counts a check, and pings a receiver that has sent nothing during pingAfter checks.
func (c *conn) checkSilence(pingAfter int32) {
	switch quiet := c.quiet.Load(); {
	case quiet < -checksForPong:
	case quiet < 0:
		c.quiet.CompareAndSwap(quiet, quiet-1)
	case quiet < pingAfter:
		c.quiet.CompareAndSwap(quiet, quiet+1)
	case c.hasReceivers() && c.quiet.CompareAndSwap(quiet, -1):
		c.send(pingRequest, &wire.Ping{})
	}
}

// isSilent reports whether the client has left the node's ping unanswered, and so gets no new leases.
func (c *conn) isSilent() bool { return c.quiet.Load() < -checksForPong }

// hasReceivers reports whether the connection has a pull or a subscription of any kind.
func (c *conn) hasReceivers() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.receivers)+len(c.patterns) > 0
}

// noteFrame records that the client has sent a frame. If it was silent, its receivers ask for messages again.
func (c *conn) noteFrame() {
	if c.quiet.Load() == 0 || c.quiet.Swap(0) >= -checksForPong {
		return
	}
	c.mu.Lock()
	receivers := slices.Collect(maps.Values(c.receivers))
	c.mu.Unlock()
	for _, r := range receivers {
		r.tryStartRound()
	}
	for _, p := range c.patternReceivers() {
		p.signal()
	}
}
