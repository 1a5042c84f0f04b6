package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
	"github.com/sealmq/sealmq/wire"
)

var (
	mailboxCreated = world.Declare("mailbox created")
	mailboxDeleted = world.Declare("mailbox deleted with its messages")
)

// A mailbox is a mailbox that the model knows.
type mailbox struct {
	name     string
	owner    *service
	settings model.Settings
	plain    bool // the owner does not enable compressed, large and shared bodies
	audited  bool // it has audit=access
	extended bool // it has keys-last=ttl

	labels labelState // only the operator's lane uses it
}

func (b *mailbox) limited() bool { return b.settings.MaxMessages > 0 || b.settings.MaxBytes > 0 }

// standing holds the mailboxes that exist throughout. Operations must not delete them.
type standing struct {
	jobs    *mailbox   // has competing workers, which also answer requests
	feeds   []*mailbox // have a worker with the pattern feedPattern
	log     *mailbox   // is one of the feeds, and has a follower too
	ordered []*mailbox // have that worker too, and get only messages that cannot hold up their keys for long
	pulled  []*mailbox // are served by calls of Receive alone
	backlog *mailbox   // has no receiver before the drain, so its messages live through all faults
	metered *mailbox   // limits the rate of the first sender
}

const (
	day     = 24 * time.Hour
	longTTL = 400 * day

	smallLimit = 4 // max-messages of the mailboxes that overflow

	feedPattern   = "billing.feed.*"
	replyMailbox  = "shop.replies" // unknown to the model, because Request settles replies out of sight
	meteredCount  = 4
	meteredPeriod = 8 * time.Second
)

// declareStanding gives nearly all messages a TTL far beyond the run, so that expiry can excuse few losses. Leases
// and failure limits are small, so that a short run reaches them.
func (l *Workload) declareStanding() {
	billing, depot := l.owners[0], l.owners[1]
	add := func(owner *service, name string, s model.Settings) *mailbox {
		s.Lease = 5 * time.Second
		return l.declare(owner, name, s)
	}
	l.jobs = add(billing, "jobs", model.Settings{TTL: longTTL, Failures: 3, Signs: true, Turns: true})
	l.log = add(billing, "feed.log", model.Settings{TTL: longTTL, Failures: 2, Keep: longTTL, KeepMessages: 3})
	l.feeds = []*mailbox{
		add(billing, "feed.a", model.Settings{Failures: 2}),
		add(billing, "feed.b", model.Settings{TTL: longTTL, MaxMessages: 12, Keep: day, Turns: true}),
		l.log,
	}
	l.feeds[0].plain = true
	l.ordered = []*mailbox{
		add(billing, "feed.events", model.Settings{TTL: longTTL, Failures: 2, Continue: true, Turns: true}),
		add(billing, "feed.ledger", model.Settings{TTL: longTTL, Failures: 2, Continue: true, Strict: true}),
	}
	l.pulled = []*mailbox{
		add(depot, "orders", model.Settings{TTL: longTTL, Failures: 2, Keep: longTTL, Signs: true}),
		add(depot, "tight", model.Settings{Failures: 2, MaxMessages: smallLimit, MaxBytes: 3 * world.BodyBytes}),
		add(depot, "latest", model.Settings{Failures: 2, MaxMessages: smallLimit, DropOldest: true}),
	}
	for _, b := range []*mailbox{l.jobs, l.log, l.ordered[0], l.pulled[0]} {
		b.audited = true
	}
	l.backlog = add(depot, "backlog", model.Settings{TTL: longTTL})
	l.metered = add(billing, "feed.metered", model.Settings{})
}

// served returns the standing mailboxes that get all kinds of messages, and have receivers during the run.
func (s *standing) served() []*mailbox { return slices.Concat([]*mailbox{s.jobs}, s.feeds, s.pulled) }

func (s *standing) all() []*mailbox {
	return slices.Concat(s.served(), s.ordered, []*mailbox{s.backlog, s.metered})
}

// anyMailbox returns a standing mailbox without a rate limit.
func (t *turn) anyMailbox() *mailbox { return pick(t, append(t.served(), t.backlog)) }

func (l *Workload) declare(owner *service, suffix string, s model.Settings) *mailbox {
	b := &mailbox{name: owner.name + "." + suffix, owner: owner, settings: s}
	l.model.Declare(b.name, owner.name, s)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mailboxes = append(l.mailboxes, b)
	return b
}

func (l *Workload) allMailboxes() []*mailbox {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.mailboxes)
}

// named returns the mailbox with a name.
func (l *Workload) named(name string) *mailbox {
	all := l.allMailboxes()
	return all[slices.IndexFunc(all, func(b *mailbox) bool { return b.name == name })]
}

// create creates a mailbox with a new name, which gets no traffic from other operations. If ok is false, the mailbox
// may or may not exist. The drain covers it in either case.
func (t *turn) create(owner *service, suffix string, s model.Settings) (b *mailbox, ok bool) {
	b = t.declare(owner, fmt.Sprintf("%s-%d", suffix, t.serial.Add(1)), s)
	if ok = t.ensure(b); ok {
		t.world.Count(mailboxCreated)
	}
	return b, ok
}

// ensure creates b unless it exists, and renews its keys if they are due.
func (t *turn) ensure(b *mailbox) bool {
	ctx, cancel := context.WithTimeout(t.ctx, 30*time.Second)
	defer cancel()
	_, err := b.owner.client().EnsureMailboxes(ctx, b.spec())
	return !t.failed(err, "ensure %s", b.name)
}

// maxBackoff keeps the drain short.
const maxBackoff = 8 * time.Second

func (b *mailbox) spec() client.MailboxSpec {
	s := b.settings
	settings := slices.DeleteFunc([]client.Setting{
		client.TTLSetting(s.TTL), client.LeaseSetting(s.Lease), client.FirstBackOffSetting(s.Backoff),
		client.MaxBackOffSetting(max(s.Backoff, maxBackoff)), client.DeadKeepSetting(s.DeadKeep),
		client.DedupWindowSetting(s.DedupWindow), client.FailuresSetting(uint64(s.Failures)),
		client.MaxMessagesSetting(uint64(s.MaxMessages)), client.MaxBytesSetting(uint64(s.MaxBytes)),
		client.DropOldestSetting(s.DropOldest), client.StrictOrderSetting(s.Strict),
		client.ContinueOnDeadSetting(s.Continue), client.KeepSetting(s.Keep),
		client.KeepMessagesSetting(uint64(s.KeepMessages)), client.SignedReceiptsSetting(s.Signs),
		client.AuditSetting(b.audited), client.KeysLastSetting(b.extended),
		client.MaxLeasedSetting(uint64(s.MaxLeased)),
	}, func(s client.Setting) bool { return s.Value == 0 })
	if !s.Turns {
		settings = append(settings, client.RetryInTurnsSetting(false))
	}
	if s.DeliveryEvery > 0 {
		settings = append(settings, client.DeliveryRateSetting(1, s.DeliveryEvery))
	}
	if !b.plain {
		settings = append(settings, client.OpensSetting(client.OpensAll))
	}
	return client.MailboxSpec{Name: b.name, Settings: settings}
}

// ensureStanding creates the standing mailboxes and the rate limit, unless they exist.
func (t *turn) ensureStanding() {
	specs := map[*service][]client.MailboxSpec{t.senders[0]: {{Name: replyMailbox}}}
	for _, s := range t.senders {
		specs[s] = append(specs[s], s.receiptSpec())
	}
	for _, b := range t.all() {
		specs[b.owner] = append(specs[b.owner], b.spec())
	}
	for _, s := range t.allServices() {
		if len(specs[s]) > 0 {
			t.insist("ensure the mailboxes of "+s.name, func(ctx context.Context) error {
				_, err := s.client().EnsureMailboxes(ctx, specs[s]...)
				return err
			})
		}
	}
	rate := wire.Rate{Count: meteredCount, PerSeconds: uint32(meteredPeriod / time.Second)}
	t.insist("set the rate limit", func(ctx context.Context) error {
		_, _, err := admin.New(t.world.Admin()).EnsureGrant(ctx,
			admin.GrantSpec{Subject: t.senders[0].name, Actions: "send",
				Resource: t.metered.name, Limits: &admin.GrantLimits{Messages: rate}})
		return err
	})
}

// patience is how long a healthy cluster may refuse a request. It covers a clock hold that ends by itself.
const patience = 20 * time.Minute

// insist repeats a call until it succeeds, and fails the schedule if that takes too long.
func (t *turn) insist(what string, call func(context.Context) error) bool {
	for began, pause := time.Now(), time.Second; ; pause = min(2*pause, 30*time.Second) {
		ctx, cancel := context.WithTimeout(t.ctx, 30*time.Second)
		err := call(ctx)
		cancel()
		if !t.failed(err, "%s", what) {
			return true
		}
		if time.Since(began) > patience {
			t.world.Failf("no progress: cannot %s for %v: %v", what, patience, err)
		}
		if !world.Sleep(t.ctx, pause) {
			return false
		}
	}
}

// remove deletes b, and reports whether it is certainly gone.
func (t *turn) remove(b *mailbox) bool {
	ctx, cancel := context.WithTimeout(t.ctx, 30*time.Second)
	defer cancel()
	call := t.model.Delete(b.name)
	err := b.owner.client().DeleteMailbox(ctx, b.name)
	if errors.Is(err, client.CodeNotFound) { // a retry does not find what the first attempt has deleted
		err = nil
	}
	call.End(outcome(err))
	return !t.failed(err, "delete %s", b.name)
}
