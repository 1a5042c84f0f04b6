package receipts

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

var (
	// ErrNoMailbox means that a receipt mailbox does not exist.
	ErrNoMailbox = errors.New("the receipt mailbox does not exist")
	// ErrUnavailable means that the present state of a receipt mailbox is unknown, because its group does not answer.
	ErrUnavailable = errors.New("the group of the receipt mailbox does not answer")
)

// TargetOf returns the reference to a mailbox of a group that a request for a receipt stores.
func TargetOf(group uint16, mb *storage.Mailbox) storage.ReceiptTarget {
	return storage.ReceiptTarget{Group: group, Number: mb.Number, ID: mb.ID}
}

// Replica is a node's replica of a mail group.
type Replica interface {
	Lookup(mailbox [16]byte) (*storage.Mailbox, error)
}

// LookUpTarget returns the mailbox that a stored request names, or nil if the replica does not have it.
func LookUpTarget(g Replica, t *storage.ReceiptTarget) (*storage.Mailbox, error) {
	mb, err := g.Lookup(t.ID)
	if errors.Is(err, storage.ErrNotFound) || err == nil && mb.Number != t.Number {
		return nil, nil
	}
	return mb, err
}

// Lookups remembers what one request has done to find receipt mailboxes, so that it waits for nothing twice. The zero
// value is ready for use.
type Lookups struct {
	groups map[*mailGroup]bool                  // whether catching up with a group has succeeded
	remote map[wire.MailboxRef]*storage.Mailbox // the current answers of other nodes; nil for a missing mailbox
}

// FindMailbox returns a receipt mailbox of a group that passes check. A replica or the cache may lag behind a mailbox
// that was just created or changed, so it gets the current state before it returns [ErrNoMailbox] or the error of
// check. If it cannot, it returns [ErrUnavailable].
//
// The mailbox of a remote group has only the fields that [Group.FetchMailbox] fills in.
func (s *Service) FindMailbox(ctx context.Context, group uint16, ref wire.MailboxRef, tried *Lookups,
	check func(*storage.Mailbox) error) (*storage.Mailbox, error) {
	g := s.mail[group-1]
	if !g.IsLocal() {
		return g.findRemoteMailbox(ctx, ref, tried, check)
	}
	for {
		mb, err := g.Lookup(ref.ID)
		switch {
		case errors.Is(err, storage.ErrAbsent):
			return g.findRemoteMailbox(ctx, ref, tried, check)
		case errors.Is(err, storage.ErrNotFound):
			err = ErrNoMailbox
		case err == nil:
			err = check(mb)
		}
		current, done := tried.groups[g]
		switch {
		case err == nil || current:
			return mb, err
		case done:
			return nil, ErrUnavailable
		}
		err = g.CatchUp(ctx)
		tried.noteCatchUp(g, err == nil)
	}
}

// noteCatchUp records whether catching up with a group has succeeded.
func (l *Lookups) noteCatchUp(g *mailGroup, current bool) {
	if l.groups == nil {
		l.groups = map[*mailGroup]bool{}
	}
	l.groups[g] = current
}

// findRemoteMailbox is [Service.FindMailbox] for a group that is not local. It uses the cached mailbox if that
// passes check, and otherwise asks another node for the current one, once for each request.
func (g *mailGroup) findRemoteMailbox(ctx context.Context, ref wire.MailboxRef, tried *Lookups,
	check func(*storage.Mailbox) error) (*storage.Mailbox, error) {
	mb, known := tried.remote[ref]
	if !known {
		_, failed := tried.groups[g] // A remote group is noted only when it does not answer.
		mb = g.remote.lookUpMailbox(ctx, g, ref.ID, !failed)
		if mb != nil && check(mb) == nil {
			return mb, nil
		}
		if failed {
			tried.noteCatchUp(g, false)
			return nil, ErrUnavailable
		}
		asked := time.Now()
		var err error
		mb, err = g.FetchMailbox(ctx, ref.ID, true)
		if err != nil {
			tried.noteCatchUp(g, false)
			return nil, ErrUnavailable
		}
		if tried.remote == nil {
			tried.remote = map[wire.MailboxRef]*storage.Mailbox{}
		}
		tried.remote[ref] = mb
		g.remote.cacheMailbox(ref.ID, mb, asked.Add(remoteFresh))
	}
	if mb == nil {
		return nil, ErrNoMailbox
	}
	return mb, check(mb)
}

// SealHeader encrypts the session header of sealed receipts with the secret of their target, which only the nodes of
// the target's group have. It returns [ErrNoMailbox] if the target was deleted.
func (s *Service) SealHeader(ctx context.Context, target storage.ReceiptTarget, session [16]byte, header []byte,
) (sealed []byte, err error) {
	g := s.mail[target.Group-1]
	q := sealQuestion{target: target, session: session, header: header}
	if g.IsLocal() {
		err = g.AnswerOrAsk(ctx, question.Quick, &q)
	} else {
		err = g.remote.sealHeader(ctx, g, &q)
	}
	if err == nil && len(q.sealed) == 0 {
		err = ErrNoMailbox
	}
	return q.sealed, err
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

// answerSeal encrypts the session header with the target mailbox's secret. It leaves the result empty if the mailbox is
// gone.
func (s *Service) answerSeal(_ context.Context, group uint16, q *sealQuestion) error {
	g := s.mail[group-1]
	mb, err := LookUpTarget(g, &q.target)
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
