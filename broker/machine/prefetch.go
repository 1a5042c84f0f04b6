package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/prefetch"
	"github.com/sealmq/sealmq/storage"
)

// With many busy mailboxes, what a command reads of its mailbox is in none of the processor's caches, and each read
// says where the next must go. So while one command is applied, the memory of the next ones is on its way, one link of
// the chain further for those that come sooner ("software-pipelined prefetching", Chen, Ailamaki, Gibbons and Mowry,
// ICDE 2004). This changes nothing but how long the commands take.

const (
	// prefetchFrom is how many mailboxes must be in use for prefetching to pay.
	prefetchFrom = 64
	// linkAhead is how many commands are applied while one link is fetched.
	linkAhead = 2
	// commandHead covers the fields of most commands, up to the first body.
	commandHead = 128
)

// prefetching is the commands of an entry whose memory is on its way.
type prefetching struct {
	rest     codec.Reader // the commands behind them
	commands [4 * linkAhead]mailboxAhead
}

// mailboxAhead is a mailbox that a command will use.
type mailboxAhead struct {
	*mailbox // nil if it is not in the cache
	id       [16]byte
	kind     Kind
	sender   []byte
	rest     codec.Reader // of the command
}

// prefetch is called before command i of an entry that has count of them. commands begins with that one.
func (m *Mail) prefetch(commands codec.Reader, i, count int) {
	p := &m.prefetching
	if i == 0 {
		p.rest = commands
	}
	if i == count-1 {
		*p = prefetching{} // or it would keep the entry in memory
		return
	}
	if len(m.cache.byID) < prefetchFrom {
		return
	}
	if i == 0 {
		for before := range 4 * linkAhead {
			m.prefetchStep(uint(before))
		}
	}
	m.prefetchStep(uint(i))
}

// prefetchStep takes in one more command, and follows a link for three earlier ones.
func (m *Mail) prefetchStep(step uint) {
	p := &m.prefetching
	at := func(links uint) *mailboxAhead { return &p.commands[(step-links*linkAhead)%uint(len(p.commands))] }
	if a := at(3); a.mailbox != nil && len(a.line.pages) > 0 {
		a.prefetchPage(a.line.pages[len(a.line.pages)-1])
	}
	if a := at(2); a.mailbox != nil {
		a.prefetchParts()
		if id, keyed := firstKeyedID(a.kind, &a.rest); keyed {
			m.ids.prefetch(&storage.KeyedID{Mailbox: a.number, Sender: m.hashes[string(a.sender)], ID: id})
		}
	}
	if a := at(1); a.kind != 0 {
		if a.mailbox = m.cache.find(a.id); a.kind == KindSend {
			prefetch.Value(a.mailbox)
		} else if a.mailbox != nil {
			prefetch.Before(a.mailbox, &a.room.sessions)
		}
	}
	a := at(0)
	if a.mailbox, a.kind = nil, 0; p.rest.Len() > 0 {
		command := p.rest.Bytes(p.rest.Len())
		prefetch.Slice(command[:min(len(command), commandHead)])
		a.rest = codec.NewReader(command)
		a.kind, _ = readHead(&a.rest)
		a.sender, a.id = a.rest.Bytes8(), a.rest.Array16()
		prefetch.Value(m.cache.slot(a.id))
	}
}

// prefetchParts asks for what the mailbox points to.
func (a *mailboxAhead) prefetchParts() {
	if a.settings != defaultSettings {
		prefetch.Value(a.settings)
	}
	if n := len(a.line.pages); n > 0 {
		prefetch.Value(a.line.pages[n-1])
	}
	if a.kind != KindSend {
		return
	}
	rest := a.rest
	id := rest.Array8()
	for i := range a.producers.inline {
		if p := &a.producers.inline[i]; p.id.producer == id {
			prefetch.End(p.Runs, 1)
		}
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

// prefetch asks for the memory that looking up an id will need.
func (k *keyedIDs) prefetch(id *storage.KeyedID) {
	h := hashKeyed(id)
	k.filters[0].prefetch(h)
	k.filters[1].prefetch(h)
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

// prefetchLater asks for the head of a later command or item in r. Most have the length of the one before.
func prefetchLater(r codec.Reader, length int) {
	if rest, at := r.Rest(), 4*length; at+commandHead < len(rest) {
		prefetch.Slice(rest[at : at+commandHead])
	}
}
