package machine

import (
	"slices"
	"sort"

	"github.com/sealmq/sealmq/storage"
)

const (
	// maxInlineProducers is how many producers the state row of a mailbox can have, each with at most maxInlineRuns
	// runs of counters.
	maxInlineProducers = 4
	maxInlineRuns      = 8
)

// producers are the producers that send counted ids to a mailbox, with the counters that the mailbox has stored.
type producers struct {
	inline    []producer               // in the state row
	own       map[producerID]*producer // with rows of their own
	unwritten []*producer              // those of own whose rows are out of date
}

type producerID struct {
	sender   [16]byte
	producer [8]byte
}

// producer is a producer in memory. window is the deduplication window in which it last sent.
type producer struct {
	id     producerID
	window uint32
	own    bool // has a row of its own, until it was silent for too long
	dirty  bool // is in producers.unwritten
	storage.Producer
}

// isSilent reports whether a producer has sent nothing for so long that its counters are forgotten.
func (p *producer) isSilent(window uint32) bool { return p.window+1 < window }

// get returns what is remembered of a producer: no counters if it was silent for too long.
func (ps *producers) get(rows mailboxRows, id producerID) *producer {
	window := rows.currentWindow()
	var p *producer
	if i := ps.index(id); i >= 0 {
		p = &ps.inline[i]
	} else {
		p = ps.own[id]
	}
	if p != nil {
		if p.isSilent(window) {
			p.Floor = 0
			p.Runs = p.Runs[:0]
			p.own = false
		}
		return p
	}
	p = &producer{id: id, window: window}
	p.own = rows.readProducer(window, id, &p.Producer)
	if !p.own && window > 0 {
		p.own = rows.readProducer(window-1, id, &p.Producer)
		if p.own {
			p.window = window - 1
		}
	}
	return p
}

// index returns the index of a producer in ps.inline, -1 if it is not there.
func (ps *producers) index(id producerID) int {
	for i := range ps.inline {
		if ps.inline[i].id == id {
			return i
		}
	}
	return -1
}

// recordSend records that a producer has sent in the current window, and reports whether the state row changes. The
// producer is stored in that row if it fits and has no row of its own. The caller must not use p afterwards.
func (ps *producers) recordSend(rows mailboxRows, p *producer) (inline bool) {
	window := rows.currentWindow()
	p.window = window
	at := ps.index(p.id)
	if ps.anySilent(window) {
		if at >= 0 {
			p = p.clone()
		}
		ps.inline = slices.DeleteFunc(ps.inline, func(q producer) bool { return q.isSilent(window) })
		inline = true
		at = ps.index(p.id)
	}
	if !p.own && len(p.Runs) <= maxInlineRuns && (at >= 0 || len(ps.inline) < maxInlineProducers) {
		if at < 0 {
			ps.inline = append(ps.inline, *p)
			delete(ps.own, p.id)
		}
		return true
	}
	if at >= 0 {
		p = p.clone()
		ps.inline = slices.Delete(ps.inline, at, at+1)
		inline = true
	}
	if ps.own == nil {
		ps.own = map[producerID]*producer{}
	}
	ps.own[p.id] = p
	p.own = true
	if !p.dirty {
		p.dirty = true
		ps.unwritten = append(ps.unwritten, p)
	}
	return inline
}

// anySilent reports whether a producer in the state row has been idle for so long that its counters are forgotten.
func (ps *producers) anySilent(window uint32) bool {
	for i := range ps.inline {
		if ps.inline[i].isSilent(window) {
			return true
		}
	}
	return false
}

func (p *producer) clone() *producer { return new(*p) }

// writeRows writes the rows in ps.unwritten.
func (ps *producers) writeRows(rows mailboxRows) {
	for i, p := range ps.unwritten {
		rows.putProducer(p)
		p.dirty = false
		ps.unwritten[i] = nil
	}
	ps.unwritten = ps.unwritten[:0]
}

// raiseFloor moves the floor up to the lowest counter that the producer still waits for, and forgets those below. The
// floor never goes back.
func (p *producer) raiseFloor(lowest uint64) {
	if lowest <= p.Floor {
		return
	}
	p.Floor = lowest
	n := 0
	for n < len(p.Runs) && p.Runs[n].Counter+p.Runs[n].Count <= lowest {
		n++
	}
	p.Runs = slices.Delete(p.Runs, 0, n)
	if len(p.Runs) > 0 && p.Runs[0].Counter < lowest {
		cut := lowest - p.Runs[0].Counter
		p.Runs[0] = storage.ProducerRun{
			Counter: lowest, Count: p.Runs[0].Count - cut, Seq: p.Runs[0].Seq + cut,
		}
	}
}

// find returns the sequence number of the message that was stored with a counter.
func (p *producer) find(counter uint64) (seq uint64, ok bool) {
	n := len(p.Runs)
	if n == 0 || p.Runs[n-1].Counter+p.Runs[n-1].Count <= counter {
		return 0, false
	}
	i := sort.Search(n, func(i int) bool { return p.Runs[i].Counter > counter }) - 1
	if i < 0 || counter-p.Runs[i].Counter >= p.Runs[i].Count {
		return 0, false
	}
	return p.Runs[i].Seq + (counter - p.Runs[i].Counter), true
}

// add remembers that a counter, which find does not find, was stored.
func (p *producer) add(counter, seq uint64) {
	i := len(p.Runs)
	if i > 0 && p.Runs[i-1].Counter > counter {
		i = sort.Search(i, func(i int) bool { return p.Runs[i].Counter > counter })
	}
	left := i > 0 && continuesRun(p.Runs[i-1], counter, seq)
	right := i < len(p.Runs) && continuesRun(storage.ProducerRun{Counter: counter, Count: 1, Seq: seq},
		p.Runs[i].Counter, p.Runs[i].Seq)
	switch {
	case left && right:
		p.Runs[i-1].Count += 1 + p.Runs[i].Count
		p.Runs = slices.Delete(p.Runs, i, i+1)
	case left:
		p.Runs[i-1].Count++
	case right:
		p.Runs[i] = storage.ProducerRun{Counter: counter, Count: p.Runs[i].Count + 1, Seq: seq}
	case i == len(p.Runs):
		p.Runs = append(p.Runs, storage.ProducerRun{Counter: counter, Count: 1, Seq: seq})
	default:
		p.Runs = slices.Insert(p.Runs, i, storage.ProducerRun{Counter: counter, Count: 1, Seq: seq})
	}
}

// isFull reports whether the producer has as many runs as it may have.
func (p *producer) isFull() bool { return len(p.Runs) >= MaxProducerRuns }

// continuesRun reports whether both a counter and its sequence number directly follow the last ones of a run.
func continuesRun(r storage.ProducerRun, counter, seq uint64) bool {
	return r.Counter+r.Count == counter && r.Seq+r.Count == seq
}
