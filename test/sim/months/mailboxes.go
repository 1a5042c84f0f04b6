package months

import (
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

var settingsChanged = declare("settings changed with messages stored")

// A mailbox has its history, and what its senders and readers can expect.
type mailbox struct {
	lifetimes.Mailbox
	owner *service
	// keysUntil is the time until which senders certainly find a valid key record.
	keysUntil        time.Time
	longestExtension time.Duration // that its settings have ever allowed
	position         uint64        // of a reader that replays it
}

// drawSettings returns settings of which about half are the defaults.
func (r *run) drawSettings() lifetimes.Settings {
	s := lifetimes.Settings{
		TTL: pick(r, 0, 0, day, 3*day, 60*day, 200*day, 400*day), DeadKeep: pick(r, 0, 0, 3*day),
		Keep: pick(r, 0, 0, 7*day, 100*day), MaxMessages: pick(r, 0, 0, 0, 6),
		DropOldest: r.chance(40), Continue: r.chance(20), Strict: r.chance(20),
	}
	s.ExtendedKeys = s.TTL > recordLife && r.chance(60)
	s.ShortKeys = r.chance(40)
	return s
}

func encodeSettings(s lifetimes.Settings) []client.Setting {
	keysLast := client.KeysLastYearSetting()
	if s.ExtendedKeys || s.ShortKeys {
		keysLast = client.KeysLastSetting(s.ExtendedKeys)
	}
	return []client.Setting{
		client.TTLSetting(s.TTL), client.DeadKeepSetting(s.DeadKeep), client.KeepSetting(s.Keep),
		client.MaxMessagesSetting(uint64(s.MaxMessages)), client.DropOldestSetting(s.DropOldest),
		client.ContinueOnDeadSetting(s.Continue), client.StrictOrderSetting(s.Strict),
		keysLast,
	}
}

// extensionOf returns the time to which the keys of a mailbox are extended, or 0.
func extensionOf(s lifetimes.Settings) time.Duration {
	switch {
	case s.ExtendedKeys:
		return s.TTL
	case s.ShortKeys:
		return 0
	}
	return year
}

// differences returns what an owner has to set to get from some settings to others.
func differences(from, to lifetimes.Settings) []client.Setting {
	had := encodeSettings(from)
	return slices.DeleteFunc(encodeSettings(to), func(s client.Setting) bool { return slices.Contains(had, s) })
}

func (r *run) addMailbox(owner *service, s lifetimes.Settings) {
	r.mailboxes = append(r.mailboxes, r.createMailbox(owner, r.newName(owner.Name+".box"), s, r.drawReceipts(s)...))
}

// drawReceipts lets most mailboxes sign receipts, but leaves default settings alone.
func (r *run) drawReceipts(s lifetimes.Settings) []client.Setting {
	if s == (lifetimes.Settings{}) || r.chance(30) {
		return nil
	}
	return []client.Setting{client.SignedReceiptsSetting(true)}
}

func (r *run) createMailbox(owner *service, name string, s lifetimes.Settings, more ...client.Setting) *mailbox {
	b := &mailbox{Mailbox: lifetimes.Mailbox{Checker: &r.Checker, Name: name, Settings: s}, owner: owner, position: 1}
	settings := append(differences(lifetimes.Settings{}, s), more...)
	r.world.Logf("create %s with %v", name, settings)
	r.runAs(owner, host{}, func(c *client.Client) {
		_, err := c.EnsureMailboxes(r.ctx, client.MailboxSpec{Name: name, Settings: settings})
		r.must("create "+name, err)
	})
	b.noteRenewal()
	return b
}

// noteRenewal records that the owner has had the chance to renew the keys. It does so at the latest when half of their
// time is over.
func (b *mailbox) noteRenewal() {
	extension := extensionOf(b.Settings)
	b.longestExtension = max(b.longestExtension, extension)
	b.keysUntil = time.Now().Add(max(extension, recordLife) / 2)
	b.noteVisit()
}

// noteVisit records any use by the owner, after which a mailbox with the default stays open for a year less a week.
func (b *mailbox) noteVisit() {
	if extensionOf(b.Settings) == year {
		b.keysUntil = time.Now().Add(year - 7*day)
	}
}

// isPunctual reports whether a use of a mailbox from a host must renew the keys that are due. A running program looks
// at them only every hour.
func (r *run) isPunctual(b *mailbox, h host) bool {
	return h.ahead == 0 && !r.held && h.program == nil && !h.isOutdated(b.owner)
}

func (r *run) renewKeys(b *mailbox, h host) {
	r.runAs(b.owner, h, func(c *client.Client) {
		_, err := c.EnsureMailboxes(r.ctx, client.MailboxSpec{Name: b.Name})
		r.world.Logf("ensure %s on %v: %v", b.Name, h, err)
		if h.ahead != 0 {
			return
		}
		if err != nil {
			r.Reportf(lifetimes.Serves, "ensure %s: %v", b.Name, err)
		}
		b.noteRenewal()
	})
}

// changeSettings changes one or two settings of a mailbox that is in use.
func (r *run) changeSettings() {
	b, drawn := pick(r, r.attended()[1:]...), r.drawSettings() // The first mailbox keeps the defaults.
	s := b.Settings
	switch r.rng.IntN(7) {
	case 0:
		s.Keep = drawn.Keep
	case 1:
		s.DeadKeep = drawn.DeadKeep
	case 2:
		s.MaxMessages, s.DropOldest = drawn.MaxMessages, drawn.DropOldest
	case 3:
		s.Continue = !s.Continue
	default:
		s.TTL, s.ExtendedKeys, s.ShortKeys = drawn.TTL, drawn.ExtendedKeys, drawn.ShortKeys
	}
	r.applySettings(b, s)
}

// saveBacklog raises the TTL of a mailbox if it is short, and prolongs the waiting messages.
func (r *run) saveBacklog() {
	b := pick(r, r.attended()[1:]...)
	if s := b.Settings; s.EffectiveTTL() < 7*day {
		r.sendFrom(r.anySender(), b, host{})
		s.TTL = pick(r, 3*day, 7*day, 0, 60*day)
		r.applySettings(b, s)
	}
	result, err := r.world.Admin().ProlongMessages(r.ctx, b.Name, client.ProlongOptions{})
	r.world.Logf("prolong %s: %+v", b.Name, result)
	r.must("prolong "+b.Name, err)
	b.Prolong()
	r.checkListing(b)
}

func (r *run) applySettings(b *mailbox, s lifetimes.Settings) {
	changes, h := differences(b.Settings, s), r.anyHost()
	if len(changes) == 0 {
		return
	}
	if s.TTL != b.Settings.TTL {
		defer r.sendAcross(b)()
	}
	r.world.Logf("set %v in %s on %v", changes, b.Name, h)
	r.runAs(b.owner, h, func(c *client.Client) {
		_, err := c.SetMailbox(r.ctx, b.Name, changes...)
		r.must("change "+b.Name, err)
	})
	if extensionOf(s) < extensionOf(b.Settings) {
		b.keysUntil = time.Time{}
	}
	b.longestExtension = max(b.longestExtension, extensionOf(s))
	if len(b.In(lifetimes.Waiting, lifetimes.Dead, lifetimes.Retained)) > 0 {
		r.world.Count(settingsChanged)
	}
	b.Change(s)
	r.settle()
	r.checkListing(b)
}

// recreateMailbox deletes a mailbox, and creates another one with its name. That one must refuse its cursors.
func (r *run) recreateMailbox() {
	i := 1 + r.rng.IntN(len(r.attended())-1)
	b, s := r.mailboxes[i], r.drawSettings()
	options := client.ReplayOptions{Cursor: new(client.Cursor)}
	r.runAs(b.owner, host{}, func(c *client.Client) {
		_, err := client.Collect(c.Replay(r.ctx, b.Name, options))
		r.must("replay and delete "+b.Name, errors.Join(err, c.DeleteMailbox(r.ctx, b.Name)))
	})
	r.mailboxes[i] = r.createMailbox(b.owner, b.Name, s, r.drawReceipts(s)...)
	options.Cursor.Seq = 1 // The new mailbox has this position too.
	r.runAs(b.owner, host{}, func(c *client.Client) {
		if _, err := client.Collect(c.Replay(r.ctx, b.Name, options)); !errors.Is(err, client.CodePreconditionFailed) {
			r.Reportf(lifetimes.Replays, "%s has taken the cursor of a deleted mailbox: %v", b.Name, err)
		}
	})
}

// checkListing compares a mailbox with its history. The operator lists it, because the owner would renew its keys.
func (r *run) checkListing(b *mailbox) {
	listing := map[uint64]lifetimes.Listed{}
	for m, err := range r.world.Admin().Peek(r.ctx, client.PeekFilter{Mailbox: b.Name, Metadata: true}) {
		if !r.must("list "+b.Name, err) {
			return
		}
		state := lifetimes.Waiting
		if m.State == client.StateDead || m.State == client.StateRetained {
			state = lifetimes.State(m.State)
		}
		listing[m.Seq] = lifetimes.Listed{State: state, Bytes: int(m.Bytes), Expires: m.Expires}
	}
	r.world.Logf("%s lists %v", b.Name, listing)
	b.CheckListing(listing)
}

// attended returns the mailboxes that their owners look after. Senders also use the one whose owner is away.
func (r *run) attended() []*mailbox {
	if r.awayFor > 0 {
		return r.mailboxes[:len(r.mailboxes)-1]
	}
	return r.mailboxes
}

func (r *run) mailboxesOf(s *service) []*mailbox {
	return slices.DeleteFunc(slices.Clone(r.mailboxes), func(b *mailbox) bool { return b.owner != s })
}

// allMailboxesOf includes the mailboxes for receipts and jobs.
func (r *run) allMailboxesOf(s *service) []*mailbox {
	if s.jobs == nil {
		return nil
	}
	return append(r.mailboxesOf(s), s.receipts, s.jobs)
}
