package machine

// packed holds mailboxes that have left the cache, in the encoding of their rows, which takes a sixth of the memory.
// Without it, if many mailboxes are each used now and then, reading the four rows of one from the store would cost ten
// times as much as its message.
type packed struct {
	rows  map[[16]byte][]byte
	bytes int
	limit int
}

// packedCost is about how much memory a packed mailbox takes in addition to its rows.
const packedCost = 64

func newPacked(limit int) packed { return packed{rows: map[[16]byte][]byte{}, limit: limit} }

// put adds a mailbox. If there are then too many, it removes others. It may remove any of them, because mailboxes that
// are used often are in the cache.
func (p *packed) put(id [16]byte, rows []byte) {
	p.rows[id] = rows
	p.bytes += packedCost + cap(rows)
	for other := range p.rows {
		if p.bytes <= p.limit {
			return
		}
		p.take(other)
	}
}

// take removes a mailbox and returns its rows, or nil if it is absent. The packed copy would become stale once the
// mailbox is back in the cache.
func (p *packed) take(id [16]byte) []byte {
	rows := p.rows[id]
	if rows != nil {
		delete(p.rows, id)
		p.bytes -= packedCost + cap(rows)
	}
	return rows
}
