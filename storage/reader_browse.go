package storage

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sort"
)

// These states are never stored in a span. Only [Reader.Browse] and [Reader.Find] report them.
const (
	SpanFresh    SpanState = 0 // ready, and never leased
	SpanRetained SpanState = 8 // acknowledged, and retained
)

// States is a set of message states.
type States uint16

// AllMessages contains the states of all messages that a mailbox has. Pieces are not messages.
const AllMessages = ^States(1<<SpanDone | 1<<SpanPiece)

// StatesOf returns the set of the given states.
func StatesOf(states ...SpanState) (set States) {
	for _, s := range states {
		set |= 1 << s
	}
	return set
}

// Has reports whether the set contains a state.
func (set States) Has(s SpanState) bool { return set&(1<<s) != 0 }

// Peeked is a message or a piece in any state.
type Peeked struct {
	Message
	DueMillis int64      // 0 unless it is delayed
	Dead      DeadReason // 0 unless it is a dead letter
	State     SpanState

	FirstFailed, LastFailed    uint32  // as in [Span]
	DeadlineMillis             int64   // 0 unless it is leased
	AckedMinutes, UntilMinutes uint32  // when its retention began and when it ends; 0 unless it is retained
	Link                       Link    // zero except for pieces and large messages
	Parked                     *Parked // nil unless it is parked
}

// newPeeked describes a message with the delivery state of its span in page p.
func newPeeked(m Message, p *Page, s *Span) Peeked {
	out := Peeked{
		Message: m, DueMillis: s.Due, Dead: s.Reason, State: s.State,
		FirstFailed: s.FirstFailed, LastFailed: s.LastFailed,
	}
	if s.State == SpanLeased {
		out.DeadlineMillis = p.Leases[s.Ref].DeadlineMillis
	}
	return out
}

func (a *Parked) toPeeked() Peeked {
	out := newPeeked(a.toMessage(), &a.Page, &a.Page.Spans[0])
	out.Link = a.Link
	out.Parked = a
	return out
}

// toPeeked describes a retained message, with the end of its retention under t.
func (m *Retained) toPeeked(t Retention) Peeked {
	out := Peeked{
		Message: Message{Seq: m.Seq, Address: m.Address}, State: SpanRetained,
		AckedMinutes: m.AckedMinutes, UntilMinutes: t.Until(m),
	}
	if m.Link != nil {
		out.Link = *m.Link
	}
	return out
}

// Query selects messages for [Reader.Browse].
type Query struct {
	From      uint64 // the lowest sequence number
	Limit     int    // the maximum number of results; at least 1
	States    States
	Retention Retention // hides the retained messages that have ended
}

// browseSkips is how many unwanted messages of each kind (retained, parked, queued) one call of Browse passes over.
const browseSkips = 8 << 10

// Browse returns messages of a mailbox in the order of their sequence numbers, and the number at which to continue. It
// has reached the end if that is [MailboxState.Next]. Its work is bounded, so it can return fewer messages than the
// limit, or none, before the end. Use it on a snapshot.
func (r Reader) Browse(number uint64, q Query) (out []Peeked, next uint64, err error) {
	s, err := r.MailboxState(number)
	if err != nil {
		return nil, 0, err
	}
	b := browseState{Query: q, reader: r, number: number, state: &s, end: s.Next}
	for _, search := range [...]func() error{b.searchRetained, b.searchParked, b.searchQueue} {
		b.found = 0
		b.skipped = 0
		if b.From < b.end {
			if err := search(); err != nil {
				return nil, 0, err
			}
		}
	}
	bySeq := func(a, b Peeked) int { return cmp.Compare(a.Seq, b.Seq) }
	if !slices.IsSortedFunc(b.out, bySeq) {
		slices.SortFunc(b.out, bySeq)
	}
	n := sort.Search(len(b.out), func(i int) bool { return b.out[i].Seq >= b.end })
	if n > q.Limit {
		n = q.Limit
		b.end = b.out[q.Limit].Seq
	}
	return b.out[:n], b.end, nil
}

// browseState is the state of a call of Browse. It searches the retained, parked and queued messages one after the
// other. A search that stops early lowers end, so that the result has no gap.
type browseState struct {
	Query
	reader Reader
	number uint64
	state  *MailboxState

	out            []Peeked
	end            uint64
	found, skipped int // by the current search
}

// reachesSeq reports whether the current search should go on to a sequence number. If the search has found or skipped
// enough messages, it lowers the end of the results to that number.
func (b *browseState) reachesSeq(seq uint64) bool {
	if b.found >= b.Limit || b.skipped >= browseSkips {
		b.end = min(b.end, seq)
	}
	return seq < b.end
}

func (b *browseState) addResult(m Peeked) {
	b.out = append(b.out, m)
	b.found++
}

// searchRetained adds the matching retained messages to the results, except those whose retention has ended.
func (b *browseState) searchRetained() error {
	c := &b.state.Features.Retained
	if c.Messages == 0 || !b.States.Has(SpanRetained) || b.Retention.KeepMinutes == 0 {
		return nil
	}
	b.out = make([]Peeked, 0, min(uint64(b.Limit), c.Messages, b.end-b.From))
	return b.reader.RetainedFrom(b.number, max(b.From, c.First)/BlockSeqs, func(block RetainedBlock) error {
		for i := range block.Messages {
			switch m := &block.Messages[i]; {
			case m.Seq < b.From:
			case !b.reachesSeq(m.Seq):
				return ErrStop
			case b.Retention.Ended(m):
				b.skipped++
			default:
				b.addResult(m.toPeeked(b.Retention))
			}
		}
		return nil
	})
}

// searchParked adds the parked messages in the wanted states to the results.
func (b *browseState) searchParked() error {
	each := func(a *Parked) error {
		switch {
		case !b.reachesSeq(a.Seq):
			return ErrStop
		case b.States.Has(a.Page.Spans[0].State):
			b.addResult(a.toPeeked())
		default:
			b.skipped++
		}
		return nil
	}
	switch {
	case !b.state.Parked.Any() || b.States == StatesOf(SpanRetained):
		return nil
	case b.States == StatesOf(SpanDead):
		return b.reader.ParkedIn(b.number, ParkedKey{ParkedDead, 0, max(b.From, 1) - 1}, each)
	}
	return b.reader.ParkedFrom(b.number, b.From, b.end-1, each)
}

// searchQueue adds the queued messages in the wanted states to the results, page by page.
func (b *browseState) searchQueue() error {
	s, set := b.state, b.States
	if !(set&StatesOf(SpanFresh, SpanReturned) != 0 && s.Ready() > s.Parked.Ready ||
		set.Has(SpanLeased) && s.Leased > s.Parked.Leased || set.Has(SpanDelayed) && s.Delayed > s.Parked.Delayed ||
		set.Has(SpanDead) && s.Dead > s.Parked.Dead) {
		return nil
	}
	for seq := max(b.From, s.Head); b.reachesSeq(seq); seq = (seq/PageSeqs + 1) * PageSeqs {
		if err := b.searchPage(seq, min((seq/PageSeqs+1)*PageSeqs, b.end)); err != nil {
			return err
		}
	}
	return nil
}

// searchPage searches the queued messages in [seq, end), which are all in one page.
func (b *browseState) searchPage(seq, end uint64) error {
	page, states := seq/PageSeqs, &b.state.Page
	if page != b.state.Head/PageSeqs {
		states = new(Page)
		if err := b.reader.Page(b.number, page, states); err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
	}
	for seq < end {
		at, last := uint8(seq%PageSeqs), uint8((end-1)%PageSeqs)
		span := Span{State: SpanFresh, Last: last}
		switch i := slices.IndexFunc(states.Spans, func(s Span) bool { return s.Last >= at }); {
		case i < 0:
		case states.Spans[i].First <= at:
			span = states.Spans[i]
		default:
			span.Last = states.Spans[i].First - 1
		}
		span.First = at
		span.Last = min(span.Last, last)
		seq = page*PageSeqs + uint64(span.Last) + 1
		if span.State == SpanDone || !b.States.Has(span.State) {
			b.skipped += int(span.Last-span.First) + 1
			continue
		}
		messages, err := b.reader.readMessages(b.number, b.state, page, span)
		if err != nil {
			return err
		}
		for _, m := range messages {
			b.addResult(newPeeked(m, states, &span))
		}
	}
	return nil
}

// Peek returns, in order, up to limit messages and pieces of a mailbox with sequence numbers above after. It returns
// none only if there are none. It leaves out retained messages if t is zero. Use it on a snapshot.
func (r Reader) Peek(number, after uint64, limit int, t Retention) ([]Peeked, error) {
	q := Query{From: min(after, math.MaxUint64-1) + 1, Limit: limit, States: AllMessages | 1<<SpanPiece, Retention: t}
	for {
		out, next, err := r.Browse(number, q)
		if err != nil || len(out) > 0 || next <= q.From {
			return out, err
		}
		q.From = next
	}
}

// Find returns one message or piece in any state, or [ErrNotFound].
func (r Reader) Find(number, seq uint64, t Retention) (Peeked, error) {
	if a, err := r.Parked(number, seq); err == nil {
		return a.toPeeked(), nil
	} else if !errors.Is(err, ErrNotFound) {
		return Peeked{}, err
	}
	if m, err := r.Retained(number, seq); err == nil && !t.Ended(m) {
		return m.toPeeked(t), nil
	} else if err != nil && !errors.Is(err, ErrNotFound) {
		return Peeked{}, err
	}
	s, err := r.MailboxState(number)
	b := browseState{Query: Query{States: AllMessages}, reader: r, number: number, state: &s}
	if err == nil && s.Head <= seq && seq < s.Next {
		err = b.searchPage(seq, seq+1)
	}
	if err != nil || len(b.out) == 0 {
		return Peeked{}, cmp.Or(err, ErrNotFound)
	}
	return b.out[0], nil
}

// retainAll hides no retained message that is still stored.
var retainAll = Retention{KeepMinutes: 1}

// SeqAt returns the sequence number of the first message that was stored at or after a time, or [MailboxState.Next] if
// there is none. Use it on a snapshot.
func (r Reader) SeqAt(number uint64, millis int64) (uint64, error) {
	s, err := r.MailboxState(number)
	found := s.Next
	for low, high := uint64(1), s.Next; err == nil && low < high; {
		middle := low + (high-low)/2
		var first []Peeked
		first, err = r.Peek(number, middle-1, 1, retainAll)
		switch {
		case len(first) == 0:
			high = middle
		case first[0].StoredMillis >= millis:
			high = middle
			found = first[0].Seq
		default:
			low = first[0].Seq + 1
		}
	}
	return found, err
}

// Oldest returns the lowest position from which a replay misses nothing that the retention settings have removed. In a
// mailbox that retains nothing, that is the position of its first message. Use it on a snapshot.
func (r Reader) Oldest(number uint64, t Retention) (uint64, error) {
	if t.KeepMinutes > 0 {
		trim, err := r.Trimmed(number, t)
		return trim.Seq + 1, err
	}
	first, err := r.Peek(number, 0, 1, t)
	if len(first) > 0 {
		return first[0].Seq, nil
	}
	s, failed := r.MailboxState(number)
	return s.Next, cmp.Or(err, failed)
}
