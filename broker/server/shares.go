package server

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/wire"
)

const (
	// OperatorConnections is the number of connections that are reserved for operators. An operator uses them when no
	// ordinary connection is available.
	OperatorConnections = 32
	// listings is how many listings are read at the same time: of mailboxes and grants, and as many of messages.
	listings = 8
	// batches is how many large batches of mailboxes are created at the same time.
	batches = 4
)

// shares enforces the quotas of principals. Resources that a principal keeps are counted, and refused beyond the quota.
// Resources that it needs briefly have semaphores, for whose slots it waits.
type shares struct {
	percent             share.Percent
	services, operators workSemaphores
	configured          int // Options.Connections
	places              func() (services, operators int)

	mu            sync.Mutex
	accounts      map[string]*account
	connections   *share.Tally[string]
	reserved      *share.Tally[string] // OperatorConnections
	subscriptions *share.Tally[*account]
}

type workSemaphores struct{ largeFrames, listings, messageLists, batches *semaphore }

// account is a principal's usage of this node, summed over its connections.
type account struct {
	conns int // under the lock of shares

	largeFrames, listings, messageLists, batches quotaSemaphore

	jobs   atomic.Int32 // requests that are served in the background, or wait for that
	grants atomic.Int32 // new grants that are proposed but not yet applied

	mu      sync.Mutex
	work    bucket // see pace
	renewed bucket // see mayStoreKeys
	sent    map[limitKey]*sentUnder
	paid    payments
}

func newShares(o *Options) *shares {
	return &shares{
		percent: o.Share,
		services: workSemaphores{
			newSemaphore(o.LargeFrames), newSemaphore(listings), newSemaphore(listings), newSemaphore(batches),
		},
		operators: workSemaphores{
			newSemaphore(2), newSemaphore(listings), newSemaphore(listings), newSemaphore(batches),
		},
		accounts: map[string]*account{},

		configured: o.Connections, places: o.Places,

		connections:   share.NewTally[string](o.Connections, o.Share),
		reserved:      share.NewTally[string](OperatorConnections, share.Quarter),
		subscriptions: share.NewTally[*account](o.Subscriptions, o.Share),
	}
}

// isOperator reports whether a principal has an operator's certificate. People with that role do not count.
func isOperator(principal string) bool { return strings.HasPrefix(principal, machine.OperatorPrefix) }

// limitError returns the error for an exhausted limit or quota. The error names the settings that raise it.
func limitError(ownShare bool, what, setting string) error {
	if ownShare {
		return refusal(wire.CodeOverloaded,
			"this principal has reached its quota of %s on this node: see limits.share and %s",
			what, setting)
	}
	return refusal(wire.CodeOverloaded, "the node has reached its limit of %s: see %s", what, setting)
}

// connect counts a connection of a principal until disconnect is called.
func (s *shares) connect(principal string) (a *account, disconnect func(), err error) {
	services, operators := s.configured, OperatorConnections
	if s.places != nil {
		services, operators = s.places()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.connections.Resize(services)
	s.reserved.Resize(operators)
	among := s.connections
	if isOperator(principal) && among.Room(principal) == 0 {
		among = s.reserved
	}
	if !among.Take(principal) {
		setting := "limits.connections"
		if services < s.configured {
			setting = "the node's limit of open files, which is too low for limits.connections"
		}
		return nil, nil, limitError(among.HasShare(principal), "connections", setting)
	}
	a = s.accountLocked(principal)
	a.conns++
	return a, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		among.Add(principal, -1)
		a.conns--
	}, nil
}

// accountOf returns the account of a principal that is connected to another node.
func (s *shares) accountOf(principal string) *account {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accountLocked(principal)
}

// accountLocked returns the account of a principal, and creates it if necessary. The caller holds the lock.
func (s *shares) accountLocked(principal string) *account {
	if s.accounts[principal] == nil {
		s.accounts[principal] = s.newAccount(principal)
	}
	return s.accounts[principal]
}

// newAccount returns an empty account with the principal's quota of each semaphore. Operators have separate semaphores.
func (s *shares) newAccount(principal string) *account {
	w := &s.services
	if isOperator(principal) {
		w = &s.operators
	}
	return &account{
		largeFrames: w.largeFrames.newQuota(s.percent), listings: w.listings.newQuota(s.percent),
		messageLists: w.messageLists.newQuota(s.percent), batches: w.batches.newQuota(s.percent),
		sent: map[limitKey]*sentUnder{},
	}
}

// subscribe counts a subscription or a waiting pull.
func (s *shares) subscribe(a *account) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.subscriptions.Take(a) {
		return limitError(s.subscriptions.HasShare(a), "subscriptions", "limits.memory")
	}
	return nil
}

// unsubscribe removes a subscription or a waiting pull from the count.
func (s *shares) unsubscribe(a *account) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.subscriptions.Add(a, -1)
}

// Subscriptions returns the number of subscriptions and waiting pulls, as they count against the node's limit.
func (s *Server) Subscriptions() int {
	s.shares.mu.Lock()
	defer s.shares.mu.Unlock()
	return s.shares.subscriptions.Total()
}

// pruneAccounts drops the accounts that are equal to a new account. Other accounts outlive their connections, so that
// reconnecting does not reset a quota.
func (s *shares) pruneAccounts(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for principal, a := range s.accounts {
		if a.pruneBuckets(now) && a.conns == 0 {
			delete(s.accounts, principal)
		}
	}
}

// pruneBuckets drops the rate limit buckets that are full again, and reports whether the account now equals a new one.
func (a *account) pruneBuckets(now time.Time) (empty bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for key, s := range a.sent {
		if s.messages.isFull(now) && s.bytes.isFull(now) {
			delete(a.sent, key)
		}
	}
	if len(a.sent) == 0 {
		a.paid = payments{} // every allowance is whole again
	}
	return len(a.sent) == 0 && a.work.isFull(now) && a.renewed.isFull(now) && a.grants.Load() == 0
}

// semaphore limits concurrent work, and admits waiting goroutines in order.
type semaphore struct {
	taken   chan struct{}
	waiting atomic.Int32
}

func newSemaphore(n int) *semaphore { return &semaphore{taken: make(chan struct{}, n)} }

// acquire waits for a slot. It returns false when gone is closed, and at until unless that is zero.
func (p *semaphore) acquire(gone <-chan struct{}, until time.Time) bool {
	select {
	case p.taken <- struct{}{}:
		return true
	default:
	}
	p.waiting.Add(1)
	defer p.waiting.Add(-1)
	var late <-chan time.Time
	if !until.IsZero() {
		late = time.After(time.Until(until))
	}
	select {
	case p.taken <- struct{}{}:
		return true
	case <-gone:
	case <-late:
	}
	return false
}

// quotaSemaphore is one principal's access to a semaphore of the node. The principal takes one of its own slots first,
// so it never holds or waits for more of the node's slots than its quota.
type quotaSemaphore struct{ own, all *semaphore }

// newQuota returns one principal's access to the semaphore, limited to a percentage of its slots.
func (p *semaphore) newQuota(percent share.Percent) quotaSemaphore {
	return quotaSemaphore{newSemaphore(percent.Of(cap(p.taken))), p}
}

// acquire waits for one of the principal's slots and then for one of the node's. It returns false when gone is closed,
// and at until unless that is zero.
func (t quotaSemaphore) acquire(gone <-chan struct{}, until time.Time) bool {
	if !t.own.acquire(gone, until) {
		return false
	}
	if !t.all.acquire(gone, until) {
		<-t.own.taken
		return false
	}
	return true
}

// release frees the slots that acquire has taken.
func (t quotaSemaphore) release() {
	<-t.all.taken
	<-t.own.taken
}

// hasWaiters reports whether a goroutine is waiting for a slot that release would free.
func (t quotaSemaphore) hasWaiters() bool {
	return t.own.waiting.Load() > 0 || t.all.waiting.Load() > 0
}

// jobsPerPrincipal bounds the requests of a principal that are served in the background or wait for that.
const jobsPerPrincipal = 128

// jobs are a caller's long-running requests: listings and large batches of mailboxes. They run in the background, so
// that the node keeps reading. They run one at a time, so that a client that does not read its replies gets no more.
type jobs struct {
	one chan struct{} // holds a token while a job runs; unlike a mutex, it lets virtual time pass meanwhile
	all sync.WaitGroup
}

// quietAfter is the time without messages after which a node counts as idle.
const quietAfter = 2 * time.Second

// traffic records whether messages are being sent or acknowledged on this node. The hot path does not read the clock.
type traffic struct {
	seen atomic.Bool
	last atomic.Pointer[time.Time]
}

// markActive records that a message was sent or acknowledged.
func (t *traffic) markActive() {
	if !t.seen.Load() {
		t.seen.Store(true)
	}
}

// isActive reports whether message traffic was noticed within the last quietAfter.
func (t *traffic) isActive() bool {
	if t.seen.Swap(false) {
		t.last.Store(new(time.Now()))
	}
	last := t.last.Load()
	return last != nil && time.Since(*last) < quietAfter
}

const (
	// While there is message traffic, a principal's listings may use 1/listingPart of the time, and its batches of
	// mailboxes 1/batchPart. A batch spends most of its time waiting for disks.
	listingPart = 10
	batchPart   = 3
	// stretch is how long a listing works without a pause, and thus the latency that it can add to a message. It is
	// also the minimum cost of a listing.
	stretch = 250 * time.Microsecond
	// paceBurst lets an occasional short listing run without a pause.
	paceBurst = 20 * time.Millisecond
	// maxStretchCharge and maxPieceCharge limit the time that is charged for one stretch and for one piece of a batch.
	// Any further time went to other programs or to a stalled disk.
	maxStretchCharge = 4 * stretch
	maxPieceCharge   = 50 * time.Millisecond
)

// pace limits the jobs of a principal to a fraction of the time while there is message traffic. On an idle node, jobs
// do not pause.
type pace struct {
	caller *caller
	part   time.Duration
	most   time.Duration
	begun  time.Time
}

// pauseIfDue calls chargeAndPause if the job has worked for a whole stretch. It returns an error if the client has
// disconnected.
func (p *pace) pauseIfDue() error {
	if time.Since(p.begun) < stretch {
		return nil
	}
	return p.chargeAndPause()
}

// chargeAndPause charges the work since the last pause to the principal, and sleeps until its budget allows more. It
// does neither on an idle node. It returns an error if the client has disconnected.
func (p *pace) chargeAndPause() error {
	c, wait := p.caller, time.Duration(0)
	if c.server.traffic.isActive() {
		now := time.Now()
		c.account.mu.Lock()
		c.account.work.consume(p.begun, p.part*min(max(now.Sub(p.begun), stretch), p.most))
		wait = c.account.work.waitTime(now, 0, paceBurst)
		c.account.mu.Unlock()
	}
	time.Sleep(wait)
	p.begun = time.Now()
	select {
	case <-c.ctx.Done():
		return errStopping
	default:
		return nil
	}
}

// bucket is a token bucket. Each use costs the time in which the rate allows that amount, and uses may run ahead of the
// clock by a burst. Unlike a rate.Limiter, it admits a use that is larger than the burst, and can be queried without
// taking anything. The zero value is a full bucket.
type bucket struct{ paidAt time.Time }

// isFull reports whether the bucket has refilled completely.
func (b *bucket) isFull(now time.Time) bool { return !b.paidAt.After(now) }

// waitTime returns the time until a use is allowed. A use that is larger than the burst needs a full bucket.
func (b *bucket) waitTime(now time.Time, cost, burst time.Duration) time.Duration {
	if b.isFull(now) {
		return 0
	}
	return max(b.paidAt.Sub(now)+min(cost, burst)-burst, 0)
}

// consume takes a cost from the bucket, even if that leaves it in debt.
func (b *bucket) consume(now time.Time, cost time.Duration) {
	if b.isFull(now) {
		b.paidAt = now
	}
	b.paidAt = b.paidAt.Add(cost)
}
