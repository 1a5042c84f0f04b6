// Package backend is what the sidecar's HTTP API, SQS API and webhooks share. It has one identity and one client, and
// knows nothing of HTTP.
//
// These invariants hold:
//
//   - Everything that it remembers is bounded, and is only a cache. A handle therefore works after a restart.
//   - Bodies in memory share one budget. A receive that waits for a message takes none of it.
//   - A message that was leased for a caller who has gone is released, and no attempt is counted.
//   - Every error is a *[client.Error].
package backend

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/tracecontext"
)

const (
	// DefaultTimeout is the default of [Config.Timeout].
	DefaultTimeout = 30 * time.Second
	// renewEvery is how often the keys of the identity's mailboxes are checked, and renewRetry how soon after a
	// failure.
	renewEvery = time.Hour
	renewRetry = time.Minute
)

// Config configures a [Backend].
type Config struct {
	Client       client.Options // always connects lazily, and follows the identity's files
	IdentityFile string         // the identity.key or the credentials that Client loads
	Memory       int64          // the budget for bodies, in bytes; 0 for DefaultMemory
	Timeout      time.Duration  // how long a request waits for the cluster or for memory; 0 for DefaultTimeout
	Usable       func() error   // a further condition of [Backend.Ready]; may be nil
	Log          *slog.Logger
	Metrics      prometheus.Registerer

	// OutageTimeout, unless it is 0, is how long requests wait for the cluster from when an outage is noticed. Later
	// requests fail at once, except for those that settle or extend a lease. After a freeze of the process, it
	// counts anew.
	OutageTimeout time.Duration
	// OwnTimeoutsStay exempts the requests of [WithTimeout] from OutageTimeout.
	OwnTimeoutsStay bool

	renewEvery time.Duration // tests shorten it
}

// Backend sends, receives and settles messages for concurrent requests.
type Backend struct {
	cfg     Config
	name    string
	conn    *connection
	memory  *budget
	turns   turnstiles
	owed    owedAcks
	workers workers
	thaws   thawWatch
	pulls   atomic.Int64 // receives that are at the nodes
	metrics metrics

	serving    context.Context // ends with Drain
	drain      context.CancelFunc
	open       context.Context // ends with Close
	close      context.CancelFunc
	background sync.WaitGroup
}

// A connection is the client with the senders and leases that depend on it.
type connection struct {
	*client.Client
	senders senderPool
	leases  leases
}

// New loads the identity and returns without waiting for the cluster.
func New(cfg Config) (*Backend, error) {
	cfg.Timeout, cfg.renewEvery = cmp.Or(cfg.Timeout, DefaultTimeout), cmp.Or(cfg.renewEvery, renewEvery)
	cfg.Client.Lazy, cfg.Client.Logger = true, cfg.Log
	cfg.Client.FollowIdentityFiles = true
	cfg.Client.Propagate = tracecontext.Propagate
	b := &Backend{cfg: cfg}
	var err error
	if b.memory, err = newBudget(cmp.Or(cfg.Memory, DefaultMemory), cfg.Timeout); err != nil {
		return nil, err
	}
	if b.name, _, _, err = client.PublicIdentity(cfg.IdentityFile); err != nil {
		return nil, failure(client.CodeConfig, err, "the sidecar needs the identity of a service",
			"Pass its credentials file with --context. To add one, run: sealmq service add NAME --out FILE")
	}
	b.open, b.close = context.WithCancel(context.Background())
	b.serving, b.drain = context.WithCancel(b.open)
	c, err := client.Connect(b.open, cfg.Client)
	if err != nil {
		b.close()
		return nil, err
	}
	c.Health() // starts the checks in the background
	b.conn = &connection{Client: c}
	b.conn.leases.init()
	b.metrics.register(b)
	b.background.Go(b.renewKeys)
	b.background.Go(b.repeatAcks)
	if cfg.OutageTimeout != 0 {
		b.background.Go(func() { b.thaws.watchClock(b.open) })
	}
	return b, nil
}

// renewKeys renews the keys of the identity's mailboxes until Close. Receiving renews them too, but senders
// must be able to reach a mailbox that the application has not read for a month.
func (b *Backend) renewKeys() {
	for pause := time.Duration(0); beat.Sleep(b.open, pause) == nil; {
		pause = b.cfg.renewEvery
		results, err := b.conn.RenewKeys(b.open, ">")
		for _, r := range results {
			err = cmp.Or(err, r.Err)
		}
		if err != nil && b.open.Err() == nil {
			e := asError(err) // its text may name a mailbox
			if e.Retryable || e.Code == client.CodeTimeout {
				pause = min(pause, renewRetry)
			}
			b.metrics.renewalFailures.Inc()
			b.cfg.Log.Warn("cannot renew the keys of every mailbox yet", "code", e.Code)
		}
	}
}

// Name returns the name of the identity.
func (b *Backend) Name() string { return b.name }

// Client returns the client.
func (b *Backend) Client() *client.Client { return b.conn.Client }

// Ready returns nil if the cluster and the credentials are usable, and the backend is not draining. It contacts
// no node.
func (b *Backend) Ready() error {
	if b.serving.Err() != nil {
		return errDraining()
	}
	if b.cfg.Usable != nil {
		if err := b.cfg.Usable(); err != nil {
			return failure(client.CodeConfig, err, "", "")
		}
	}
	return b.Client().Health().Err
}

// Drain ends the waiting receives and refuses new ones. Everything else keeps working.
func (b *Backend) Drain() { b.drain() }

// Draining returns a channel that [Backend.Drain] closes.
func (b *Backend) Draining() <-chan struct{} { return b.serving.Done() }

// Close closes the client. Messages that callers have received stay leased.
func (b *Backend) Close() {
	b.close()
	b.background.Wait()
	if err := b.conn.CloseContext(b.open); err != nil { // The requests have had their time, so it waits for none.
		b.cfg.Log.Error("cannot close the client cleanly", "error", err)
	}
}
