package quotas

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/storage"
)

// Mailboxes enforces the cluster's limit on mailboxes, and each owner's share of it. It is safe for concurrent use.
type Mailboxes struct {
	groups []MailboxGroup // groups 1 to N
	limit  int
	share  share.Percent

	// These fields count the mailboxes that are proposed but not yet applied.
	mu       sync.Mutex
	proposed map[[16]byte]int // by the hash of their owner
	total    int
}

// NewMailboxes returns the mailbox quotas of a node, given all mail groups in order.
func NewMailboxes(groups []MailboxGroup, limit int, ownerShare share.Percent) *Mailboxes {
	return &Mailboxes{groups: groups, limit: limit, share: ownerShare, proposed: map[[16]byte]int{}}
}

// Questions returns the rows for the questions that mailbox quotas ask.
func (m *Mailboxes) Questions() []question.Row { return []question.Row{question.Handle(m.answerUsage)} }

// addProposed adds n, which may be negative, to the proposed mailboxes of an owner. The caller holds the lock.
func (m *Mailboxes) addProposed(owner [16]byte, n int) {
	m.total += n
	m.proposed[owner] += n
	if m.proposed[owner] == 0 {
		delete(m.proposed, owner)
	}
}

// Reserve returns how many of n new mailboxes fit into a principal's quota. They count until release is
// called. The limit and the quota apply to the whole cluster. Other nodes see new mailboxes only when they are applied,
// so the leaders of several groups together can exceed a limit by the mailboxes in flight.
func (m *Mailboxes) Reserve(ctx context.Context, principal string, n int) (room int, release func(), err error) {
	owner := storage.Hash16(principal)
	local, remote := question.SplitByLocality(m.groups)
	elsewhere, err := m.fetchRemoteUsage(ctx, local, remote, owner, n)
	if err != nil {
		return 0, nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	total, own := m.total, m.proposed[owner]
	for _, g := range local {
		total += g.Mailboxes()
		own += g.Owned(owner)
	}
	for _, u := range elsewhere {
		total += int(u.mailboxes)
		own += int(u.owned)
	}
	tally := share.NewTally[[16]byte](m.limit, m.share)
	tally.Add(owner, own)
	if total+n > m.limit { // Otherwise it does not matter what the others have.
		others := maps.Clone(m.proposed)
		for _, g := range local {
			for who, has := range g.Owners() {
				others[who] += has
			}
		}
		for _, u := range elsewhere {
			for _, o := range u.largest {
				others[o.hash] += int(o.mailboxes)
			}
		}
		delete(others, owner)
		rest := total - own
		for who, has := range others {
			tally.Add(who, has)
			rest -= has
		}
		// The remaining mailboxes belong to small owners, which have borrowed nothing.
		rest = min(rest, m.limit)
		for i, quota := 0, max(m.share.Of(m.limit), 1); rest > 0; i, rest = i+1, rest-quota {
			tally.Add([16]byte{byte(i), byte(i >> 8)}, min(rest, quota))
		}
	}
	n = min(n, tally.Room(owner))
	m.addProposed(owner, n)
	return n, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.addProposed(owner, -n)
	}, nil
}

// reportMargin exceeds the number of mailboxes that a cluster can create between two reports of its nodes.
const reportMargin = 250_000

// fetchRemoteUsage counts the mailboxes of the remote groups before an owner creates n more. It returns nothing while
// the nodes' reports show that neither the limit nor the owner's quota is near, even if the owner had all those
// mailboxes.
func (m *Mailboxes) fetchRemoteUsage(ctx context.Context, local, remote []MailboxGroup, owner [16]byte, n int,
) ([]usageQuestion, error) {
	if len(remote) == 0 || n == 0 {
		return nil, nil
	}
	total, own, most := n+reportMargin, n+reportMargin, m.limit
	for _, g := range local {
		total += g.Mailboxes()
		own += g.Owned(owner)
	}
	for _, g := range remote {
		total += g.Mailboxes()
		own += g.Mailboxes()
	}
	if total <= most && (m.share == share.Auto || own <= m.share.Of(most)) {
		return nil, nil
	}
	all := make([]usageQuestion, len(remote))
	return all, question.ForEachGroup(remote, func(i int, g MailboxGroup) error {
		all[i] = usageQuestion{owner: owner, others: total > most}
		return g.AskPeer(ctx, question.Quick, &all[i])
	})
}

// largestOwners is how many owners an answer about usage lists. Only a few can have more than their quota.
const largestOwners = 64

// usageQuestion counts the mailboxes of a group.
type usageQuestion struct {
	owner  [16]byte
	others bool // list the largest owners

	mailboxes, owned uint32
	largest          []ownerUsage
}

type ownerUsage struct {
	hash      [16]byte
	mailboxes uint32
}

func (*usageQuestion) Op() peerrpc.Op { return 3 }

func (q *usageQuestion) RequestFields(f *peerrpc.Fields) {
	f.ID(&q.owner)
	f.Bool(&q.others)
}

func (q *usageQuestion) ReplyFields(f *peerrpc.Fields) {
	peerrpc.Uvarint(f, &q.mailboxes)
	peerrpc.Uvarint(f, &q.owned)
	peerrpc.List(f, &q.largest, largestOwners, func(o *ownerUsage) {
		f.ID(&o.hash)
		peerrpc.Uvarint(f, &o.mailboxes)
	})
}

// answerUsage counts the mailboxes of the group and of the owner, and lists the largest owners if they were asked for.
func (m *Mailboxes) answerUsage(_ context.Context, group uint16, q *usageQuestion) error {
	g := m.groups[group-1]
	q.mailboxes, q.owned = uint32(g.Mailboxes()), uint32(g.Owned(q.owner))
	if !q.others {
		return nil
	}
	for hash, n := range g.Owners() {
		q.largest = append(q.largest, ownerUsage{hash, uint32(n)})
	}
	slices.SortFunc(q.largest, func(a, b ownerUsage) int { return cmp.Compare(b.mailboxes, a.mailboxes) })
	q.largest = q.largest[:min(len(q.largest), largestOwners)]
	return nil
}
