package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Request describes how a client receives.
type Request struct {
	Principal string
	From      string        // a mailbox name or a wildcard pattern
	Worker    bool          // Work, WorkBatch or Subscribe, which prefetch and isolate poison messages
	Max       int           // the size of a batch of Receive
	PerKey    int           // the option PerKey, or 0
	Lease     time.Duration // 0 selects the mailbox's lease
	Expired   bool          // the receiver accepts messages whose TTL has passed
	SQS       bool          // the option SQSRules
}

// A Receiver is one call of Receive, or one run of a worker.
type Receiver struct {
	*Call
	Request
	missed bool
	batch  []*Delivery // what Receive returned, or what the handlers of a worker are handling
}

// Receive begins a call that receives messages. Record its messages before you end it.
func (m *Model) Receive(q Request) *Receiver {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &Receiver{Call: m.begin(), Request: q}
	m.receivers = slices.DeleteFunc(m.receivers, func(r *Receiver) bool { return !r.end.Equal(forever) })
	m.receivers = append(m.receivers, r)
	for _, b := range m.mailboxes {
		if r.covers(b) {
			b.receivers = append(b.receivers, r)
		}
	}
	return r
}

func (r *Receiver) wildcard() bool { return strings.ContainsAny(r.From, "*>") }

// covers reports whether r receives from b (docs/guides/workers.md, "Wildcard subscriptions").
func (r *Receiver) covers(b *mailbox) bool {
	if r.Principal != b.owner || !r.wildcard() {
		return r.Principal == b.owner && r.From == b.name
	}
	pattern, name := strings.Split(r.From, "."), strings.Split(b.name, ".")
	for i, token := range pattern {
		switch {
		case i == len(name):
			return false
		case token == ">":
			return true
		case token != "*" && token != name[i]:
			return false
		}
	}
	return len(pattern) == len(name)
}

// blind reports whether r may have leased messages that it never showed to the application.
func (r *Receiver) blind() bool {
	return r.Worker || r.wildcard() || r.PerKey > 1 || r.missed || r.outcome != Succeeded
}

// mayHideLeases is like blind, but also covers a slow call, which can have lost a lease and got another one.
func (r *Receiver) mayHideLeases(skew Skew) bool {
	return r.blind() || r.end.Sub(r.begin)+skew.Ahead+skew.Behind >= time.Second
}

// Missed records that r has leased a message that it cannot identify, because it could not open it or read its
// body.
func (r *Receiver) Missed() {
	r.model.mu.Lock()
	defer r.model.mu.Unlock()
	r.missed = true
}

// Received is what a receiver sees of a message.
type Received struct {
	Mailbox, Label, Sender, Content, ID string
	Incarnation, Seq                    uint64
	Attempt, Failures                   int
	LastTry                             bool
	Expires                             time.Time
}

// A Verdict is a way to settle a message (docs/guides/retries.md, "Ack, nack, reject and release").
type Verdict int

// The verdicts.
const (
	Ack Verdict = iota
	Nack
	Reject
	Final
	Release
)

func (v Verdict) String() string { return [...]string{"ack", "nack", "reject", "final", "release"}[v] }

// A Delivery is one lease of a message, as its receiver saw it.
type Delivery struct {
	Received
	receiver *Receiver
	call     *Call     // the lease was granted during this call
	at       time.Time // when the application got the message
	era      int
	inRun    bool // the lease may contain earlier messages with the same ordering key
	beside   bool // a worker handled the message and another one at the same time
	// skew covers the time since the message was sent, and leaseSkew the time since its previous delivery.
	skew, leaseSkew Skew

	extensions []extension
	settled    *Call // nil until the receiver tries to settle the message
	verdict    Verdict
	delay      time.Duration
}

type extension struct {
	*Call
	lease time.Duration
}

// Got records that the application has received a message.
func (r *Receiver) Got(got Received) *Delivery {
	m := r.model
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &Call{model: m, begin: r.begin, end: m.now(), outcome: Succeeded}
	d := &Delivery{Received: got, receiver: r, call: c, at: c.end}
	b := m.mailboxes[got.Mailbox]
	if b == nil || !r.covers(b) || b.byLabel[got.Label] == nil {
		m.found = append(m.found, Violation{foreign, got.Mailbox, fmt.Sprintf("%+v got %+v", r.Request, got)})
		return d
	}
	x := b.byLabel[got.Label]
	c.begin = latest(c.begin, x.sent())
	for _, w := range x.rewinds() {
		if got.Incarnation > w.former {
			c.begin = latest(c.begin, w.begin.Add(time.Nanosecond))
		} else if c.begin.Before(w.begin) { // the client got the message from the cluster that was lost
			c.end = earliest(c.end, w.begin.Add(-time.Nanosecond))
		}
	}
	d.era, d.skew = x.era(c.begin), m.skew(x.sent())
	d.inRun = x.ordered() && (r.PerKey > 1 || r.Worker && r.PerKey == 0)
	i, _ := slices.BinarySearchFunc(x.deliveries, d, func(a, b *Delivery) int {
		return cmp.Or(cmp.Compare(a.era, b.era), cmp.Compare(a.Attempt, b.Attempt), -1)
	})
	if x.ordered() { // it is not known yet which delivery is the previous one that counts
		d.leaseSkew = d.skew
	} else if i > 0 {
		d.leaseSkew = m.skew(x.deliveries[i-1].call.begin)
	}
	if i < len(x.deliveries) && !x.ordered() { // d was slow to reach the application
		x.deliveries[i].leaseSkew = m.skew(c.begin)
	}
	x.deliveries = slices.Insert(x.deliveries, i, d)
	if r.Worker {
		r.batch = slices.DeleteFunc(r.batch, func(o *Delivery) bool { return o.settled != nil })
		for _, o := range r.batch {
			o.beside, d.beside = true, true
		}
	}
	r.batch = append(r.batch, d)
	return d
}

// Settle begins the call that settles the message. delay is the least time until its redelivery.
func (d *Delivery) Settle(v Verdict, delay time.Duration) *Call {
	m := d.call.model
	m.mu.Lock()
	defer m.mu.Unlock()
	d.settled, d.verdict, d.delay = m.begin(), v, delay
	return d.settled
}

// Extend begins a call that makes the lease expire after the given time.
func (d *Delivery) Extend(lease time.Duration) *Call {
	m := d.call.model
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.begin()
	d.extensions = append(d.extensions, extension{c, lease})
	return c
}

// ended reports whether the lease ended with one of the verdicts, or with any verdict if none is given.
func (d *Delivery) ended(verdicts ...Verdict) truth {
	if d.settled == nil || len(verdicts) > 0 && !slices.Contains(verdicts, d.verdict) {
		return no
	}
	return d.settled.by(forever)
}

// killed reports whether the verdict made the message a dead letter.
func (d *Delivery) killed() truth {
	if d.LastTry {
		return d.ended(Reject, Final)
	}
	return d.ended(Final)
}

// hiddenUntil returns the earliest time at which the message can be leased again. granted is the earliest time at
// which this lease can have begun.
func (d *Delivery) hiddenUntil(b *mailbox, granted time.Time) time.Time {
	expiry := granted.Add(cmp.Or(d.receiver.Lease, b.Lease))
	for _, e := range d.extensions {
		switch e.by(forever) {
		case yes:
			expiry = e.begin.Add(e.lease)
		case maybe:
			expiry = earliest(expiry, e.begin.Add(e.lease))
		}
	}
	switch d.ended() {
	case yes:
		return d.delayedUntil(b)
	case maybe:
		return earliest(expiry, d.delayedUntil(b))
	}
	return expiry
}

// delayedUntil returns the earliest time at which the delay of the verdict can have ended.
func (d *Delivery) delayedUntil(b *mailbox) time.Time {
	until := d.settled.begin.Add(d.delay)
	for _, c := range b.retries {
		if c.outcome != Refused && c.by(d.settled.begin) != yes {
			until = earliest(until, latest(c.begin, d.settled.begin))
		}
	}
	return until
}

// mayBeSpared reports whether d is a late try whose reject need not count, because its worker may have been failing
// beside a healthier one (docs/reference/delivery.md, "Competing workers").
func (d *Delivery) mayBeSpared(b *mailbox) bool {
	late := d.Failures > 0 && d.Failures+1 == b.Failures || d.Failures >= max(b.Failures/2, 2)
	return late && d.receiver.Worker && !d.LastTry
}

// expiryFails reports whether the expiry of this lease counts as a failure, if the message has had at most the given
// number of crashes in its earlier attempts (docs/reference/delivery.md, "Poison message isolation").
func (d *Delivery) expiryFails(b *mailbox, crashes int) truth {
	free := freeCrashes
	if slices.ContainsFunc(b.receivers, func(r *Receiver) bool { return r.Worker || r.PerKey > 1 }) {
		free -= prefetchCrashes
	}
	if w := d.receiver.Worker; w && (crashes < workerCrashes || d.beside) || !w && crashes < free {
		return no
	}
	return maybe
}

// A DeadLetter is an entry of a mailbox's dead-letter queue.
type DeadLetter struct {
	Seq                uint64
	Reason             string
	Attempts, Failures int
}

type sighting struct {
	DeadLetter
	at   time.Time
	skew Skew
}

// SawDead records an entry of a listing that began with the call since. It reports whether the model knows which
// message has that number.
func (m *Model) SawDead(mailbox string, since *Call, dead DeadLetter) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, now := m.mailboxes[mailbox], m.now()
	if dead.Reason == "bad_seal" {
		m.found = append(m.found, Violation{deadLetters, mailbox, fmt.Sprintf("an honest message is dead: %+v", dead)})
	}
	if b.rewoundBetween(since.begin, now) {
		return false
	}
	for _, x := range b.messages {
		if seq, known := x.seqAt(now); known && seq == dead.Seq {
			x.sightings = append(x.sightings, sighting{dead, now, m.skew(x.sent())})
			return true
		}
	}
	return false
}
