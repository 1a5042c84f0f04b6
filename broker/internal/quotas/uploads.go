package quotas

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// evictEvery is how often the cluster looks for the idle uploads of owners that have reached their quota.
	evictEvery = 5 * time.Second
	// evictOwners limits the owners in one question.
	evictOwners = question.Room / (wire.NameBytes + 16)
)

// evictUploads deletes idle uploads until their owners are below their quotas. One node asks the groups in turn,
// because each leader would otherwise free the whole excess. It is the leader of the first group that has one.
func (s *Storage) evictUploads(ctx context.Context) {
	full := s.full.Load()
	if full == nil || time.Since(s.evicted) < evictEvery {
		return
	}
	s.evicted = time.Now()
	led := slices.DeleteFunc(slices.Clone(s.groups), func(g StorageGroup) bool { return g.Leader() == "" })
	if len(led) == 0 || led[0].MustLead() != nil {
		return
	}
	var all []ownerBytes
	for _, name := range slices.Sorted(maps.Keys(*full)) {
		all = append(all, ownerBytes{name, (*full)[name].excessBytes()})
	}
	for excess := range slices.Chunk(all, evictOwners) {
		for i := 0; i < len(led) && len(excess) > 0; i++ {
			excess = requestEviction(ctx, led[i], excess)
		}
	}
}

// requestEviction has the group's leader delete idle uploads, and returns the excess that is left.
func requestEviction(ctx context.Context, g StorageGroup, excess []ownerBytes) []ownerBytes {
	ask, q := g.AskPeer, &evictQuestion{excess: excess}
	if g.MustLead() == nil {
		ask = g.AnswerOrAsk
	}
	if err := ask(ctx, question.Quick, q); err != nil {
		return excess
	}
	return q.left
}

// evictQuestion asks a leader to delete idle uploads of some owners, until each has freed its excess.
type evictQuestion struct {
	excess []ownerBytes

	left []ownerBytes
}

func (*evictQuestion) Op() peerrpc.Op { return 24 }

func (q *evictQuestion) RequestFields(f *peerrpc.Fields) { ownerBytesField(f, &q.excess, evictOwners) }

func (q *evictQuestion) ReplyFields(f *peerrpc.Fields) { ownerBytesField(f, &q.left, evictOwners) }

// answerEviction proposes to delete idle uploads of the owners, and lists the excess that remains. Only the leader can
// answer.
func (s *Storage) answerEviction(_ context.Context, group uint16, q *evictQuestion) error {
	g := s.groups[group-1]
	if err := g.MustLead(); err != nil {
		return err
	}
	excess := map[string]uint64{}
	for _, o := range q.excess {
		excess[o.name] = o.bytes
	}
	err := s.discardIdleUploads(g, excess)
	if err != nil && g.MustLead() == nil {
		s.repeated.Warn("cannot delete idle uploads under a storage quota", "group", g.ID(), "err", err)
	}
	q.left = nil
	for _, o := range q.excess {
		if left := excess[o.name]; left > 0 {
			q.left = append(q.left, ownerBytes{o.name, left})
		}
	}
	return nil
}

// discardIdleUploads proposes to delete idle uploads of owners that have an excess, and subtracts their sizes from it.
func (s *Storage) discardIdleUploads(g StorageGroup, excess map[string]uint64) error {
	owners := g.MailboxesWithUploads()
	maps.DeleteFunc(owners, func(_ uint64, owner string) bool { return excess[owner] == 0 })
	if len(owners) == 0 {
		return nil
	}
	rows, closer, err := g.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	now := g.ConfirmedMillis()
	for _, number := range slices.Sorted(maps.Keys(owners)) {
		mb, err := rows.Mailbox(number)
		if errors.Is(err, storage.ErrNotFound) {
			continue
		} else if err != nil {
			return err
		}
		discard := machine.UploadDiscard{Principal: mb.Owner, Mailbox: mb.ID}
		err = EachUpload(rows, number, now, func(a *storage.Parked) {
			idle := machine.UploadIsIdle(a.Address.StoredMillis, now)
			if idle && excess[mb.Owner] > 0 && len(discard.Ranges) < machine.MaxPurgeParked {
				discard.Ranges = append(discard.Ranges, machine.SeqRange{First: a.Link.First, Count: 1})
				excess[mb.Owner] -= min(excess[mb.Owner], a.Link.Bytes)
			}
		})
		if err == nil && len(discard.Ranges) > 0 {
			err = g.DiscardUploads(&discard, s.RequestRecount)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// EachUpload calls visit with the newest piece of each unfinished upload that has not expired.
func EachUpload(rows storage.Reader, mailbox uint64, nowMillis int64, visit func(newest *storage.Parked)) error {
	state, err := rows.MailboxState(mailbox)
	left := state.Parked.UploadBytes
	if err != nil || left == 0 {
		return err
	}
	return rows.Uploads(mailbox, func(a *storage.Parked) bool {
		if int64(a.Address.NotAfterMinutes)*60_000 > nowMillis {
			visit(a)
		}
		left -= a.Link.Bytes
		return left > 0
	})
}
