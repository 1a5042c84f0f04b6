package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// outageAfter is how long trouble must last to be an outage: an election is none.
	outageAfter = 5 * time.Second
	// healthLooks is after how many looks for signs of life the cluster is asked without a cause: every 10 s.
	healthLooks = 40
)

// Health returns the connected nodes, and the reason why the client cannot use the cluster, which is nil if it can.
// since is when that last changed. The first call starts the health checks.
func (t *Transport) Health() (nodes []string, since time.Time, err error) {
	t.enablePolling()
	t.health.mu.Lock()
	since, err = t.health.since, t.health.err
	t.health.mu.Unlock()
	return t.routes.connectedNodes(), since, err
}

type health struct {
	watching sync.Once
	polls    atomic.Bool   // the cluster is also looked at without a doubt
	doubts   chan struct{} // holds one signal

	mu    sync.Mutex
	err   error
	since time.Time

	telling   sync.Mutex // held while listeners are called, so that none is called after it has left
	listeners map[*func(error)]bool
}

// requestCheck makes the client check the cluster soon. It does not block.
func (h *health) requestCheck() {
	select {
	case h.doubts <- struct{}{}:
	default:
	}
}

// recordCheck stores the result of a check. An error that has not lasted only replaces an earlier error.
func (h *health) recordCheck(err error, lasted bool) {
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

// OnLostCluster calls f once for each outage, until stop is called. It causes no requests until a connection or a
// leader is lost. That is enough for a subscription, which notices both.
func (t *Transport) OnLostCluster(f func(error)) (stop func()) {
	t.startHealthLoop()
	h := &t.health
	h.telling.Lock()
	defer h.telling.Unlock()
	h.listeners[&f] = false
	return func() {
		h.telling.Lock()
		defer h.telling.Unlock()
		delete(h.listeners, &f)
	}
}

// notifyListeners calls the listeners that do not know of the outage yet. A nil error ends it.
func (h *health) notifyListeners(err error) {
	h.telling.Lock()
	defer h.telling.Unlock()
	for f, knows := range h.listeners {
		h.listeners[f] = err != nil
		if err != nil && !knows {
			(*f)(err)
		}
	}
}

// enablePolling starts regular checks. A client whose health nobody asks for does without their requests.
func (t *Transport) enablePolling() {
	t.health.polls.Store(true)
	t.startHealthLoop()
}

// startHealthLoop starts healthLoop, unless it is running.
func (t *Transport) startHealthLoop() {
	t.health.watching.Do(func() {
		if len(t.routes.connectedNodes()) == 0 {
			t.health.recordCheck(errs.Unreachable(nil, "no connection to a node yet"), true)
			t.health.requestCheck()
		}
		t.Go(t.healthLoop)
	})
}

// healthLoop checks the cluster on request, and also regularly if polling is enabled, until the client is closed.
func (t *Transport) healthLoop() {
	for {
		select {
		case <-t.ctx.Done():
			return
		case <-t.health.doubts:
		case <-time.After(healthLooks * t.LookEvery):
			if !t.health.polls.Load() {
				continue
			}
		}
		t.awaitHealth()
		beat.Sleep(t.ctx, time.Second)
	}
}

// awaitHealth looks at the cluster until all is well, and tells of an outage if that takes long.
func (t *Transport) awaitHealth() {
	began, outage := time.Now(), false
	var wait pace.Backoff
	for err := t.routes.probeCluster(t.ctx); err != nil; err = t.routes.probeCluster(t.ctx) {
		if t.ctx.Err() != nil {
			return
		}
		lasted := time.Since(began) >= outageAfter
		t.health.recordCheck(err, lasted)
		if lasted {
			if !outage {
				outage = true
				t.Log.Warn("cannot use the cluster", "error", err)
				t.OnEvent(Event{Kind: EventOutage, Err: err})
			}
			t.health.notifyListeners(err)
		}
		pause := 2 * wait.Next(0)
		if !errs.As(err).Retryable {
			pause = redialMost // a handshake that is refused is costly
		}
		beat.Sleep(t.ctx, pause)
	}
	t.health.recordCheck(nil, true)
	if outage {
		t.health.notifyListeners(nil)
		t.Log.Info("the cluster is available again")
		t.OnEvent(Event{Kind: EventRecovered})
	}
}
