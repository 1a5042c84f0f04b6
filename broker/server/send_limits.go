package server

import (
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// limitKey is a grant with its limits. Counting restarts when the limits change.
type limitKey struct {
	grant  [8]byte
	limits storage.GrantLimits
}

// sentUnder is what a principal has sent under a grant with limits.
type sentUnder struct{ messages, bytes bucket }

// maxBucketCost keeps the wait after a huge message under a tiny rate within the range that the protocol can express.
const maxBucketCost = 30 * 24 * time.Hour

// bucketCost returns the cost of n units in a bucket with a rate, and the burst, which is one whole period.
func bucketCost(n int, r storage.Rate) (cost, burst time.Duration) {
	if r.Count == 0 {
		return 0, 0
	}
	burst = time.Duration(r.PerSeconds) * time.Second
	return time.Duration(min(float64(n)*float64(burst)/float64(r.Count), float64(maxBucketCost))), burst
}

// chargeIfAllowed charges all items to all grants, except items that were charged before. If a grant does not allow
// that yet, it charges nothing and returns the time to wait.
func (a *account) chargeIfAllowed(grants []*storage.Grant, now time.Time, all []charge) (wait time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.paid.rotateGenerations(now)
	messages, bytes := 0, 0
	for i := range all {
		c := &all[i]
		before, known := a.paid.get(c.key)
		c.repeated = known
		if !known && c.key.of != paidSession {
			messages++
		}
		bytes += max(c.bytes-before.bytes, 0)
	}
	a.eachBucket(grants, messages, bytes, func(b *bucket, cost, burst time.Duration) {
		wait = max(wait, b.waitTime(now, cost, burst))
	})
	if wait > 0 {
		return wait
	}
	a.chargeBuckets(grants, now, messages, bytes)
	for _, c := range all {
		a.paid.recordPayment(c, now)
	}
	return 0
}

// chargeBuckets counts messages and bytes, whether the grants allow them or not. The caller holds the lock.
func (a *account) chargeBuckets(grants []*storage.Grant, now time.Time, messages, bytes int) {
	a.eachBucket(grants, messages, bytes, func(b *bucket, cost, _ time.Duration) { b.consume(now, cost) })
}

// eachBucket calls do with every bucket in which messages and bytes cost something. The caller holds the lock.
func (a *account) eachBucket(grants []*storage.Grant, messages, bytes int,
	do func(b *bucket, cost, burst time.Duration)) {
	for _, g := range grants {
		key := limitKey{g.ID, g.Limits}
		sent := a.sent[key]
		if sent == nil {
			sent = &sentUnder{}
			a.sent[key] = sent
		}
		if cost, burst := bucketCost(messages, g.Limits.Messages); cost > 0 {
			do(&sent.messages, cost, burst)
		}
		if cost, burst := bucketCost(bytes, g.Limits.Bytes); cost > 0 {
			do(&sent.bytes, cost, burst)
		}
	}
}

// bill records the grants and charges under which the messages of a send were admitted. It is nil for a send without
// rate limits.
type bill struct {
	grants   []*storage.Grant
	messages []charge // in the order of the request
}

// settleBill charges the messages of a send that were stored without a valid payment. A payment covers storing its
// message once, so a sender gains nothing by reusing an id. The sender's next messages wait correspondingly longer.
func (a *account) settleBill(b *bill, answer *wire.SendReply, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	rest := b.messages
	for _, run := range answer.Runs {
		n := min(int(run.Count), len(rest))
		for _, c := range rest[:n] {
			if run.Code == wire.CodeOK && !a.paid.redeem(c, run.Duplicate) {
				a.chargeBuckets(b.grants, now, 1, c.bytes)
			}
		}
		rest = rest[n:]
	}
}

// grantRateError returns the error for a send that exceeds the rate limit of a grant, with the time to wait.
func grantRateError(wait time.Duration) error {
	return rateLimited(wait, "this principal has exceeded the rate limit of a grant")
}

// payments remembers a principal's recent charges, so that a retry is free after a full or paused mailbox, a lost reply
// or a leader change. A forgotten message is charged again.
type payments struct {
	young, old map[paidKey]payment
	since      time.Time // when young began
}

const (
	// A generation ends after paidFor or at maxPayments payments. Two generations last no longer than a mailbox's
	// deduplication window, so the retry of a stored message is a duplicate.
	paidFor     = 5 * time.Minute
	maxPayments = 16 << 10
)

type paidKey struct {
	mailbox, id [16]byte
	of          uint8
}

// The kinds of ids. A mailbox stores a session header or an imported message once, however often it is sent.
const (
	paidMessage = iota
	paidSession
	paidImport // the id is the number at the source
)

type payment struct {
	bytes  int
	stored bool
}

// charge is an item that counts against rate limits.
type charge struct {
	key      paidKey
	bytes    int
	repeated bool // it was let in on an earlier payment
}

// rotateGenerations ends the generations whose time is over.
func (p *payments) rotateGenerations(now time.Time) {
	switch age := now.Sub(p.since); {
	case p.young == nil || age >= 2*paidFor || age < 0:
		*p = payments{young: map[paidKey]payment{}, since: now}
	case age >= paidFor:
		*p = payments{map[paidKey]payment{}, p.young, p.since.Add(paidFor)}
	}
}

// get returns the payment for a key from either generation.
func (p *payments) get(key paidKey) (paid payment, ok bool) {
	if paid, ok = p.young[key]; !ok {
		paid, ok = p.old[key]
	}
	return paid, ok
}

// recordPayment remembers a payment, and keeps it while its message is retried without being stored.
func (p *payments) recordPayment(c charge, now time.Time) {
	paid, _ := p.get(c.key)
	if paid.stored {
		return
	}
	if _, have := p.young[c.key]; !have && len(p.young) >= maxPayments {
		*p = payments{map[paidKey]payment{}, p.young, now}
	}
	p.young[c.key] = payment{bytes: max(paid.bytes, c.bytes)}
}

// redeem records that the mailbox has stored a message, and reports whether the message is paid for.
func (p *payments) redeem(c charge, duplicate bool) bool {
	in := p.young
	if _, ok := in[c.key]; !ok {
		in = p.old
	}
	paid, known := in[c.key]
	switch {
	case !known:
		return duplicate || !c.repeated
	case paid.stored && !duplicate: // stored a second time, so the payment is used up
		delete(p.young, c.key)
		delete(p.old, c.key)
		return false
	}
	in[c.key] = payment{paid.bytes, true}
	return true
}

// A mailbox accepts any number of sessions. But each session costs every node a row, and costs receivers a key
// agreement, which takes longer than opening a hundred messages. So the rate at which a principal starts sessions is
// limited.
const (
	sessionBurst       = 10_000 // at once, such as the replicas of a service that starts
	sessionsPerSec     = 50     // after that
	maxSessionLimiters = 1 << 16
)

// sessionRates contains the rate limiters of the principals that have recently started sessions. A new leader starts
// with none.
type sessionRates struct {
	mu sync.Mutex
	of map[sessionsOf]*rate.Limiter
}

type sessionsOf struct {
	principal string
	mailbox   [16]byte
}

// admitSessions counts a principal's new sessions in a mailbox against their rate limit, and returns an error if they
// exceed it.
func (r *sessionRates) admitSessions(principal string, mailbox [16]byte, sessions int) error {
	if sessions == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	key := sessionsOf{principal, mailbox}
	limit := r.of[key]
	if limit == nil {
		if len(r.of) >= maxSessionLimiters {
			r.pruneLimiters()
		}
		if r.of == nil {
			r.of = map[sessionsOf]*rate.Limiter{}
		}
		limit = rate.NewLimiter(sessionsPerSec, sessionBurst)
		r.of[key] = limit
	}
	if now := time.Now(); !limit.AllowN(now, sessions) {
		wait := time.Duration((float64(sessions) - limit.TokensAt(now)) / sessionsPerSec * float64(time.Second))
		return rateLimited(wait, "this principal is starting sessions in this mailbox too fast")
	}
	return nil
}

// pruneLimiters removes the limiters that are full again. If most limiters remain, it removes all.
func (r *sessionRates) pruneLimiters() {
	for key, limit := range r.of {
		if limit.Tokens() >= sessionBurst {
			delete(r.of, key)
		}
	}
	if len(r.of) > maxSessionLimiters/2 {
		clear(r.of)
	}
}
