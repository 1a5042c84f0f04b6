package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/wire"
)

const (
	// outageAfter is how long trouble must last to be an outage: an election is none.
	outageAfter = 5 * time.Second
	// healthLooks is after how many looks for signs of life the cluster is asked without a cause: every 10 s.
	healthLooks = 40
)

// Health is what a client knows of its way to the cluster. For the state of the cluster itself, see [Client.Status].
type Health struct {
	// Err is nil if a node answers and every group has a leader. Otherwise it says what has been wrong for some
	// seconds, or that the client has no connection yet or is closed.
	Err error
	// Since is when Err became nil, or stopped being nil.
	Since time.Time
	// Nodes are those that the client is connected to. It connects only to those that it needs.
	Nodes []string
}

// Health returns at once and asks no node, so it suits a readiness probe. From its first call on, or if
// [Options.OnEvent] is set, the client looks at the cluster every 10 s, and whenever it loses a connection or a leader.
func (c *Client) Health() Health {
	if c.unmade() || c.ctx.Err() != nil {
		return Health{Err: definite(CodeClosed, errClosed, "")}
	}
	c.watchHealth()
	c.health.mu.Lock()
	h := Health{Err: c.health.err, Since: c.health.since}
	c.health.mu.Unlock()
	h.Nodes = c.routes.connected()
	return h
}

type health struct {
	watching sync.Once
	doubts   chan struct{} // holds one signal

	mu    sync.Mutex
	err   error
	since time.Time

	telling   sync.Mutex // held while listeners are called, so that none is called after it has left
	listeners map[*func(error)]bool
}

// doubt has the cluster looked at soon.
func (h *health) doubt() {
	select {
	case h.doubts <- struct{}{}:
	default:
	}
}

// note stores the result of a look. Trouble that has not lasted only replaces other trouble.
func (h *health) note(err error, lasted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.err == nil && !lasted {
		return
	}
	if (h.err == nil) != (err == nil) {
		h.since = time.Now()
	}
	h.err = err
}

// onOutage calls f once for each outage, until stop is called.
func (c *Client) onOutage(f func(error)) (stop func()) {
	c.watchHealth()
	h := &c.health
	h.telling.Lock()
	defer h.telling.Unlock()
	h.listeners[&f] = false
	return func() {
		h.telling.Lock()
		defer h.telling.Unlock()
		delete(h.listeners, &f)
	}
}

// tell calls the listeners that do not know of the outage yet. A nil error ends it.
func (h *health) tell(err error) {
	h.telling.Lock()
	defer h.telling.Unlock()
	for f, knows := range h.listeners {
		if h.listeners[f] = err != nil; err != nil && !knows {
			(*f)(err)
		}
	}
}

// watchHealth starts keepHealth. A client whose health nobody asks for does without its requests.
func (c *Client) watchHealth() {
	c.health.watching.Do(func() {
		if len(c.routes.connected()) == 0 {
			c.health.note(unreachable(nil, "no connection to a node yet"), true)
			c.health.doubt()
		}
		c.start(c.keepHealth)
	})
}

func (c *Client) keepHealth() {
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.health.doubts:
		case <-time.After(healthLooks * c.opts.lookEvery):
		}
		c.awaitHealth()
		sleep(c.ctx, time.Second)
	}
}

// awaitHealth looks at the cluster until all is well, and tells of an outage if that takes long.
func (c *Client) awaitHealth() {
	began, outage := time.Now(), false
	var wait backoff
	for err := c.routes.probe(c.ctx); err != nil; err = c.routes.probe(c.ctx) {
		if c.ctx.Err() != nil {
			return
		}
		lasted := time.Since(began) >= outageAfter
		if c.health.note(err, lasted); lasted {
			if !outage {
				outage = true
				c.log.Warn("cannot use the cluster", "error", err)
				c.emit(Event{Kind: EventOutage, Err: err})
			}
			c.health.tell(err)
		}
		pause := 2 * wait.next(0)
		if !asError(err).Retryable {
			pause = redialMost // a handshake that is refused is costly
		}
		sleep(c.ctx, pause)
	}
	if c.health.note(nil, true); outage {
		c.health.tell(nil)
		c.log.Info("the cluster is back")
		c.emit(Event{Kind: EventRecovered})
	}
}

// connected returns the names of the nodes that have a connection, in order.
func (r *routes) connected() (names []string) {
	for _, n := range r.all() {
		if n.live() != nil {
			names = append(names, n.id)
		}
	}
	slices.Sort(names)
	return names
}

// probe returns nil if some node names a leader for every group. Routes cannot tell: they remember leaders until a
// request fails.
func (r *routes) probe(ctx context.Context) (why error) {
	if !r.isKnown() || len(r.connected()) == 0 {
		if err := r.refresh(ctx); err != nil {
			return err
		}
	}
	for _, n := range r.all() {
		err := r.probeNode(ctx, n)
		if err == nil {
			return nil
		}
		if why == nil || isCode(err, CodeNotLeader) {
			why = err
		}
	}
	return why
}

// urgentCall does not wait behind the program's requests.
type urgentCall struct{ *call }

func (urgentCall) urgent() {}

func (r *routes) probeNode(ctx context.Context, n *node) error {
	ctx, stop := context.WithTimeout(ctx, answerTimeout)
	defer stop()
	conn, err := n.connect(ctx)
	if err != nil {
		return err
	}
	call := urgentCall{newCall(&wire.SlotMap{})}
	if !conn.enqueue(call) {
		return unreachable(errNotSent, "the connection to node %s has ended", n.id)
	}
	<-call.done // keep ends a connection that stays silent
	var reply wire.SlotMapReply
	if err := call.result(&reply); err != nil {
		return err
	}
	leaders := slices.DeleteFunc(reply.Leaders, func(l wire.GroupLeader) bool { return l.Node == "" })
	if len(leaders) < int(reply.Groups) {
		return fromCode(wire.CodeNotLeader, 0, "a group has no leader")
	}
	for _, l := range leaders {
		if leader := r.node(l.Node, ""); leader != nil && leader.wasLost() {
			if _, err := leader.connect(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// wasLost reports whether the client has wanted a connection to the node, and has none.
func (n *node) wasLost() bool {
	n.mu.Lock()
	tried := !n.failedAt.IsZero()
	n.mu.Unlock()
	return tried && n.live() == nil
}
