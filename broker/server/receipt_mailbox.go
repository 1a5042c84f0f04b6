package server

import (
	"context"
	"crypto/sha256"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// receiptMailbox is a receipt mailbox. If its group is remote, it has only the fields of a [mailboxQuestion].
type receiptMailbox struct {
	*storage.Mailbox
	group *mailGroup
}

// target returns the reference to the mailbox that a request for a receipt stores.
func (t receiptMailbox) target() storage.ReceiptTarget {
	return storage.ReceiptTarget{Group: t.group.ID(), Number: t.Number, ID: t.ID}
}

// addTo returns the rules of a message, which may be nil, with a request for a receipt in t.
func (t receiptMailbox) addTo(rules *storage.Rules, message [16]byte) *storage.Rules {
	if rules == nil {
		rules = new(storage.Rules)
	}
	rules.Receipt = storage.ReceiptRequest{Target: t.target(), Message: message}
	return rules
}

// targetMailbox returns the mailbox that a stored request names, or nil if this node's replica does not have it.
func (g *mailGroup) targetMailbox(t *storage.ReceiptTarget) (*storage.Mailbox, error) {
	mb, err := g.Lookup(t.ID)
	if errors.Is(err, storage.ErrNotFound) || err == nil && mb.Number != t.Number {
		return nil, nil
	}
	return mb, err
}

// receiptLookups remembers what one request has done to find receipt mailboxes, so that it waits for nothing twice.
type receiptLookups struct {
	groups map[*mailGroup]bool                  // whether catching up with a group has succeeded
	remote map[wire.MailboxRef]*storage.Mailbox // the current answers of other nodes; nil for a missing mailbox
}

// findReceiptMailbox returns a receipt mailbox that passes check. A replica or the cache may lag behind a mailbox that
// was just created or changed, so it gets the current state before it refuses.
func (c *caller) findReceiptMailbox(ref wire.MailboxRef, tried *receiptLookups, check func(*storage.Mailbox) error,
) (receiptMailbox, error) {
	if ref.Slot >= wire.Slots {
		return receiptMailbox{}, errReceiptMailbox
	}
	g := c.server.mail[slotGroup(ref.Slot, len(c.server.mail))-1]
	if !g.IsLocal() {
		return c.findRemoteReceiptMailbox(g, ref, tried, check)
	}
	for {
		mb, err := g.Lookup(ref.ID)
		switch {
		case errors.Is(err, storage.ErrAbsent):
			return c.findRemoteReceiptMailbox(g, ref, tried, check)
		case errors.Is(err, storage.ErrNotFound):
			err = errReceiptMailbox
		case err == nil:
			err = check(mb)
		}
		current, done := tried.groups[g]
		switch {
		case err == nil || current:
			return receiptMailbox{mb, g}, err
		case done:
			return receiptMailbox{}, errReceiptGroup
		}
		tried.note(g, g.CatchUp(c.ctx) == nil)
	}
}

// note records whether catching up with a group has succeeded.
func (l *receiptLookups) note(g *mailGroup, current bool) {
	if l.groups == nil {
		l.groups = map[*mailGroup]bool{}
	}
	l.groups[g] = current
}

// findRemoteReceiptMailbox is findReceiptMailbox for a group that is not local. It uses the cached mailbox if that
// passes check, and otherwise asks another node for the current one, once for each request.
func (c *caller) findRemoteReceiptMailbox(g *mailGroup, ref wire.MailboxRef, tried *receiptLookups,
	check func(*storage.Mailbox) error) (receiptMailbox, error) {
	mb, known := tried.remote[ref]
	if !known {
		_, failed := tried.groups[g] // A remote group is noted only when it does not answer.
		mb = g.remote.lookUpMailbox(c.ctx, g, ref.ID, !failed)
		if mb != nil && check(mb) == nil {
			return receiptMailbox{mb, g}, nil
		}
		q, asked := mailboxQuestion{id: ref.ID, current: true}, time.Now()
		if failed || g.AskPeer(c.ctx, question.Quick, &q) != nil {
			tried.note(g, false)
			return receiptMailbox{}, errReceiptGroup
		}
		mb = q.found
		if tried.remote == nil {
			tried.remote = map[wire.MailboxRef]*storage.Mailbox{}
		}
		tried.remote[ref] = mb
		g.remote.remember(ref.ID, mb, asked.Add(remoteFresh))
	}
	if mb == nil {
		return receiptMailbox{}, errReceiptMailbox
	}
	return receiptMailbox{mb, g}, check(mb)
}

// sealSessionItem encrypts the session header of sealed receipts with the mailbox's secret, which only the nodes of its
// group have.
func (t receiptMailbox) sealSessionItem(ctx context.Context, s *wire.SessionRef, o wire.Origin,
) (machine.SessionItem, error) {
	if len(o.Lineage) > lineage.MaxBytes {
		return machine.SessionItem{}, errLongLineage
	}
	notAfter, err := sessionNotAfter(s.Init)
	if err != nil {
		return machine.SessionItem{}, err
	}
	g := t.group
	q := sealQuestion{target: t.target(), session: s.ID, header: g.withOrigin(o, s.Init)}
	if g.IsLocal() {
		err = g.AnswerOrAsk(ctx, question.Quick, &q)
	} else {
		err = g.remote.sealHeader(ctx, g, &q)
	}
	if err == nil && len(q.sealed) == 0 {
		err = errReceiptMailbox
	}
	return machine.SessionItem{ID: s.ID, NotAfterMinutes: notAfter, Header: q.sealed}, err
}

// sealQuestion encrypts a session header for a receipt mailbox.
type sealQuestion struct {
	target  storage.ReceiptTarget
	session [16]byte
	header  []byte

	sealed []byte // empty if the mailbox was deleted
}

func (*sealQuestion) Op() peerrpc.Op { return 6 }

func (q *sealQuestion) RequestFields(f *peerrpc.Fields) {
	f.Embed(q.target.Append, q.target.Read)
	f.ID(&q.session)
	f.Bytes(&q.header)
}

func (q *sealQuestion) ReplyFields(f *peerrpc.Fields) { f.Bytes(&q.sealed) }

// answer encrypts the session header with the target mailbox's secret. It leaves the result empty if the mailbox is
// gone.
func (q *sealQuestion) answer(_ context.Context, g *mailGroup) error {
	mb, err := g.targetMailbox(&q.target)
	if mb == nil {
		return err
	}
	if g.MustLead() != nil { // Only the leader of a group learns when a cached key is out of date.
		g.ForgetKey(mb.ID)
		defer g.ForgetKey(mb.ID)
	}
	q.sealed, err = g.SealHeader(mb.ID, q.session, q.header)
	if errors.Is(err, storage.ErrNotFound) {
		return nil
	}
	return err
}

const (
	// remoteFresh is how long a node uses what it has learned about a receipt mailbox in a remote group. While no
	// holder answers, it keeps using that, and asks again after remoteRetry.
	remoteFresh = time.Second
	remoteRetry = 10 * time.Second
	// remoteMailboxes and remoteHeaders limit the caches of one group. A full cache is emptied.
	remoteMailboxes = 4096
	remoteHeaders   = 256
)

// remoteCache spares sends and acks a round trip to another node for each receipt.
type remoteCache struct {
	mu        sync.Mutex
	mailboxes map[[16]byte]cachedMailbox
	headers   map[[sha256.Size]byte][]byte // encrypted session headers, by the hash of their question
}

type cachedMailbox struct {
	*storage.Mailbox
	until time.Time
}

// lookUpMailbox returns a recent state of a mailbox, or nil. It asks another node only if mayAsk is set.
func (c *remoteCache) lookUpMailbox(ctx context.Context, g *mailGroup, id [16]byte, mayAsk bool) *storage.Mailbox {
	c.mu.Lock()
	cached := c.mailboxes[id]
	c.mu.Unlock()
	if !mayAsk || time.Now().Before(cached.until) {
		return cached.Mailbox
	}
	q, asked := mailboxQuestion{id: id}, time.Now()
	if g.AskPeer(ctx, question.Quick, &q) != nil {
		c.remember(id, cached.Mailbox, time.Now().Add(remoteRetry))
		return cached.Mailbox
	}
	c.remember(id, q.found, asked.Add(remoteFresh))
	return q.found
}

// remember caches a mailbox, or forgets it if mb is nil.
func (c *remoteCache) remember(id [16]byte, mb *storage.Mailbox, until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if mb == nil {
		delete(c.mailboxes, id)
		return
	}
	if c.mailboxes == nil || len(c.mailboxes) >= remoteMailboxes {
		c.mailboxes = map[[16]byte]cachedMailbox{}
	}
	c.mailboxes[id] = cachedMailbox{mb, until}
}

// cacheLeases lists the mailboxes that other nodes may have in their [remoteCache]. An import creates a deleted mailbox
// again with the same ID, and must wait until these entries have expired. Otherwise, a send after the import could
// request its receipt in the deleted mailbox.
type cacheLeases struct {
	mu     sync.Mutex
	until  map[[16]byte]time.Time
	pruned time.Time
}

var errStillCached = refusal(wire.CodeUnavailable, "other nodes may not know yet that this mailbox was deleted")

// grant records that another node may cache a mailbox for remoteFresh from now.
func (l *cacheLeases) grant(id [16]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.until == nil {
		l.until = map[[16]byte]time.Time{}
	}
	if now.Sub(l.pruned) > remoteFresh {
		maps.DeleteFunc(l.until, func(_ [16]byte, until time.Time) bool { return until.Before(now) })
		l.pruned = now
	}
	l.until[id] = now.Add(remoteFresh)
}

// isActive reports whether another node may still have a mailbox in its cache.
func (l *cacheLeases) isActive(id [16]byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	until, ok := l.until[id]
	return ok && time.Now().Before(until)
}

// sealHeader fills in the encrypted session header of q, from the cache or by asking another node.
func (c *remoteCache) sealHeader(ctx context.Context, g *mailGroup, q *sealQuestion) error {
	key := sha256.Sum256(codec.PAE("sealmq/cached-header/v1", q.target.Append(nil), q.session[:], q.header))
	c.mu.Lock()
	q.sealed = c.headers[key]
	c.mu.Unlock()
	if q.sealed != nil {
		return nil
	}
	if err := g.AskPeer(ctx, question.Quick, q); err != nil || len(q.sealed) == 0 {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.headers == nil || len(c.headers) >= remoteHeaders {
		c.headers = map[[sha256.Size]byte][]byte{}
	}
	c.headers[key] = q.sealed
	return nil
}

// resolveQuestion describes a receipt mailbox to a receiver that seals receipts for it.
type resolveQuestion struct {
	target storage.ReceiptTarget

	found bool
	reply wire.Message
}

func (*resolveQuestion) Op() peerrpc.Op { return 5 }

func (q *resolveQuestion) RequestFields(f *peerrpc.Fields) { f.Embed(q.target.Append, q.target.Read) }

func (q *resolveQuestion) ReplyFields(f *peerrpc.Fields) {
	f.Bool(&q.found)
	if q.found {
		messageField(f, &q.reply)
	}
}

// answer describes the receipt mailbox from this node's replica. It does not catch up if the replica has a key record,
// because a receiver should not lose a signed receipt just because the group has no leader.
func (q *resolveQuestion) answer(ctx context.Context, g *mailGroup) error {
	to, err := g.targetMailbox(&q.target)
	if err == nil && (to == nil || to.KeyVersion == 0) {
		if g.CatchUp(ctx) != nil {
			return errReceiptGroup
		}
		to, err = g.targetMailbox(&q.target)
	}
	q.found = to != nil
	if err != nil || !q.found {
		return err
	}
	q.reply, err = resolveReply(&caller{server: g.server}, g, to)
	if reply, ok := q.reply.(*wire.ResolveReply); ok && g.Level() >= machine.LevelAdmission {
		reply.TTLMillis = uint64(sealedTTL(to).Milliseconds()) // Older nodes drop a receipt with more than 14 days.
	}
	return err
}
