package server

import (
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handlePull starts a receiver that gets one delivery.
func (c *conn) handlePull(request uint32, payload []byte) error {
	var m wire.Pull
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.authorizeAtLeader(m.Mailbox, wire.ActionReceive)
	if err != nil {
		return c.fail(request, g, err)
	}
	r := &receiver{
		conn: c, group: g, row: mb, request: request, mailbox: m.Mailbox, id: m.Receiver, pull: true,
		attempt: m.Attempt, lease: m.LeaseMillis, messages: m.MaxMessages, bytes: int64(m.MaxBytes),
		receipts: m.Receipts(), inParts: m.Parts(),
		epochs: withReceipts(epochsWithout(m.EpochLow, m.EpochHigh, c.excludedEpochs(m.Mailbox.ID)), m.Receipts()),
		// Without a wait, the first round is answered even if it brings nothing.
		expired: m.WaitMillis == 0, perKey: uint16(m.PerKey()),
	}
	if rules, ok := m.SQSRules(); ok {
		r.perKey = uint16(rules.PerKey)
		r.rules = machine.RulesSQS
		if rules.NamedAttempt {
			r.rules = machine.RulesSQSNamed
		}
	}
	if r.rules == machine.RulesNative && r.perKey < 2 {
		r.route = m.ReplyRoute()
	}
	if err := c.addReceiver(r, true); err != nil {
		return c.fail(request, g, err)
	}
	if m.WaitMillis > 0 {
		r.startWaitTimer(time.Duration(m.WaitMillis) * time.Millisecond)
	}
	r.start()
	return nil
}

// handleSubscribe starts a receiver that gets messages as they arrive.
func (c *conn) handleSubscribe(request uint32, payload []byte) error {
	var m wire.Subscribe
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.authorizeAtLeader(m.Mailbox, wire.ActionReceive)
	if err != nil {
		return c.fail(request, g, err)
	}
	r := &receiver{
		conn: c, group: g, row: mb, request: request, mailbox: m.Mailbox, id: m.Receiver, lease: m.LeaseMillis,
		workers: m.Workers(), isolates: m.Isolates(), messages: m.CreditMessages, bytes: int64(m.CreditBytes),
		receipts: m.Receipts(), perKey: uint16(m.PerKey()),
		epochs: withReceipts(epochsWithout(m.EpochLow, m.EpochHigh, c.excludedEpochs(m.Mailbox.ID)), m.Receipts()),
	}
	r.leasedMillis.Store(g.NowMillis())
	c.streaks.inherit(r.id, r.covers)
	if err := c.addReceiver(r, !c.hasSubscription(r.mailbox.ID, r.id)); err != nil {
		return c.fail(request, g, err)
	}
	r.start()
	return nil
}

// hasSubscription reports whether this connection already has a subscription with the same receiver id. In that case
// the client knows which messages it holds, and must not receive them again.
func (c *conn) hasSubscription(mailbox, receiver [16]byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.subscriptionCounts[[2][16]byte{mailbox, receiver}] > 0
}

// countSubscription adds n to the number of subscriptions with the receiver's mailbox and id. It ignores pulls. The
// caller holds the lock.
func (c *conn) countSubscription(r *receiver, n int) {
	if r.pull {
		return
	}
	key := [2][16]byte{r.mailbox.ID, r.id}
	c.subscriptionCounts[key] += n
	if c.subscriptionCounts[key] == 0 {
		delete(c.subscriptionCounts, key)
	}
}

// handleCredit adds credit to the subscription with the request id, if that still exists.
func (c *conn) handleCredit(request uint32, payload []byte) error {
	var m wire.Credit
	if err := m.Decode(payload); err != nil {
		return err
	}
	// A subscription may have ended while its credit was on the way.
	if r := c.findReceiver(request); r != nil && !r.pull {
		r.addCredit(&m, c.excludedEpochs(r.mailbox.ID))
	}
	return nil
}

// handleUnsubscribe ends the subscription or wildcard subscription with the request id, if that still exists.
// For a pull, it ends the wait.
func (c *conn) handleUnsubscribe(request uint32, payload []byte) error {
	var m wire.Unsubscribe
	if err := m.Decode(payload); err != nil {
		return err
	}
	if r := c.findReceiver(request); r != nil && r.pull {
		r.handleWaitTimeout()
	} else if r != nil {
		r.end(&wire.SubscriptionEnd{Code: wire.CodeOK})
	} else if p := c.findPatternReceiver(request); p != nil {
		p.end(&wire.SubscriptionEnd{Code: wire.CodeOK})
	}
	return nil
}

// addReceiver adds a receiver to the wait list of its mailbox. If inherits is true, the receiver first takes over from
// its client's earlier receivers.
func (c *conn) addReceiver(r *receiver, inherits bool) (err error) {
	if inherits {
		err = r.inheritLeases()
	} else {
		r.group.takeovers.join(r)
	}
	if err == nil {
		err = c.registerReceiver(r)
	}
	if err != nil {
		r.group.takeovers.leave(r)
	}
	return err
}

// registerReceiver registers a receiver with its connection and with the wait list of its mailbox.
func (c *conn) registerReceiver(r *receiver) error {
	if err := c.server.shares.subscribe(c.account); err != nil {
		return err
	}
	c.mu.Lock()
	full := len(c.receivers) >= subscriptionsPerConn
	if !full {
		c.receivers[r.request] = r
		c.countSubscription(r, 1)
	}
	c.mu.Unlock()
	if full {
		c.server.shares.unsubscribe(c.account)
		return refusal(wire.CodeOverloaded, "too many subscriptions on this connection")
	}
	if r.group.waits.join(r.mailbox.ID, r) {
		return nil
	}
	c.forgetReceiver(r)
	if err := r.group.MustLead(); err != nil {
		return err
	}
	return node.ErrNotYet
}

// findReceiver returns the pull or subscription with a request id, or nil.
func (c *conn) findReceiver(request uint32) *receiver {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.receivers[request]
}

// forgetReceiver removes a receiver from the connection and frees its place in the principal's quota.
func (c *conn) forgetReceiver(r *receiver) {
	c.mu.Lock()
	known := c.receivers[r.request] == r
	if known {
		delete(c.receivers, r.request)
		c.countSubscription(r, -1)
		c.ended.add(r.id)
	}
	c.mu.Unlock()
	if known {
		c.server.shares.unsubscribe(c.account)
	}
}

// endReceivers ends all pulls and subscriptions of this connection.
func (c *conn) endReceivers() {
	c.mu.Lock()
	all := make([]*receiver, 0, len(c.receivers))
	for _, r := range c.receivers {
		all = append(all, r)
	}
	c.mu.Unlock()
	for _, r := range all {
		r.fail(errStopping)
	}
	for _, p := range c.patternReceivers() {
		p.fail(errStopping)
	}
}

// handlePatternSubscribe starts a wildcard subscription. Any service may have one, because it reveals only the
// mailboxes that the service may receive from.
func (c *conn) handlePatternSubscribe(request uint32, payload []byte) error {
	var m wire.PatternSubscribe
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.server.mailGroup(m.Group)
	if err != nil {
		return c.fail(request, nil, err)
	}
	if !machine.IsService(c.principal) {
		return c.fail(request, g, c.denialError(wire.ActionReceive, m.Pattern))
	}
	p := &patternReceiver{
		conn: c, group: g, request: request, pattern: m.Pattern, id: m.Receiver, lease: m.LeaseMillis,
		workers: uint16(m.Workers), resumes: m.Resumes, matches: map[[16]byte]*match{}, leasing: closedChannel,
		wake: make(chan struct{}, 1), over: make(chan struct{}), blame: storage.BlameShared,
		perKey: uint16(m.PerKey()), receipts: m.Receipts(), beganMillis: g.NowMillis(),
	}
	if m.Isolates() {
		p.blame = storage.BlameNone
	}
	if err := p.setQuotaCharge(patternCost); err != nil {
		p.setQuotaCharge(0)
		return c.fail(request, g, err)
	}
	c.mu.Lock()
	if c.patterns == nil {
		c.patterns = map[uint32]*patternReceiver{}
	}
	c.patterns[request] = p
	c.mu.Unlock()
	c.streaks.inherit(p.id, p.covers)
	before := g.patterns.add(p)
	// From here on, this receiver is stopped together with the other receivers of the group or the connection.
	if err := g.MustLead(); err != nil {
		p.fail(err)
	} else if c.leaving.Load() {
		p.fail(errStopping)
	}
	c.jobs.all.Go(func() { p.run(before) })
	return nil
}

// handlePatternCredit adds credit to the wildcard subscription with the request id, if that still exists.
func (c *conn) handlePatternCredit(request uint32, payload []byte) error {
	var m wire.PatternCredit
	if err := m.Decode(payload); err != nil {
		return err
	}
	if p := c.findPatternReceiver(request); p != nil {
		p.addCredit(&m)
	}
	return nil
}

// findPatternReceiver returns the wildcard subscription with a request id, or nil.
func (c *conn) findPatternReceiver(request uint32) *patternReceiver {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.patterns[request]
}

func (c *conn) patternReceivers() []*patternReceiver {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.patterns))
}

// epochRange is the key epochs from low to high, both included.
type epochRange struct{ low, high uint32 }

// epochsWithout returns the epochs from low to high that are not among others, as ascending ranges.
func epochsWithout(low, high uint32, others []uint32) []epochRange {
	ranges := []epochRange{{low, high}}
	for _, e := range others {
		i := slices.IndexFunc(ranges, func(r epochRange) bool { return r.low <= e && e <= r.high })
		if i < 0 {
			continue
		}
		r := ranges[i]
		var parts []epochRange
		if r.low < e {
			parts = append(parts, epochRange{r.low, e - 1})
		}
		if e < r.high {
			parts = append(parts, epochRange{e + 1, r.high})
		}
		ranges = slices.Replace(ranges, i, i+1, parts...)
	}
	return ranges
}

const (
	// epochsExcluded and mailboxesExcluded limit the missing keys that a connection remembers.
	epochsExcluded    = 64
	mailboxesExcluded = 1024
)

// excludeEpochs stops delivering some key epochs of a mailbox on this connection, because the client has reported that
// it lacks the keys.
func (c *conn) excludeEpochs(mailbox [16]byte, epochs []uint32) {
	c.mu.Lock()
	if c.noKey == nil || len(c.noKey) >= mailboxesExcluded && c.noKey[mailbox] == nil {
		c.noKey = map[[16]byte][]uint32{}
	}
	// Make a new list, because receivers may be reading the old one.
	all := slices.Clone(c.noKey[mailbox])
	for _, e := range epochs {
		if !slices.Contains(all, e) && len(all) < epochsExcluded {
			all = append(all, e)
		}
	}
	c.noKey[mailbox] = all
	var waiting []*receiver
	for _, r := range c.receivers {
		if r.mailbox.ID == mailbox {
			waiting = append(waiting, r)
		}
	}
	c.mu.Unlock()
	for _, p := range c.patternReceivers() {
		p.excludeEpochs(mailbox, epochs)
	}
	for _, r := range waiting {
		for _, e := range epochs {
			r.excludeEpoch(e)
		}
	}
}

// excludedEpochs returns the key epochs of a mailbox that are not delivered on this connection.
func (c *conn) excludedEpochs(mailbox [16]byte) []uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.noKey[mailbox]
}

func containsEpoch(ranges []epochRange, epoch uint32) bool {
	return slices.ContainsFunc(ranges, func(r epochRange) bool { return r.low <= epoch && epoch <= r.high })
}
