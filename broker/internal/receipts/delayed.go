package receipts

import (
	"cmp"
	"context"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// delayedReceiptMillis is how long a receipt must have waited before its mailbox counts it. Owners keep a replaced key
// for an hour longer than any session with it can last.
const delayedReceiptMillis = 10_000

// Delayed are the sealed receipts that wait for a mailbox in the outboxes of all groups.
type Delayed struct {
	groups  []delayedQuestion
	unknown bool // some group did not answer
}

// AsksAboutDelayed reports whether [Service.FindDelayed] must ask other nodes about a mailbox. A mailbox with a single
// key record has no old key to protect, so only the local outboxes count for it.
func (s *Service) AsksAboutDelayed(mb *storage.Mailbox) bool {
	return mb.KeyVersion >= 2 && slices.ContainsFunc(s.mail, func(g *mailGroup) bool { return !g.IsLocal() })
}

// FindDelayed reads the queues of a target in the local groups, and also in the others if ask is set. Call it before
// reading the target's messages, so that a receipt that moves in between is not missed.
func (s *Service) FindDelayed(ctx context.Context, target storage.ReceiptTarget, ask bool) Delayed {
	sources := s.mail
	if !ask {
		sources, _ = question.SplitByLocality(s.mail)
	}
	groups := make([]delayedQuestion, len(sources))
	err := question.ForEachGroup(sources, func(i int, g *mailGroup) error {
		groups[i].target = target
		return g.AnswerOrAsk(ctx, question.Quick, &groups[i])
	})
	return Delayed{groups, err != nil}
}

// AddTo counts the receipts among the messages of their key epoch, so that the mailbox's owner does not destroy the key
// meanwhile. The counts then exceed the mailbox's messages, which makes an owner keep all its keys. For the same
// reason, outboxes that are unknown count as one receipt without a key epoch.
func (d Delayed) AddTo(info *wire.MailboxInfo) {
	if d.unknown {
		info.SetClusterReceipts(info.ClusterReceipts() + 1)
	}
	for _, q := range d.groups {
		if q.receipts == 0 {
			continue
		}
		i, found := slices.BinarySearchFunc(info.Waiting, q.epoch, func(w wire.EpochCount, epoch uint32) int {
			return cmp.Compare(w.Epoch, epoch)
		})
		if !found && len(info.Waiting) < wire.EpochCounts {
			info.Waiting = slices.Insert(info.Waiting, i, wire.EpochCount{Epoch: q.epoch})
		}
		info.Waiting[min(i, len(info.Waiting)-1)].Messages += q.receipts
	}
}

// delayedQuestion counts the receipts of a queue that contains sealed ones and has waited for long.
type delayedQuestion struct {
	target storage.ReceiptTarget

	epoch    uint32 // the lowest key epoch
	receipts uint64
}

func (*delayedQuestion) Op() peerrpc.Op { return 7 }

func (q *delayedQuestion) RequestFields(f *peerrpc.Fields) { f.Embed(q.target.Append, q.target.Read) }

func (q *delayedQuestion) ReplyFields(f *peerrpc.Fields) {
	peerrpc.Uvarint(f, &q.epoch)
	peerrpc.Uvarint(f, &q.receipts)
}

// answerDelayed counts the receipts in the target's queue, if the queue has sealed ones and its oldest has waited for
// long.
func (s *Service) answerDelayed(_ context.Context, group uint16, q *delayedQuestion) error {
	g := s.mail[group-1]
	queue, err := g.Rows().ReceiptQueue(&q.target)
	if err != nil || queue.Epoch == 0 {
		return err
	}
	first, err := g.Rows().Receipt(&q.target, queue.First)
	if err != nil || g.NowMillis()-first.EndedMillis >= delayedReceiptMillis {
		q.epoch, q.receipts = queue.Epoch, queue.Len()
	}
	return nil
}
