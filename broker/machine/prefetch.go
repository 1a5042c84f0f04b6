package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/prefetch"
	"github.com/sealmq/sealmq/storage"
)

// With many busy mailboxes, what a command reads of its mailbox is in none of the processor's caches, and each read
// says where the next must go. So before a number of commands are applied, their reads are made side by side, step by
// step: the processor then waits for many of them at once ("group prefetching", Chen, Ailamaki, Gibbons and Mowry, ICDE
// 2004). This changes nothing but how long the commands take.

// prefetchCommands is how many commands are prefetched together. What they read must fit into the nearer caches.
const prefetchCommands = 32

// prefetching is memory that prefetch uses again and again.
type prefetching struct {
	mailboxes []mailboxAhead
	keyed     []keyedAhead
	seen      uint64 // the sum of all results, so that the compiler keeps the reads
}

// mailboxAhead is a mailbox that a command will use.
type mailboxAhead struct {
	*mailbox // nil if it is not in the cache
	id       [16]byte
	kind     Kind
	sender   []byte
	rest     codec.Reader // of the command
}

// keyedAhead is a keyed id that will be looked up.
type keyedAhead struct {
	mailbox    uint64
	sender, id [16]byte
}

// prefetch reads the memory that the next commands of an entry will need of their mailboxes and of the keyed ids.
// commands is a copy of the caller's reader.
func (m *Mail) prefetch(commands codec.Reader, count int) {
	if count < 2 || len(m.cache.byID) < 2*prefetchCommands {
		return
	}
	ahead := &m.prefetching
	ahead.mailboxes, ahead.keyed = ahead.mailboxes[:0], ahead.keyed[:0]
	for range min(count, prefetchCommands) {
		r := codec.NewReader(commands.Bytes(commands.Len()))
		kind, _ := readHead(&r)
		sender, id := r.Bytes8(), r.Array16()
		prefetch.Value(m.cache.slot(id))
		ahead.mailboxes = append(ahead.mailboxes, mailboxAhead{nil, id, kind, sender, r})
	}
	for i := range ahead.mailboxes {
		prefetch.Value(*m.cache.slot(ahead.mailboxes[i].id))
	}
	for i := range ahead.mailboxes {
		a := &ahead.mailboxes[i]
		if a.mailbox = m.cache.find(a.id); a.mailbox == nil {
			continue
		}
		a.prefetchParts()
		if id, keyed := firstKeyedID(a.kind, &a.rest); keyed {
			ahead.keyed = append(ahead.keyed, keyedAhead{a.number, m.hashes[string(a.sender)], id})
		}
	}
	ahead.seen += m.ids.readAhead(ahead.keyed)
	for i := range ahead.mailboxes {
		if a := &ahead.mailboxes[i]; a.mailbox != nil && len(a.line.pages) > 0 {
			a.prefetchPage(a.line.pages[len(a.line.pages)-1])
		}
	}
	clear(ahead.mailboxes) // or they would keep the entry in memory
}

// prefetchParts asks for what the mailbox points to.
func (a *mailboxAhead) prefetchParts() {
	prefetch.Value(a.settings)
	if n := len(a.line.pages); n > 0 {
		prefetch.Value(a.line.pages[n-1])
	}
	if a.kind != KindSend {
		prefetch.End(a.leases.all, 2)
		return
	}
	for i := range a.producers.inline {
		prefetch.End(a.producers.inline[i].Runs, 1)
	}
}

// prefetchPage asks for what a page has of its newest messages.
func (a *mailboxAhead) prefetchPage(p *page) {
	if a.kind == KindSend {
		prefetch.End(p.addresses, 0)
		return
	}
	prefetch.End(p.addresses, 2)
	prefetch.End(p.Spans, 3)
	prefetch.End(p.Leases, 2)
	if a.kind == KindAck {
		prefetch.End(p.Acked, maxAcked)
	}
}

// readAhead reads the memory that looking up ids and adding them will need.
func (k *keyedIDs) readAhead(ids []keyedAhead) (seen uint64) {
	for i := range ids {
		id := &ids[i]
		h := hashKeyed(&storage.KeyedID{Mailbox: id.mailbox, Sender: id.sender, ID: id.id})
		seen += uint64(k.filters[0].read(h) + k.filters[1].read(h))
	}
	if rows := k.recent.rows; len(rows)+len(ids) <= cap(rows) { // where the next ids will go
		for i := range ids {
			seen += rows[:cap(rows)][len(rows)+i].Seq
		}
	}
	return seen
}

// firstKeyedID returns the id of a send's first message if that is a keyed one. r must be right after the mailbox of
// the command. Sends with new sessions are rare, so firstKeyedID ignores them.
func firstKeyedID(kind Kind, r *codec.Reader) (id [16]byte, ok bool) {
	if kind != KindSend {
		return id, false
	}
	r.Take(8)   // producer
	r.Uvarint() // lowest
	if r.Uvarint() > 0 {
		return id, false
	}
	r.Take(16 * int(r.U8())) // sessions
	r.Uvarint()              // items
	flags := r.U8()
	r.U8() // session
	id = r.Array16()
	return id, flags&itemKeyed != 0 && r.Err() == nil
}
