package client

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// recordFresh is how old the known key record of a mailbox may be when a session is opened with it.
const recordFresh = time.Minute

// lifeFresh is for how long a client is sure of how long messages of a mailbox live.
const lifeFresh = 5 * time.Second

// defaultTTL is the life of a message if the node names none for the mailbox.
const defaultTTL = schema.DefaultTTLMillis * time.Millisecond

// mailbox holds what a client knows about the mailbox with a name.
type mailbox struct {
	c    *Client
	name string
	slot uint16
	keys *mailboxkeys.Keeper

	memory *mailboxMemory

	sendsAs *envelope.Identity // nil unless this is the result of forUpload

	resolving transport.Flight[*resolved]
	opening   transport.Flight[*sendSession]

	session  atomic.Pointer[sendSession]
	stage    atomic.Int32 // the next session's sessionStage
	renewing atomic.Bool
	wanted   atomic.Pointer[pinstore.Expected] // the owner that a message demands while it waits for a session
	warned   atomic.Int64                      // when warnOfExpiringKeys last logged, unix nanoseconds

	pulledAt atomic.Int64 // when a pull last returned messages, unix nanoseconds

	answers replyWaiters // see Client.Request

	mu      sync.Mutex
	known   *resolved
	sender  *Sender   // shared by all calls of Client.Send
	uploads *mailbox  // see forUpload
	sealers []*sealer // for shared bodies, while none uses them

	patientCopies, hastyCopies *Sender // see copySender
}

// newMailbox returns a mailbox that shares nothing with the client's cache.
func newMailbox(c *Client, name string) *mailbox {
	return newMailboxWith(c, name, newMailboxMemory(name))
}

func newMailboxWith(c *Client, name string, memory *mailboxMemory) *mailbox {
	b := &mailbox{c: c, name: name, slot: memory.slot, memory: memory}
	b.keys = mailboxkeys.NewKeeper(c.keys, name, keptMailbox{b}, &memory.choices)
	return b
}

// resolve returns what is known about the mailbox. It asks the cluster if the answer would be older than fresh.
func (b *mailbox) resolve(ctx context.Context, fresh time.Duration) (known *resolved, err error) {
	b.mu.Lock()
	known = b.known
	b.mu.Unlock()
	if b.isCurrent(known) && b.c.now().Sub(known.At) < fresh {
		return known, nil
	}
	ask := b.resolving.Do
	if fresh == 0 {
		ask = b.resolving.Fresh
	}
	err = b.c.retry(ctx, func(ctx context.Context) (err error) {
		known, err = ask(ctx, b.c.transport, b.fetchRecord)
		return err
	})
	return known, err
}

// isCurrent reports whether known, which may be nil, is of the present incarnation and not marked as outdated.
func (b *mailbox) isCurrent(known *resolved) bool { return known.IsCurrent(b.c.Incarnation()) }

// connectLeader returns a connection to the leader of the mailbox's group. It fails if the cluster was restored after
// known was fetched.
func (b *mailbox) connectLeader(ctx context.Context, known *resolved) (*transport.Conn, error) {
	conn, err := b.c.transport.LeaderOf(ctx, b.c.transport.KnownGroup(b.slot))
	if err == nil && conn.Hello.Incarnation != known.Incarnation {
		return nil, errs.Unreachable(errs.ErrRestored, "")
	}
	return conn, err
}

// cachedView returns what is known without asking the cluster, or nil if nothing is known.
func (b *mailbox) cachedView() *resolved {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.known
}

// markOutdated marks what is known as out of date, if it is still about ref. It also drops a session for ref.
func (b *mailbox) markOutdated(ref wire.MailboxRef) {
	b.mu.Lock()
	if b.known != nil && b.known.Ref == ref {
		old := *b.known
		old.At = time.Time{}
		b.known = &old
	}
	b.mu.Unlock()
	if s := b.session.Load(); s != nil && s.mailbox == ref {
		b.dropSession(s)
	}
}

// fetchRecord asks the leader once for the mailbox and its key record, and verifies and caches the answer.
func (b *mailbox) fetchRecord(ctx context.Context) (*resolved, error) {
	group, err := b.c.transport.GroupOf(ctx, b.slot)
	if err != nil {
		return nil, err
	}
	conn, err := b.c.transport.LeaderOf(ctx, group)
	if err != nil {
		return nil, err
	}
	if err := b.c.transport.RequireOrganisation(ctx); err != nil {
		return nil, err
	}
	before, err := b.newestRecord()
	if err != nil {
		return nil, err
	}
	var reply wire.ResolveReply
	if err := conn.RoundTrip(ctx, &wire.Resolve{Name: b.name}, &reply); err != nil {
		b.c.transport.NoteRoute(group, conn, err)
		return nil, err
	}
	if reply.TimeMillis != 0 {
		b.c.transport.NoteTime(reply.TimeMillis)
	}
	return b.verifyAndCache(ctx, &reply, conn.Hello.Incarnation, before)
}

// verifyAndCache checks an answer and stores it. Calls come one at a time, through resolving.
func (b *mailbox) verifyAndCache(ctx context.Context, reply *wire.ResolveReply, incarnation uint64,
	before *pinstore.Record,
) (*resolved, error) {
	if !reply.SQSRules() && !b.c.opts.AnyNodeVersion {
		// Such a cluster has all capabilities, but it ignores options of receives, and loses data of an import.
		return nil, errs.FromCode(wire.CodeUnsupported, 0, "the cluster's feature level is too low for this client")
	}
	next := &resolved{
		Ref:   wire.MailboxRef{Slot: b.slot, ID: reply.ID},
		Owner: reply.Owner, At: b.c.now(), Version: reply.RecordVersion,
		Lease: time.Duration(reply.LeaseMillis) * time.Millisecond,
		TTL:   time.Duration(reply.TTLMillis) * time.Millisecond,
		Keys:  reply.Keys(), Forms: reply.Opens(), Incarnation: incarnation, Strict: reply.Strict(),

		ShortTTL: time.Duration(reply.ShortTTL()) * time.Millisecond,
		Clocks:   b.c.keys.ReadClocks(reply.TimeMillis, reply.HeldMillis()),
	}
	if next.TTL <= 0 || next.TTL > defaultTTL {
		next.TTL = defaultTTL // nobody takes a node's word for a longer one
	}
	if first, most, ok := reply.BackOff(); ok && first > 0 && most > 0 {
		next.BackoffFirst = time.Duration(first) * time.Millisecond
		next.BackoffMost = time.Duration(most) * time.Millisecond
	}
	var err error
	if reply.RecordVersion != 0 {
		if next.Record, err = b.verifyRecord(reply, next.Clocks); err != nil {
			return nil, err
		}
		owner := next.Record.Owner()
		next.Signer = new(pinstore.NewClaim(owner.Subject, owner.Key, reply.Owner, reply.Lineage()))
		next.MayReplace = b.c.identity() != nil && reply.MayReplace(b.c.identity().PublicKey())
	}
	next.LearnExtension(reply.Extension())
	if err := b.acceptRecord(ctx, next, before); err != nil {
		return nil, err
	}
	next.Consent = mailboxkeys.ConsentOf(b.name, reply, next.Signer)
	next.LearnTTL(reply.SignedLife())
	if next.StaleTTL && next.TTL <= defaultTTL {
		b.c.log.Warn("a mailbox's TTL is not signed by its owner; using 14 days")
	}
	if s := b.session.Load(); s != nil && next.Signer != nil && s.owner.Key != next.Signer.Key {
		b.dropSession(s)
	}
	b.replaceView(next, func(*resolved) bool { return true })
	return next, nil
}

// replaceView caches next if isReplaced reports true for the cached view, which may be nil.
func (b *mailbox) replaceView(next *resolved, isReplaced func(cached *resolved) bool) {
	b.mu.Lock()
	if isReplaced(b.known) {
		b.known = next
		b.memory.noteView(next)
	}
	b.mu.Unlock()
	b.c.boxes.weighMailbox(b)
}

// verifyRecord checks that a key record belongs to this mailbox, and is signed by whom it names. It accepts a record
// that has expired or is misdated, because that still says who the owner is, and the owner must be able to replace it.
// A host whose clock is behind can receive by a fresh record, too. Sessions need an epoch that is valid now.
func (b *mailbox) verifyRecord(reply *wire.ResolveReply, t mailboxkeys.Clocks) (*envelope.KeyRecord, error) {
	record, err := envelope.ParseKeyRecord(reply.Record)
	if err == nil {
		err = record.Verify(t.Local, b.name)
	}
	early := t.Misdates(record) || t.LagsBehind(record) && !b.c.transport.ClocksFarApart()
	if errors.Is(err, envelope.ErrExpired) || errors.Is(err, envelope.ErrNotYetValid) && early {
		// Check everything else as of the last moment at which the record is valid.
		err = record.Verify(record.NotAfter, b.name)
	}
	if err == nil && (record.MailboxID != reply.ID || record.Version != reply.RecordVersion) {
		err = envelope.ErrWrongMailbox
	}
	if wrong := b.c.transport.WrongClock(); wrong != nil && errors.Is(err, envelope.ErrNotYetValid) {
		return nil, wrong
	}
	if err != nil {
		return nil, errs.New(CodeBadSeal, err, "the mailbox's key record is invalid")
	}
	return record, nil
}

// usableSession returns the session to seal messages in, or nil if one must be opened first. It starts to open the next
// session before the current one expires.
func (b *mailbox) usableSession(unixNano int64) *sendSession {
	s := b.session.Load()
	if s != nil && s.incarnation != b.c.Incarnation() {
		b.dropSession(s) // its key may have been lost with the cluster
	}
	usable, renew := s.usable(unixNano)
	if !usable || b.dropIfBlocked(s, time.Unix(0, unixNano)) {
		return nil
	}
	if renew && b.renewing.CompareAndSwap(false, true) {
		b.startSessionRenewal()
	}
	return s
}

// dropIfBlocked drops a session if its owner is blocked in the pins, and reports whether it has. Opening the next one
// then fails with the reason. The pins cannot refuse the client's own name.
func (b *mailbox) dropIfBlocked(s *sendSession, now time.Time) bool {
	pins := &b.c.opts.Pins.store
	revision := pins.LocalRevision(now)
	if s.pinsSeen.Load() == revision {
		return false
	}
	if pin, _, _ := pins.Lookup(s.owner.Name); !pin.Blocked || s.owner.Name == s.sender.Name() {
		s.pinsSeen.Store(revision)
		return false
	}
	b.markOutdated(s.mailbox)
	b.dropSession(s)
	return true
}

// awaitSession returns the session to seal messages in. If there is none, it tries to open one until ctx is done.
func (b *mailbox) awaitSession(ctx context.Context, unixNano int64) (s *sendSession, err error) {
	s = b.usableSession(unixNano)
	if s != nil {
		return s, nil
	}
	err = b.c.retry(ctx, func(ctx context.Context) (err error) {
		s, err = b.opening.Do(ctx, b.c.transport, b.openSession)
		return err
	})
	return s, b.c.explainDenial(b.name, wire.ActionSend, err)
}

// startSessionRenewal opens the next session while the old one is still in use. If that fails, a later message starts
// another attempt.
func (b *mailbox) startSessionRenewal() {
	started := b.c.transport.Go(func() {
		defer b.renewing.Store(false)
		ctx, cancel := context.WithTimeout(b.c.ctx, transport.FlightTimeout)
		defer cancel()
		if _, err := b.opening.Do(ctx, b.c.transport, b.openSession); err != nil {
			b.c.log.Warn("cannot open the next session", "error", pinstore.Nameless(err))
			beat.Sleep(b.c.ctx, pace.BackoffMost)
		}
	})
	if !started {
		b.renewing.Store(false)
	}
}

// openSession opens a session with a fresh key record of the mailbox. If the cluster cannot be asked, it uses the
// record that is known.
func (b *mailbox) openSession(ctx context.Context) (*sendSession, error) {
	if b.c.identity() == nil {
		return nil, errs.New(CodeConfig, nil, "sending requires an identity")
	}
	b.c.self.LookForSwitch(ctx, recordFresh)
	if s := b.session.Load(); s != nil {
		if usable, renew := s.usable(b.c.now().UnixNano()); usable && !renew {
			return s, nil
		}
	}
	known := b.cachedView()
	if !known.HasKeys() || !b.isCurrent(known) || known.Behind || b.c.now().Sub(known.At) > recordFresh ||
		b.c.now().After(known.Record.UsableUntil()) || known.Clocks.Misdates(known.Record) ||
		known.Clocks.LagsBehind(known.Record) || b.c.transport.ClocksFarApart() {
		fresh, err := b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord)
		switch {
		case err == nil:
			known = fresh
		case errors.Is(err, pinstore.ErrJustReplaced): // The known record has the former key too.
			return nil, err
		case !known.HasKeys() || !b.isCurrent(known) || !errs.As(err).Retryable:
			return nil, err
		}
	}
	wrongClock := b.c.transport.WrongClock()
	if wrongClock != nil && (b.c.transport.ClocksFarApart() || known.Clocks.LagsBehind(known.Record)) {
		return nil, wrongClock
	}
	if known.Signer != nil && b.c.self.HasYielded(known.Signer.Key) {
		var err error
		if known, err = b.keys.RenewIfDue(ctx); err != nil {
			return nil, err
		}
	}
	if b.c.self.IsNamesake(known.Signer) && !(known.Behind && b.c.self.Is(known.Newest.Owner, known.Newest.Key)) {
		b.markOutdated(known.Ref)
		return nil, known.Signer.Namesake()
	}
	if known.Signer != nil { // A node that stops answering must not make a statement last longer.
		if _, err := b.c.directory.CheckOwner(ctx, known.Signer, b.name); err != nil {
			return nil, err
		}
	}
	keyEnds, refused := b.c.self.CheckSendingKey(ctx)
	if refused != nil {
		return nil, refused
	}
	if !b.c.standsIn {
		if err := b.c.directory.CheckOwnSignature(ctx, known.Signer); err != nil {
			return nil, err
		}
	}
	known, err := b.keys.RenewForSend(ctx, known)
	if err != nil {
		return nil, err
	}
	id, now := b.chooseSender(), b.c.now()
	stage := b.stage.Load()
	lasts, ahead := b.c.adjustSessionTime(b.c.wantedSessionTime(stage))
	s, err := openSendSession(id, known, now, lasts)
	if err != nil {
		return nil, err
	}
	b.warnOfExpiringKeys(known, now)
	s.endEarlier(now, ahead)
	s.endBy(keyEnds)
	b.stage.CompareAndSwap(stage, sessionLater)
	b.setSession(s)
	if id != b.chooseSender() { // The credentials were replaced meanwhile.
		b.dropSession(s)
	}
	b.dropPublicKeys(known)
	return s, nil
}

// keysEndSoon is how long before an owner's keys end senders are warned.
const keysEndSoon = 10 * 24 * time.Hour

// warnOfExpiringKeys logs, at most once a day, that the mailbox's keys expire soon because its owner has not renewed
// them.
func (b *mailbox) warnOfExpiringKeys(known *resolved, now time.Time) {
	until := known.Record.UsableUntil()
	if until.Sub(now) > keysEndSoon || now.UnixNano()-b.warned.Load() < int64(24*time.Hour) {
		return
	}
	b.warned.Store(now.UnixNano())
	b.c.log.Warn("a mailbox's keys expire soon; sends will fail unless its owner receives from it",
		"from", until)
}

// dropPublicKeys forgets the public keys in the record of another owner's mailbox, which take most of its memory.
// Opening the next session asks the cluster for them again.
func (b *mailbox) dropPublicKeys(known *resolved) {
	if b.keys.Owns(known) || known.Behind {
		return
	}
	light := *known
	light.Record = known.Record.WithoutKeys()
	b.replaceView(&light, func(cached *resolved) bool { return cached == known })
}

// setSession makes s the session that messages are sealed in.
func (b *mailbox) setSession(s *sendSession) {
	if before := b.session.Swap(s); before != nil {
		before.over.Store(true)
	}
}

// dropSession makes the next message open another session instead of s.
func (b *mailbox) dropSession(s *sendSession) {
	b.session.CompareAndSwap(s, nil)
	s.over.Store(true)
}

// String returns what a log may say about the mailbox.
func (b *mailbox) String() string { return fmt.Sprintf("mailbox in slot %d", b.slot) }

// newestRecord returns the newest key record that the client has seen, or else the one in the pins. It may be nil.
func (b *mailbox) newestRecord() (newest *pinstore.Record, err error) {
	if seen := b.memory.recallRecord(); seen != nil && !seen.Recalled {
		return seen, nil
	}
	if newest, err = b.c.opts.Pins.store.Recall(b.c.opts.Cluster, b.name, b.c.self.Is); err != nil {
		return nil, pinstore.CallError(err)
	}
	return newest, nil
}

// acceptRecord compares a key record with the pins, and with the newest one that was known before it was asked for.
//
// It lets a record of a namesake pass without pinning it, so that the mailbox can be taken back. Whoever seals or opens
// must ask IsNamesake.
func (b *mailbox) acceptRecord(ctx context.Context, next *resolved, before *pinstore.Record) error {
	refused := next.CompareWithNewest(before, b.c.opts.Cluster)
	if next.Record == nil {
		return refused
	}
	if err := b.c.self.CatchUpWith(next.Signer, b.probeOwner); err != nil {
		return err
	}
	mine := before != nil && b.c.self.Is(before.Owner, before.Key)
	switch namesake := b.c.self.IsNamesake(next.Signer); {
	case next.Behind && !before.SameOwner(next.Record) && next.Signer.Name == before.Owner &&
		(mine || !before.Recalled):
		// The pins do not hear of an identity that was replaced: somebody might accept it again.
		if mine {
			return nil
		}
		return before.AwaitsOwner()
	case namesake && mine && !before.Recalled && before.Mailbox == next.Ref.ID:
		e := errs.New(CodeKeyChanged, nil, "another identity with the same name has taken over the mailbox")
		if next.Signer.HasHadKey(before.Owner, before.Key) {
			e.Detail = "this identity was rekeyed, and this program still uses the former key"
		}
		e.Hint = "If the identity was rekeyed, copy the new identity.key to this host and restart the program. " +
			"Otherwise the certificate may have been stolen, and you should block it"
		return b.c.self.NoteOutdated(b.c.identity(), b.probeOwner, e)
	case namesake:
		if before != nil {
			next.Newest = before
		}
		return refused
	}
	if err := b.pinOwner(ctx, next); err != nil {
		return pinstore.CallError(err)
	}
	return refused
}

// pinOwner compares the owner of a key record with what its organisation has signed, and with the pins. It pins what
// is new: owner, key and record.
func (b *mailbox) pinOwner(ctx context.Context, next *resolved) error {
	claim, err := b.c.directory.CheckOwner(ctx, next.Signer, b.name)
	if err != nil {
		return err
	}
	claim.Cluster, claim.Me, claim.KnownOnly = b.c.opts.Cluster, b.c.self.Name(), b.c.opts.KnownOnly
	claim.Wanted, claim.Asker = b.wanted.Load(), b.c.askers.findOwner(b.name)
	moves, unsaved, err := b.c.directory.PinOwner(&claim, next.Record, next.Newest)
	if unsaved != nil {
		b.c.log.Warn("cannot pin a key record", "error", unsaved)
	}
	if moves.Key {
		b.c.reportNewKey(next.Signer)
	}
	if moves.FormerOwner != "" {
		b.reportNewOwner(next, moves.FormerOwner)
	}
	return err
}

// reportNewOwner warns that the pin of the mailbox has followed a title to another owner, and emits an [EventNewOwner].
// A log may not have the name of a mailbox, so it gets the ID.
func (b *mailbox) reportNewOwner(next *resolved, former string) {
	const what = "a mailbox has a new owner with a newer title, which can read what is sent from now on"
	owner := next.Signer
	b.c.log.Warn(what, "mailbox_id", hex.EncodeToString(next.Ref.ID[:]), "former_owner", former, "owner", owner.Name)
	b.c.opts.reporter.reportWarning(what)
	b.c.emit(Event{Kind: EventNewOwner, Mailbox: b.name, FormerName: former, Name: owner.Name,
		Fingerprint: envelope.Fingerprint(owner.Key)})
}

// repin makes this identity the pinned owner of a mailbox that it has made, or forgets one of its own that it has
// deleted.
func (b *mailbox) repin(made bool) {
	if err := b.c.opts.Pins.store.Repin(b.name, b.c.self.Name(), made); err != nil {
		b.c.log.Warn("cannot pin the owner of a mailbox", "error", err)
	}
}

// checkForms returns an error unless the owner has said that its receivers open these forms. It refuses only on a fresh
// answer of the cluster. An upload always gets one, because it cannot follow a replaced owner once it has begun.
func (b *mailbox) checkForms(ctx context.Context, forms Opens) (*resolved, error) {
	fresh := recordFresh
	if known := b.cachedView(); known != nil && forms&^known.Forms != 0 || forms&OpensLarge != 0 {
		fresh = 0
	}
	known, err := b.resolve(ctx, fresh)
	if err != nil {
		return nil, b.c.explainDenial(b.name, wire.ActionSend, err)
	}
	if lacks := forms &^ known.Forms; lacks != 0 {
		e := errs.New(CodeUnsupported, nil, "the mailbox owner has not enabled %s messages", lacks)
		who := "ask " + known.Owner + " to "
		if known.Owner == b.c.Principal() {
			who = ""
		}
		e.Hint = fmt.Sprintf("If all its receivers support them, %srun: sealmq mailbox "+
			"set %s opens=%s", who, b.name, known.Forms|forms)
		if lacks&OpensLarge != 0 {
			e.Code = CodeTooLarge
		}
		return nil, e
	}
	return known, nil
}

// checkFormsFor is checkForms for a message that may demand an owner, so that no other is pinned.
func (b *mailbox) checkFormsFor(ctx context.Context, forms Opens, owner *pinstore.Expected) (*resolved, error) {
	defer b.requireOwner(owner)()
	return b.checkForms(ctx, forms)
}

// requireOwner prevents any other owner from being pinned until done is called. A nil owner has no effect.
func (b *mailbox) requireOwner(owner *pinstore.Expected) (done func()) {
	if owner == nil {
		return func() {}
	}
	b.wanted.Store(owner)
	return func() { b.wanted.CompareAndSwap(owner, nil) }
}

// deleteIncomplete deletes a mailbox that was created and cannot be completed, and adds to the error whether that
// worked. The time of the caller may be over by then.
func (b *mailbox) deleteIncomplete(ctx context.Context, id [16]byte, err error) error {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), cleanUpWithin)
	defer stop()
	e := *errs.As(err)
	if b.c.callSlot(ctx, b.slot, &wire.MailboxDelete{Name: b.name, ID: id}, &wire.Done{}) != nil {
		e.Detail = "the mailbox was created, but its setup failed: " + e.Detail
		e.Hint = "Delete the mailbox and create it again: sealmq mailbox rm " + b.name + " --yes"
		return &e
	}
	b.markOutdated(wire.MailboxRef{Slot: b.slot, ID: id})
	e.Detail += "; the new mailbox was deleted"
	return &e
}

// requestForSeqs sends requests that name messages by number, and returns how many of these were answered with CodeOK.
// The requests need a grant of manage. seen, unless it is nil, gets each reply.
func (b *mailbox) requestForSeqs(
	ctx context.Context, seqs []uint64, request func(wire.MailboxRef, []wire.SeqRange) wire.Message,
	seen func(*wire.LeaseReply),
) (n int, err error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var known wire.ResolveReply
	if err := b.c.callSlot(ctx, b.slot, &wire.Resolve{Name: b.name}, &known); err != nil {
		return 0, b.c.explainDenial(b.name, wire.ActionManage, err)
	}
	seqs = slices.Clone(seqs)
	slices.Sort(seqs)
	seqs = slices.DeleteFunc(slices.Compact(seqs), func(seq uint64) bool { return seq == 0 })
	for chunk := range slices.Chunk(seqs, wire.BatchItems) {
		var ranges []wire.SeqRange
		for _, seq := range chunk {
			ranges = wire.AddSeq(ranges, seq)
		}
		var reply wire.LeaseReply
		m := request(wire.MailboxRef{Slot: b.slot, ID: known.ID}, ranges)
		if err := b.c.callSlot(ctx, b.slot, m, &reply); err != nil {
			return n, b.c.explainDenial(b.name, wire.ActionManage, err)
		}
		n += countAccepted(&reply)
		if seen != nil {
			seen(&reply)
		}
	}
	return n, nil
}
