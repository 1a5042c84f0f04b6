package machine

import (
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/storage"
)

// With many busy mailboxes, each pointer that a command follows is a CPU cache miss. While one command is applied, the
// machine therefore prefetches for the next ones, and follows one more pointer as each gets closer ("software-pipelined
// prefetching", Chen, Ailamaki, Gibbons and Mowry, ICDE 2004). This changes nothing but how long the commands take.

const (
	// prefetchFrom is how many mailboxes must be in use for prefetching to pay.
	prefetchFrom = 64
	// linkAhead is how many commands are applied while one link is fetched.
	linkAhead = 2
	// commandHead covers the fields of most commands, up to the first body.
	commandHead = 128
)

// prefetching is a ring of the upcoming commands whose memory is being prefetched.
type prefetching struct {
	next     int // where the command behind them begins
	commands [4 * linkAhead]mailboxAhead
}

// mailboxAhead is a mailbox that a command will use.
type mailboxAhead struct {
	*mailbox      // nil if it is not in the cache
	kind     Kind // 0 if there is no command, or it is too short to name a mailbox
	sender   int  // where the command has its principal
	id, end  int  // where it has the mailbox's id, and where it ends
}

// prefetchCommands asks the CPU to load what the commands after command i of an entry will need, if many mailboxes are
// cached. The entry has count commands, whose framing has been checked.
func (m *Mail) prefetchCommands(commands []byte, i, count int) {
	p := &m.prefetching
	if i == 0 {
		*p = prefetching{}
	}
	if count == 1 || len(m.cache.byID) < prefetchFrom {
		return
	}
	if i == 0 {
		for before := range 4 * linkAhead {
			m.prefetchStep(commands, uint(before))
		}
	}
	m.prefetchStep(commands, uint(i))
}

// prefetchStep adds one command to the ring, and follows one more pointer for each of three earlier commands.
func (m *Mail) prefetchStep(commands []byte, step uint) {
	p := &m.prefetching
	const ring = uint(len(p.commands))
	if a := &p.commands[(step-3*linkAhead)%ring]; a.mailbox != nil && len(a.queue.pages) > 0 {
		a.prefetchPage(a.queue.pages[len(a.queue.pages)-1])
	}
	if a := &p.commands[(step-2*linkAhead)%ring]; a.mailbox != nil {
		rest := commands[a.id+16 : a.end]
		a.prefetchParts(rest)
		if a.kind == KindSend && m.ids.len() > 0 {
			if id, keyed := firstKeyedID(rest); keyed {
				sender := m.names.known[string(commands[a.sender+1:a.id])].hash
				m.ids.prefetch(&storage.KeyedID{Mailbox: a.number, Sender: sender, ID: id})
			}
		}
	}
	if a := &p.commands[(step-linkAhead)%ring]; a.kind != 0 {
		a.mailbox = m.cache.byID[[16]byte(commands[a.id:])]
		switch {
		case a.mailbox == nil:
		case a.kind == KindSend:
			prefetch.Between(a.mailbox, &a.leased)
		default:
			prefetch.Between(a.mailbox, &a.room.sessions)
			prefetch.Between(&a.leased, &a.row)
		}
	}
	a := &p.commands[step%ring]
	a.mailbox = nil
	a.kind = 0
	length, n := binary.Uvarint(commands[p.next:])
	start := p.next + n
	p.next = start + int(length)
	if length <= headBytes {
		return
	}
	a.sender = start + headBytes
	a.end = p.next
	a.id = a.sender + 1 + int(commands[a.sender])
	if a.id+16 <= a.end {
		a.kind = Kind(commands[start])
	}
	if length > commandHead { // shorter ones follow each other so closely that the processor notices by itself
		prefetch.Slice(commands[a.end:min(a.end+commandHead, len(commands))])
	}
}

// prefetchParts asks the CPU to load a mailbox's settings, its last page in memory and, for a send, the producer's
// runs. rest is the command behind the mailbox's id.
func (a *mailboxAhead) prefetchParts(rest []byte) {
	if a.settings != defaultSettings {
		prefetch.Value(a.settings)
	}
	if n := len(a.queue.pages); n > 0 {
		prefetch.Value(a.queue.pages[n-1])
	}
	if a.kind != KindSend || len(rest) < 8 {
		return
	}
	for i := range a.producers.inline {
		if p := &a.producers.inline[i]; p.id.producer == [8]byte(rest) {
			prefetch.End(p.Runs, 1)
		}
	}
}

// prefetchPage asks the CPU to load the parts of a page that describe its newest messages.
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

// firstKeyedID returns the id of a send's first message if that is a keyed one. rest is the command behind the
// mailbox's id. Sends with new sessions are rare, so firstKeyedID ignores them.
func firstKeyedID(rest []byte) (id [16]byte, ok bool) {
	r := codec.NewReader(rest)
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
func prefetchLater(r *codec.Reader, length int) {
	if at := 4 * length; length > commandHead && at+commandHead < r.Len() {
		ahead := *r
		prefetch.Slice(ahead.Rest()[at : at+commandHead])
	}
}
