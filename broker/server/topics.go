package server

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Every publish lists the subscribers of its topic. A page of that listing depends only on the request, the caller, the
// grants and the mailboxes, so it is cached until one of them changes. No page is trusted for a time: each request
// first makes sure that this node has the current mailboxes.

// listSubscribers scans for the mailboxes that match a topic, and to which the caller may send. It caches the page.
func listSubscribers(c *caller, m *wire.MailboxList, part scope) (wire.Message, error) {
	topic := m.Topic()
	if wire.CheckPattern(topic) != nil {
		return nil, refusal(wire.CodeBadRequest, "the topic is not a valid pattern")
	}
	grants := c.server.control.Grants()
	indexes := encodeMailboxesIndexes(part.groups) // A change during the scan then makes the page outdated.
	found, more, err := c.listVisibleMailboxes(query{
		groups: part.groups, in: storage.AllNames(), prefix: m.Prefix, after: m.After, use: wire.ActionSend,
		limit: max(min(int(m.Limit), part.room/(450+2*wire.NameBytes)), 1), step: part.step,
		only: func(mb *storage.Mailbox) bool {
			return wire.Matches(topic, mb.Name) && c.isAllowed(grants, machine.ActionSend, mb.Name, mb.Owner)
		},
	})
	if err != nil {
		return nil, err
	}
	reply := &wire.MailboxListReply{}
	for _, mb := range found {
		reply.Items = append(reply.Items, wire.MailboxInfo{
			Name: mb.Name, ID: mb.ID, Slot: wire.SlotOf(mb.Name), Group: mb.group.ID(), Owner: mb.Owner,
			Policy: defaultPolicy, RecordVersion: mb.KeyVersion,
		})
	}
	if more {
		reply.Next = found[len(found)-1].Name
	}
	c.server.topics.putPage(grants, c.describeTopicRequest(m, part.groups, part.room), topicPage{indexes, reply})
	return reply, nil
}

// findTopicPage returns what listSubscribers would, or nil if that is not cached or m is another kind of listing. The
// page must not be changed.
func (c *caller) findTopicPage(m wire.Message, groups []*mailGroup, room int) *wire.MailboxListReply {
	list, ok := m.(*wire.MailboxList)
	if !ok || list.Topic() == "" {
		return nil
	}
	page := c.server.topics.findPage(c.server.control.Grants(), c.describeTopicRequest(list, groups, room))
	if page.indexes != encodeMailboxesIndexes(groups) || !c.server.control.Fresh() {
		return nil
	}
	return page.reply
}

// encodeMailboxesIndexes returns a value that changes whenever a mailbox of one of the groups does.
func encodeMailboxesIndexes(groups []*mailGroup) string {
	var indexes []byte
	for _, g := range groups {
		indexes = binary.AppendUvarint(indexes, g.MailboxesIndex())
	}
	return string(indexes)
}

// topicRequest identifies the requests that get the same page.
type topicRequest struct {
	caller               machine.Caller
	topic, prefix, after string
	limit                uint32
	room                 int
	groups               uint64 // has bit N for group N
}

// describeTopicRequest returns the key under which the caller's page of a topic is cached.
func (c *caller) describeTopicRequest(m *wire.MailboxList, groups []*mailGroup, room int) topicRequest {
	r := topicRequest{
		caller: c.credential(), topic: m.Topic(), prefix: m.Prefix, after: m.After, limit: m.Limit, room: room,
	}
	for _, g := range groups {
		r.groups |= 1 << g.ID()
	}
	return r
}

// topicPage is a cached page, with the result of encodeMailboxesIndexes from before its scan.
type topicPage struct {
	indexes string
	reply   *wire.MailboxListReply
}

// weigh returns about how much memory the page takes in the cache, as a number of items.
func (p topicPage) weigh() int {
	if p.reply == nil {
		return 0
	}
	return 2 + len(p.reply.Items)
}

// topicCacheItems limits the weight of all cached pages, which then take a few MiB.
const topicCacheItems = 16 << 10

// topicCacheKept is how long a page stays in memory at most, because it may have names that are erased meanwhile.
const topicCacheKept = time.Minute

// topicCache has pages that were read under the same grants. It starts empty again when it is full or old.
type topicCache struct {
	mu     sync.Mutex
	grants *machine.Grants
	pages  map[topicRequest]topicPage
	weight int
	expiry *time.Timer // nil while there are no pages
}

// findPage returns the cached page for a request under these grants, or the zero value.
func (t *topicCache) findPage(grants *machine.Grants, request topicRequest) topicPage {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.grants != grants {
		return topicPage{}
	}
	return t.pages[request]
}

// putPage caches a page. It first empties the cache if the grants have changed or the page does not fit.
func (t *topicCache) putPage(grants *machine.Grants, request topicRequest, page topicPage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.grants != grants || t.weight+page.weigh() > topicCacheItems {
		t.grants = grants
		t.pages = map[topicRequest]topicPage{}
		t.weight = 0
	}
	if t.expiry == nil {
		t.expiry = time.AfterFunc(topicCacheKept, t.dropPages)
	}
	t.weight += page.weigh() - t.pages[request].weigh()
	t.pages[request] = page
}

// dropPages empties the cache when its timer expires.
func (t *topicCache) dropPages() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grants = nil
	t.pages = nil
	t.expiry = nil
}
