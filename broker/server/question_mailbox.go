package server

import (
	"context"
	"errors"
	"math"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// mailboxQuestion looks up a mailbox. The asking node checks the caller's permissions.
type mailboxQuestion struct {
	name    string // if it is empty, the id is used
	id      [16]byte
	current bool // the replica must catch up first

	// found is nil if there is no such mailbox. Another node fills in only the fields that answered visits.
	found *storage.Mailbox
}

func (*mailboxQuestion) kind() questionKind { return kindMailbox }

func (q *mailboxQuestion) asked(f *fields) {
	f.text(&q.name)
	f.id(&q.id)
	f.flag(&q.current)
}

func (q *mailboxQuestion) answered(f *fields) {
	optionalField(f, &q.found, func(mb *storage.Mailbox) {
		numberField(f, &mb.Number)
		f.id(&mb.ID)
		f.text(&mb.Name)
		f.text(&mb.Owner)
		numberField(f, &mb.KeyVersion)
		listField(f, &mb.Settings, math.MaxUint8, func(s *storage.Setting) {
			numberField(f, &s.Number)
			numberField(f, &s.Value)
		})
		f.trailingNumber(&mb.KeysUntil)
	})
}

func (q *mailboxQuestion) answer(ctx context.Context, g *mailGroup) (err error) {
	if q.current && g.CatchUp(ctx) != nil {
		return errNotCurrent(g)
	}
	if q.name == "" {
		if q.found, err = g.Lookup(q.id); err == nil {
			g.cached.grant(q.id)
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
