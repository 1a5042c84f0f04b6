package server

import (
	"context"
	"errors"
	"math"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// mailboxQuestion looks up a mailbox. The asking node checks the caller's permissions.
type mailboxQuestion struct {
	name    string // if it is empty, the id is used
	id      [16]byte
	current bool // the replica must catch up first

	// found is nil if there is no such mailbox. Another node fills in only the fields that ReplyFields visits.
	found *storage.Mailbox
}

func (*mailboxQuestion) Op() peerrpc.Op { return 4 }

func (q *mailboxQuestion) RequestFields(f *peerrpc.Fields) {
	f.Text(&q.name)
	f.ID(&q.id)
	f.Bool(&q.current)
}

func (q *mailboxQuestion) ReplyFields(f *peerrpc.Fields) {
	peerrpc.Optional(f, &q.found, func(mb *storage.Mailbox) {
		peerrpc.Uvarint(f, &mb.Number)
		f.ID(&mb.ID)
		f.Text(&mb.Name)
		f.Text(&mb.Owner)
		peerrpc.Uvarint(f, &mb.KeyVersion)
		peerrpc.List(f, &mb.Settings, math.MaxUint8, func(s *storage.Setting) {
			peerrpc.Uvarint(f, &s.Number)
			peerrpc.Uvarint(f, &s.Value)
		})
		if f.Trailing(mb.KeysUntil != 0) { // Earlier versions do not send this field.
			peerrpc.Uvarint(f, &mb.KeysUntil)
		}
	})
}

// answer looks up the mailbox by name or id. After a lookup by id, it notes that the asking node may cache the result.
func (q *mailboxQuestion) answer(ctx context.Context, g *mailGroup) (err error) {
	if q.current && g.CatchUp(ctx) != nil {
		return errNotCurrent(g)
	}
	if q.name == "" {
		q.found, err = g.Lookup(q.id)
		if err == nil {
			g.cached.Grant(q.id)
		}
	} else {
		q.found = new(storage.Mailbox)
		*q.found, err = g.Rows().MailboxByName(q.name)
	}
	if errors.Is(err, storage.ErrNotFound) {
		q.found, err = nil, nil
	} else if err == nil {
		q.found = new(*q.found) // The row of a lookup is shared.
		q.found.KeysUntil, err = keysUntil(g.Rows(), q.found)
	}
	return err
}

// errNotCurrent returns the error for a replica that has failed to catch up.
func errNotCurrent(g Group) error {
	return refusal(wire.CodeUnavailable, "this node cannot confirm that its replica of group %d is current", g.ID())
}
