package quotas

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// sumEvery is how often a node that leads a mail group adds up the sizes of the owners' messages.
const sumEvery = time.Second

// Storage knows which owners have reached their storage quota. While the cluster has no quota, it does nothing. It is
// safe for concurrent use.
type Storage struct {
	control  Control
	groups   []StorageGroup // groups 1 to N
	repeated *throttle.Log

	changed chan struct{}                         // has room for one signal, that a new sum is needed
	full    atomic.Pointer[map[string]*fullOwner] // by name; nil if no owner is full
	evicted time.Time                             // when Run last looked for idle uploads
}

// NewStorage returns the storage quotas of a node, given all mail groups in order. No owner is full until Run is
// called.
func NewStorage(control Control, groups []StorageGroup, repeated *throttle.Log) *Storage {
	return &Storage{control: control, groups: groups, repeated: repeated, changed: make(chan struct{}, 1)}
}

// Questions returns the rows for the questions that storage quotas ask.
func (s *Storage) Questions() []question.Row {
	return []question.Row{question.Handle(s.answerBytes), question.Handle(s.answerEviction)}
}

// IsFull reports whether an owner has reached its storage quota.
func (s *Storage) IsFull(owner string) bool { return s.findFull(owner) != nil }

// findFull returns the state of an owner that has reached its storage quota, or nil for any other owner.
func (s *Storage) findFull(owner string) *fullOwner {
	if full := s.full.Load(); full != nil {
		return (*full)[owner]
	}
	return nil
}

// FlagReached adds to the condition of a mailbox that its owner has reached its quota, if it has.
func (s *Storage) FlagReached(c *wire.MailboxCondition, mb *storage.Mailbox) {
	if s.findFull(mb.Owner) != nil {
		c.Troubles |= wire.TroubleFull
		c.SetQuotaReached(s.control.Grants().Quotas().Of(mb.Owner))
	}
}

// CountFull returns the number of owners that have reached their storage quota.
func (s *Storage) CountFull() float64 {
	if full := s.full.Load(); full != nil {
		return float64(len(*full))
	}
	return 0
}

// RequestRecount asks Run to add up the owners' usage now. It never blocks.
func (s *Storage) RequestRecount() { background.Signal(s.changed) }

// Run adds up the owners' usage in all groups every sumEvery, updates which owners are full and evicts their idle
// uploads, until ctx ends. It does so only while the cluster has quotas and this node leads a mail group.
func (s *Storage) Run(ctx context.Context) {
	known := make([]bytesQuestion, len(s.groups)) // A group that does not answer counts with its last answer.
	answered := make([]bool, len(s.groups))
	watching := false // The last round would have found every owner that had reached its quota.
	for {
		var next <-chan time.Time
		leads := slices.ContainsFunc(s.groups, func(g StorageGroup) bool { return g.MustLead() == nil })
		if len(s.control.Grants().Quotas()) > 0 {
			next = time.After(beat.Until(sumEvery))
		}
		if next != nil && leads {
			question.ForEachGroup(s.groups, func(i int, g StorageGroup) error {
				var asked bytesQuestion
				err := g.AnswerOrAsk(ctx, question.Quick, &asked)
				if err == nil {
					known[i], answered[i] = asked, true
				}
				return nil
			})
			s.updateFullOwners(sumBytes(known), watching)
			s.evictUploads(ctx)
			watching = !slices.Contains(answered, false)
		} else {
			s.full.Store(nil)
			clear(known)
			clear(answered)
			watching = leads
		}
		select {
		case <-ctx.Done():
			return
		case <-s.changed:
		case <-next:
		}
	}
}

// updateFullOwners replaces the set of owners that have reached their quota, given each owner's usage. watching says
// that the previous sum would have found every such owner.
func (s *Storage) updateFullOwners(used map[string]uint64, watching bool) {
	limits, full := s.control.Grants().Quotas(), map[string]*fullOwner{}
	for owner, bytes := range used {
		if quota := limits.Of(owner); quota > 0 && bytes >= quota {
			full[owner] = cmp.Or(s.findFull(owner), newFullOwner(bytes, watching))
			full[owner].noteUsage(quota, bytes)
		}
	}
	if len(full) == 0 {
		s.full.Store(nil)
	} else {
		s.full.Store(&full)
	}
}

// sumBytes adds up the bytes of each owner over the answers of all groups.
func sumBytes(answers []bytesQuestion) map[string]uint64 {
	used := map[string]uint64{}
	for i := range answers {
		for _, o := range answers[i].owners {
			used[o.name] += o.bytes
		}
	}
	return used
}

// largestByBytes is how many owners without a quota of their own a group reports. Each of the others has less than a
// thousandth of the group's data.
const largestByBytes = 1024

// bytesQuestion asks for the size of the messages in a group, for the owners that have a quota of their own and for the
// largest others.
type bytesQuestion struct {
	only string // if it is not empty, the answer has only this owner

	owners []ownerBytes
}

type ownerBytes struct {
	name  string
	bytes uint64
}

func (*bytesQuestion) Op() peerrpc.Op { return 9 }

func (q *bytesQuestion) RequestFields(f *peerrpc.Fields) { f.Text(&q.only) }

func (q *bytesQuestion) ReplyFields(f *peerrpc.Fields) {
	ownerBytesField(f, &q.owners, machine.MaxQuotas+largestByBytes)
}

// ownerBytesField encodes or decodes a list of owners with their bytes as a field of a question.
func ownerBytesField(f *peerrpc.Fields, list *[]ownerBytes, limit int) {
	peerrpc.List(f, list, limit, func(o *ownerBytes) {
		f.Text(&o.name)
		peerrpc.Uvarint(f, &o.bytes)
	})
}

// answerBytes lists the bytes that owners have stored in the group: all owners with a quota of their own, and the
// largest others.
func (s *Storage) answerBytes(_ context.Context, group uint16, q *bytesQuestion) error {
	sizes, err := s.groups[group-1].OwnerBytes()
	limits, others := s.control.Grants().Quotas(), []ownerBytes(nil)
	q.owners = nil
	for owner, bytes := range sizes {
		switch o := (ownerBytes{owner, uint64(bytes)}); {
		case q.only != "" && owner != q.only:
		case limits[owner] > 0:
			q.owners = append(q.owners, o)
		default:
			others = append(others, o)
		}
	}
	slices.SortFunc(others, func(a, b ownerBytes) int { return cmp.Compare(b.bytes, a.bytes) })
	q.owners = append(q.owners, others[:min(len(others), largestByBytes)]...)
	return err
}

// ListUsage asks all groups for the usage of one owner, or of all owners if only is empty. It fails unless every group
// answers.
func (s *Storage) ListUsage(ctx context.Context, only string) (*wire.QuotaListReply, error) {
	answers := make([]bytesQuestion, len(s.groups))
	err := question.ForEachGroup(s.groups, func(i int, g StorageGroup) error {
		answers[i].only = only
		return g.AnswerOrAsk(ctx, question.Slow, &answers[i])
	})
	if err != nil {
		return nil, err
	}
	return buildUsageList(s.control.Grants().Quotas(), sumBytes(answers), only), nil
}

// buildUsageList builds the list of owners with their usage and quotas, the largest first. It includes owners with a
// quota but no messages, and at most largestByBytes owners without a quota of their own.
func buildUsageList(limits machine.Quotas, used map[string]uint64, only string) *wire.QuotaListReply {
	named := []string{only}
	if only == "" {
		named = slices.Collect(maps.Keys(limits))
	}
	for _, owner := range named {
		used[owner] += 0 // It is listed even if it has no messages.
	}
	delete(used, machine.EveryOwner)
	largestFirst := func(a, b string) int { return cmp.Or(cmp.Compare(used[b], used[a]), cmp.Compare(a, b)) }
	reply, others := &wire.QuotaListReply{DefaultBytes: limits[machine.EveryOwner]}, 0
	for _, owner := range slices.SortedFunc(maps.Keys(used), largestFirst) {
		if limits[owner] == 0 {
			others++
		}
		if limits[owner] > 0 || others <= largestByBytes {
			reply.Items = append(reply.Items, wire.OwnerUsage{
				Owner: owner, UsedBytes: used[owner], QuotaBytes: limits[owner],
			})
		}
	}
	return reply
}
