package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/storage"
)

// ownersPerAnswer is the number of owners with the longest names that fit into an answer.
const ownersPerAnswer = question.Room / 300

// countMailboxesByOwner returns the number of mailboxes of each owner in the cluster. known contains names by their
// hashes, which saves reads. If current is set, every group catches up first.
func (s *Server) countMailboxesByOwner(ctx context.Context, known map[[16]byte]string, current bool,
) (map[string]uint64, error) {
	var mu sync.Mutex
	all := map[string]uint64{}
	return all, question.ForEachGroup(s.mail, func(_ int, g *mailGroup) error {
		for q := (ownersQuestion{current: current, known: known}); ; {
			if err := g.AnswerOrAsk(ctx, question.Slow, &q); err != nil {
				return err
			}
			mu.Lock()
			for _, o := range q.owners {
				all[o.name] += o.mailboxes
			}
			mu.Unlock()
			if !q.more || len(q.owners) == 0 {
				return nil
			}
			q.after, q.current = storage.Hash16(q.owners[len(q.owners)-1].name), false
		}
	})
}

// ownersQuestion asks for a page of a group's owners, ordered by the hashes of their names.
type ownersQuestion struct {
	after   [16]byte
	current bool                // the replica must catch up first
	known   map[[16]byte]string // is not sent

	owners []owner
	more   bool
}

type owner struct {
	name      string
	mailboxes uint64
}

func (*ownersQuestion) Op() peerrpc.Op { return 2 }

func (q *ownersQuestion) RequestFields(f *peerrpc.Fields) {
	f.ID(&q.after)
	f.Bool(&q.current)
}

func (q *ownersQuestion) ReplyFields(f *peerrpc.Fields) {
	peerrpc.List(f, &q.owners, ownersPerAnswer, func(o *owner) {
		f.Text(&o.name)
		peerrpc.Uvarint(f, &o.mailboxes)
	})
	f.Bool(&q.more)
}

// answer lists the next page of the group's owners, with the number of mailboxes of each.
func (q *ownersQuestion) answer(ctx context.Context, g *mailGroup) (err error) {
	if q.current && g.CatchUp(ctx) != nil {
		return errNotCurrent(g)
	}
	counts, order := g.Owners(), func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) }
	q.owners, q.more = nil, false
	for _, hash := range slices.SortedFunc(maps.Keys(counts), order) {
		if order(hash, q.after) <= 0 {
			continue
		}
		q.more = len(q.owners) == ownersPerAnswer
		if q.more {
			break
		}
		name, ok := q.known[hash]
		if !ok {
			if name, err = findOwnerName(g.Rows(), hash); errors.Is(err, storage.ErrNotFound) {
				continue // Its mailboxes were deleted meanwhile.
			} else if err != nil {
				return err
			}
		}
		q.owners = append(q.owners, owner{name, uint64(counts[hash])})
	}
	return nil
}

// findOwnerName returns the name of the owner that has a hash.
func findOwnerName(rows storage.Reader, hash [16]byte) (_ string, err error) {
	owned, err := rows.Names(storage.OwnedByHash(hash))
	if err != nil {
		return "", err
	}
	defer func() { err = cmp.Or(owned.Close(), err) }()
	if owned.Seek("") == "" {
		return "", storage.ErrNotFound
	}
	mb, err := owned.Mailbox()
	return mb.Owner, err
}
