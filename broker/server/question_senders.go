package server

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/storage"
)

// sendersQuestion asks which of some principals have no session in a group.
type sendersQuestion struct {
	senders [][16]byte // the hashes of the principals

	absent [][16]byte
	// oldestImport is the Unix minute at which the oldest imported session ended, or the highest value. Nodes cannot
	// tell whose such a session is.
	oldestImport uint32
}

func (*sendersQuestion) Op() peerrpc.Op { return 16 }

func (q *sendersQuestion) RequestFields(f *peerrpc.Fields) {
	peerrpc.List(f, &q.senders, names.SendersAsked, f.ID)
}

func (q *sendersQuestion) ReplyFields(f *peerrpc.Fields) {
	peerrpc.List(f, &q.absent, names.SendersAsked, f.ID)
	peerrpc.Uvarint(f, &q.oldestImport)
}

// answer scans the group's sessions for the senders that have none, and for the oldest imported session.
func (q *sendersQuestion) answer(ctx context.Context, g *mailGroup) error {
	if err := g.CatchUp(ctx); err != nil {
		return errNotCurrent(g)
	}
	rows, closer, err := g.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	absent := map[[16]byte]bool{}
	for _, sender := range q.senders {
		absent[sender] = true
	}
	q.oldestImport = math.MaxUint32
	err = rows.SessionSenders(func(mailbox uint64, id, sender [16]byte) error {
		if sender == [16]byte{} {
			signer, ended, err := g.readSessionOrigin(rows, mailbox, id)
			if err != nil {
				return err
			}
			if signer == "" {
				q.oldestImport = min(q.oldestImport, ended)
			}
			sender = storage.Hash16(signer)
		}
		delete(absent, sender)
		if len(absent) == 0 {
			return storage.ErrStop
		}
		return ctx.Err()
	})
	q.absent = slices.Collect(maps.Keys(absent))
	return err
}

// readSessionOrigin returns the principal in a session header, which only an imported one lacks, and the Unix minute
// at which the session ends. That is the highest value if the header or its mailbox is gone.
func (g *mailGroup) readSessionOrigin(rows storage.Reader, mailbox uint64, id [16]byte,
) (principal string, notAfterMinutes uint32, err error) {
	mb, err := rows.Mailbox(mailbox)
	if errors.Is(err, storage.ErrNotFound) {
		return "", math.MaxUint32, nil
	} else if err != nil {
		return "", 0, err
	}
	headers, err := g.Headers(&mb, [][16]byte{id})
	if err != nil || headers[id] == nil {
		return "", math.MaxUint32, err
	}
	origin, header := cutOrigin(headers[id])
	notAfterMinutes, err = sessionNotAfter(header)
	return origin.Principal, notAfterMinutes, err
}
