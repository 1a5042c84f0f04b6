package server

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
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// quotasEvery is how often a node that leads a mail group adds up the sizes of the owners' messages.
const quotasEvery = time.Second

// quotas knows which owners have reached their storage quota. It is approximate: an owner exceeds its quota by what is
// sent until the next sum. While the cluster has no quota, it does nothing.
type quotas struct {
	server  *Server
	changed chan struct{}                         // has room for one signal, that a new sum is needed
	full    atomic.Pointer[map[string]*fullOwner] // by name; nil if no owner is full
	evicted time.Time                             // when run last looked for idle uploads
}

var errQuota = &hinted{
	refusal(wire.CodeFull, "the owner of the mailbox has reached its storage quota"),
	"The owner can see what uses the space: sealmq mailbox explain MAILBOX. An operator can see and raise the " +
		"quota: sealmq quota ls",
}

// findFull returns the state of an owner that has reached its storage quota, or nil for any other owner.
func (q *quotas) findFull(owner string) *fullOwner {
	if full := q.full.Load(); full != nil {
		return (*full)[owner]
	}
	return nil
}

// flagReached adds to the condition of a mailbox that its owner has reached its quota, if it has.
func (q *quotas) flagReached(c *wire.MailboxCondition, mb *storage.Mailbox) {
	if q.findFull(mb.Owner) != nil {
		c.Troubles |= wire.TroubleFull
		c.SetQuotaReached(q.server.control.Grants().Quotas().Of(mb.Owner))
	}
}

// mayAdd returns an error if the owner of a mailbox has reached its quota.
func (q *quotas) mayAdd(mb *storage.Mailbox) error {
	if q.findFull(mb.Owner) != nil {
		return errQuota
	}
	return nil
}

// countFull returns the number of owners that have reached their storage quota.
func (q *quotas) countFull() float64 {
	if full := q.full.Load(); full != nil {
		return float64(len(*full))
	}
	return 0
}

// requestRecount asks run to add up the owners' usage now. It never blocks.
func (q *quotas) requestRecount() { background.Signal(q.changed) }

// run adds up the owners' usage in all groups every quotasEvery, updates which owners are full and evicts their idle
// uploads, until ctx ends. It does so only while the cluster has quotas and this node leads a mail group.
func (q *quotas) run(ctx context.Context) {
	s := q.server
	known := make([]bytesQuestion, len(s.mail)) // A group that does not answer counts with its last answer.
	answered := make([]bool, len(s.mail))
	watching := false // The last round would have found every owner that had reached its quota.
	for {
		var next <-chan time.Time
		leads := slices.ContainsFunc(s.mail, func(g *mailGroup) bool { return g.MustLead() == nil })
		if len(s.control.Grants().Quotas()) > 0 {
			next = time.After(beat.Until(quotasEvery))
		}
		if next != nil && leads {
			question.ForEachGroup(s.mail, func(i int, g *mailGroup) error {
				if asked := new(bytesQuestion); g.AnswerOrAsk(ctx, question.Quick, asked) == nil {
					known[i], answered[i] = *asked, true
				}
				return nil
			})
			q.updateFullOwners(sumBytes(known), watching)
			q.evictUploads(ctx)
			watching = !slices.Contains(answered, false)
		} else {
			q.full.Store(nil)
			clear(known)
			clear(answered)
			watching = leads
		}
		select {
		case <-ctx.Done():
			return
		case <-q.changed:
		case <-next:
		}
	}
}

// updateFullOwners replaces the set of owners that have reached their quota, given each owner's usage. watching says
// that the previous sum would have found every such owner.
func (q *quotas) updateFullOwners(used map[string]uint64, watching bool) {
	limits, full := q.server.control.Grants().Quotas(), map[string]*fullOwner{}
	for owner, bytes := range used {
		if quota := limits.Of(owner); quota > 0 && bytes >= quota {
			full[owner] = cmp.Or(q.findFull(owner), newFullOwner(bytes, watching))
			full[owner].noteUsage(quota, bytes)
		}
	}
	if len(full) == 0 {
		q.full.Store(nil)
	} else {
		q.full.Store(&full)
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

// answer lists the bytes that owners have stored in the group: all owners with a quota of their own, and the largest
// others.
func (q *bytesQuestion) answer(_ context.Context, g *mailGroup) error {
	sizes, err := g.OwnerBytes()
	limits, others := g.server.control.Grants().Quotas(), []ownerBytes(nil)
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

// handleQuotaSet sets or removes a storage quota. It admits only operators, because a service with the admin permission
// could lift its own quota.
func handleQuotaSet(r *request, m *wire.QuotaSet) (wire.Message, error) {
	switch err := mayAdministerLeader(r, machine.LevelQuotas); {
	case err != nil:
		return nil, err
	case !r.isOperator():
		return nil, notOperator("only an operator can change storage quotas")
	case m.Owner != machine.EveryOwner && (!machine.IsService(m.Owner) || checkPrincipalName(m.Owner) != nil):
		return nil, refusal(wire.CodeBadRequest, "%q is not the name of a service, and a quota cannot have a pattern",
			m.Owner)
	case m.Bytes > machine.MaxLimit:
		return nil, refusal(wire.CodeBadRequest, "a quota can be at most %d bytes", uint64(machine.MaxLimit))
	}
	command := machine.QuotaPut{Principal: r.principal, Quota: storage.Quota{Owner: m.Owner, Bytes: m.Bytes}}
	return r.proposeControl(">", command.Append, nil, func(o *machine.Outcome) (wire.Message, error) {
		if o.Code == machine.CodeNotFound {
			return nil, refusal(wire.CodeNotFound, "there is no such quota")
		}
		propagationFor(r).wait(addWait, false)
		return &wire.Done{}, nil
	})
}

// handleQuotaList lists quotas with their usage. Every owner may see its own.
func handleQuotaList(r *request, m *wire.QuotaList) (wire.Message, error) {
	s := r.server
	if err := cmp.Or(r.mayInspectOrIsSelf(m.Only), needsLevel(s.control, machine.LevelQuotas)); err != nil {
		return nil, err
	}
	return r.runListing([]Group{s.control}, func(func() error) (wire.Message, error) {
		answers := make([]bytesQuestion, len(s.mail))
		err := question.ForEachGroup(s.mail, func(i int, g *mailGroup) error {
			answers[i].only = m.Only
			return g.AnswerOrAsk(r.ctx, question.Slow, &answers[i])
		})
		if err != nil {
			return nil, err
		}
		return listUsage(s.control.Grants().Quotas(), sumBytes(answers), m.Only), nil
	})
}

// listUsage builds the list of owners with their usage and quotas, the largest first. It includes owners with a quota
// but no messages, and at most largestByBytes owners without a quota of their own.
func listUsage(limits machine.Quotas, used map[string]uint64, only string) *wire.QuotaListReply {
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
