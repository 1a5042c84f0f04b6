package storage

import (
	"encoding/binary"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
)

// SpanState is the delivery state that the messages of a span share. A message that is not in any span is fresh, which
// means that it is ready and has never been leased.
type SpanState uint8

const (
	SpanReturned SpanState = 1 // ready, and was leased before
	SpanLeased   SpanState = 2
	SpanDelayed  SpanState = 3 // not ready before Due
	SpanDead     SpanState = 4
	SpanDone     SpanState = 5 // acknowledged, expired or removed
	SpanPiece    SpanState = 6 // a piece of a large message; always parked, never delivered
	SpanBehind   SpanState = 7 // waits for an earlier message with the same ordering key; always parked
)

// DeadReason is the reason why a message was dead-lettered.
type DeadReason uint8

const (
	DeadFailures DeadReason = 1 // failed too often
	DeadBadSeal  DeadReason = 2
	DeadVerdict  DeadReason = 3 // a receiver dead-lettered it
	DeadExpired  DeadReason = 4 // it expired after a receiver had returned it, or while its key was held up
)

// Page holds the delivery states of 256 sequence numbers, run-length coded, so that the lease or the ack of a whole
// batch takes only a few bytes. Spans are ascending, do not overlap, and differ from their neighbours. Every lease has
// at least one span that refers to it.
type Page struct {
	Leases []PageLease // spans that are SpanLeased refer to these
	Acked  [][8]byte   // ids of leases under which messages were acked; spans that are SpanDone refer to these
	Spans  []Span
}

// PageLease is a lease with its deadline. If the messages of a lease have different deadlines, the page contains one
// PageLease for each deadline.
type PageLease struct {
	ID                [8]byte
	Principal         [16]byte // hash
	Receiver, Attempt [16]byte
	DeadlineMillis    int64
	// Workers is the number of messages that the receiver handles concurrently, or 0 if unknown. NoneAtWork means that
	// the messages that the receiver was handling belong to another lease.
	Workers uint16
	Blame   Blame
	// AnyOrder means that the messages of an ordering key are settled independently of each other.
	AnyOrder bool
	// RepeatUntil is the Unix second until which an attempt that the application has named can be repeated, or 0.
	RepeatUntil uint32
	// LengthMillis is how long before its deadline the lease was granted or last extended. It is 0 if the lease gets no
	// grace after an outage, because it has had one since then or is from below feature level 6.
	LengthMillis uint32
	// Spilled means that the message is parked and is found through indexes of its own. See [SpilledCounts].
	Spilled bool
}

// Blame determines whether the expiry of a lease counts as a failure of its messages.
type Blame uint8

const (
	BlameUnknown Blame = 0 // failure of the messages that the receiver was handling, as below feature level 4
	BlameShared  Blame = 1 // failure only after several crashes: the mailbox keeps suspects apart for the receiver
	BlameNone    Blame = 2 // no failure: the receiver reports isolated messages, and did not report these
	BlameAlone   Blame = 3 // failure: the receiver reported that it was handling nothing else
)

// NoneAtWork is the Workers value of a lease whose messages were only prefetched, not being handled.
const NoneAtWork = 0xffff

// NoRef is the Ref of a SpanDone span that has no recorded acknowledging lease.
const NoRef = 0xffff

// Span is the state that the messages from First to Last share. Both are relative to the start of the page.
type Span struct {
	First, Last uint8
	State       SpanState
	Reason      DeadReason // SpanDead
	Ref         uint16     // SpanLeased: index in Leases; SpanDone: index in Acked or NoRef
	Crashes     uint8      // lease expiries that another message may have caused; saturates at 255
	Attempts    uint32     // all states except SpanDone
	Failures    uint32     // all states except SpanDone
	Due         int64      // SpanDelayed
	// FirstFailed and LastFailed are the times of the first and last failure, in Unix seconds. Both are 0 if the
	// messages never failed, or failed before the cluster recorded these times.
	FirstFailed, LastFailed uint32
	// FirstReceived is the time of the first lease under the SQS rules, in Unix milliseconds, or 0.
	FirstReceived int64
}

// Alike reports whether two spans are equal except for First and Last.
func (s Span) Alike(t Span) bool {
	s.First = t.First
	s.Last = t.Last
	return s == t
}

type leaseHolder struct{ principal, receiver [16]byte }

func (p *Page) append(dst []byte) []byte { return p.appendFields(append(dst, rowVersion)) }

func (p *Page) appendFields(dst []byte) []byte {
	var room [4]leaseHolder
	parties := room[:0]
	for i := range p.Leases {
		parties, _ = findOrAddHolder(parties, &p.Leases[i])
	}
	dst = codec.AppendUvarint(dst, uint64(len(parties)))
	for i := range parties {
		dst = append(dst, parties[i].principal[:]...)
		dst = append(dst, parties[i].receiver[:]...)
	}
	dst = codec.AppendUvarint(dst, uint64(len(p.Leases)))
	for i := range p.Leases {
		dst = p.Leases[i].append(dst, parties)
	}
	dst = codec.AppendUvarint(dst, uint64(len(p.Acked)))
	for i := range p.Acked {
		dst = append(dst, p.Acked[i][:]...)
	}
	dst = codec.AppendUvarint(dst, uint64(len(p.Spans)))
	next := 0
	for i := range p.Spans {
		s := &p.Spans[i]
		dst = append(dst, byte(s.State)|s.flags())
		dst = codec.AppendUvarint(dst, uint64(int(s.First)-next))
		dst = append(dst, s.Last-s.First)
		dst = s.appendState(dst)
		next = int(s.Last) + 1
	}
	return dst
}

// findOrAddHolder returns the position of a lease's principal and receiver in parties, and appends them if they are
// new.
func findOrAddHolder(parties []leaseHolder, l *PageLease) ([]leaseHolder, int) {
	who := leaseHolder{l.Principal, l.Receiver}
	for i := range parties {
		if parties[i] == who {
			return parties, i
		}
	}
	return append(parties, who), len(parties)
}

func (l *PageLease) append(dst []byte, parties []leaseHolder) []byte {
	dst = append(dst, l.ID[:]...)
	_, who := findOrAddHolder(parties, l)
	dst = codec.AppendUvarint(dst, uint64(who))
	dst = codec.AppendUvarint(dst, uint64(l.DeadlineMillis))
	flags := len(dst)
	dst = append(dst, byte(l.Blame)<<leaseBlameShift)
	if l.Attempt != ([16]byte{}) {
		dst[flags] |= leaseAttempt
		dst = append(dst, l.Attempt[:]...)
	}
	if l.Workers != 0 {
		dst[flags] |= leaseWorkers
		dst = codec.AppendU16(dst, l.Workers)
	}
	if l.AnyOrder {
		dst[flags] |= leaseAnyOrder
	}
	if l.RepeatUntil != 0 {
		dst[flags] |= leaseRepeat
		dst = codec.AppendU32(dst, l.RepeatUntil)
	}
	if l.Spilled {
		dst[flags] |= leaseSpilled
	}
	if l.LengthMillis != 0 {
		dst[flags] |= leaseLength
		dst = codec.AppendU32(dst, l.LengthMillis)
	}
	return dst
}

// These say what follows in a lease.
const (
	leaseAttempt = 1 << 0
	leaseWorkers = 1 << 1

	leaseBlameShift = 2 // the two bits from here on are the Blame itself

	leaseAnyOrder = 1 << 4 // nothing follows
	leaseRepeat   = 1 << 5
	leaseLength   = 1 << 6
	leaseSpilled  = 1 << 7 // nothing follows
)

// spanFailures, spanAttempts and spanCrashes say that a count follows. Without the flag, the count is the usual one: 0
// failures, 1 attempt, 0 crashes. spanFailed and spanReceived say that those times follow.
const (
	spanReceived = 1 << 3
	spanCrashes  = 1 << 4
	spanFailed   = 1 << 5
	spanFailures = 1 << 6
	spanAttempts = 1 << 7
)

// flags returns the bits that say which optional fields follow in the span's encoding.
func (s *Span) flags() (f byte) {
	if s.State == SpanDone {
		return 0
	}
	if s.Failures != 0 {
		f |= spanFailures
	}
	if s.Attempts != 1 {
		f |= spanAttempts
	}
	if s.FirstFailed != 0 {
		f |= spanFailed
	}
	if s.Crashes != 0 {
		f |= spanCrashes
	}
	if s.FirstReceived != 0 {
		f |= spanReceived
	}
	return f
}

// appendState appends the fields that the span's state needs, and then its counts and times that differ from the
// defaults.
func (s *Span) appendState(dst []byte) []byte {
	switch s.State {
	case SpanDone:
		return codec.AppendUvarint(dst, uint64(s.Ref+1))
	case SpanLeased:
		dst = codec.AppendUvarint(dst, uint64(s.Ref))
	case SpanDelayed:
		dst = codec.AppendUvarint(dst, uint64(s.Due))
	case SpanDead:
		dst = append(dst, byte(s.Reason))
	}
	if s.Failures != 0 {
		dst = codec.AppendUvarint(dst, uint64(s.Failures))
	}
	if s.Attempts != 1 {
		dst = codec.AppendUvarint(dst, uint64(s.Attempts))
	}
	if s.FirstFailed != 0 {
		dst = codec.AppendUvarint(codec.AppendU32(dst, s.FirstFailed), uint64(s.LastFailed-s.FirstFailed))
	}
	if s.Crashes != 0 {
		dst = append(dst, s.Crashes)
	}
	if s.FirstReceived != 0 {
		dst = codec.AppendUvarint(dst, uint64(s.FirstReceived))
	}
	return dst
}

func (p *Page) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	p.read(&r)
	return wrapDamaged("page", r.Done())
}

// read decodes a page without its version byte, and fails r unless the encoding is canonical.
func (p *Page) read(r *codec.Reader) {
	parties := make([]leaseHolder, r.Count(PageSeqs, 32))
	for i := range parties {
		parties[i] = leaseHolder{r.Array16(), r.Array16()}
		if slices.Contains(parties[:i], parties[i]) {
			r.Fail(errValue)
		}
	}
	p.Leases = p.Leases[:0]
	used := 0
	for range r.Count(PageSeqs, 11) {
		l, who := readPageLease(r, parties)
		if who > used {
			r.Fail(errValue)
		}
		used = max(used, who+1)
		p.Leases = append(p.Leases, l)
	}
	if used != len(parties) {
		r.Fail(errValue)
	}
	p.Acked = p.Acked[:0]
	for range r.Count(PageSeqs, 8) {
		var id [8]byte
		copy(id[:], r.Take(8))
		p.Acked = append(p.Acked, id)
	}
	p.Spans = p.Spans[:0]
	next := 0
	for range r.Count(PageSeqs, 3) {
		s := readSpan(r, next)
		next = int(s.Last) + 1
		p.Spans = append(p.Spans, s)
	}
	p.checkEncoding(r)
}

// readPageLease decodes one lease of a page, and returns it with the position of its holder in parties.
func readPageLease(r *codec.Reader, parties []leaseHolder) (l PageLease, who int) {
	copy(l.ID[:], r.Take(8))
	who = r.Length(PageSeqs)
	if who >= len(parties) {
		r.Fail(errValue)
		return l, 0
	}
	l.Principal = parties[who].principal
	l.Receiver = parties[who].receiver
	l.DeadlineMillis = int64(r.Uvarint())
	flags := r.U8()
	if flags&leaseAttempt != 0 {
		l.Attempt = r.Array16()
	}
	if flags&leaseWorkers != 0 {
		l.Workers = r.U16()
	}
	if flags&leaseRepeat != 0 {
		l.RepeatUntil = r.U32()
	}
	if flags&leaseLength != 0 {
		l.LengthMillis = r.U32()
	}
	l.Blame = Blame(flags >> leaseBlameShift & 3)
	l.AnyOrder = flags&leaseAnyOrder != 0
	l.Spilled = flags&leaseSpilled != 0
	if (flags&leaseAttempt != 0) != (l.Attempt != [16]byte{}) ||
		(flags&leaseWorkers != 0) != (l.Workers != 0) || (flags&leaseRepeat != 0) != (l.RepeatUntil != 0) ||
		(flags&leaseLength != 0) != (l.LengthMillis != 0) {
		r.Fail(errValue)
	}
	return l, who
}

// readSpan decodes one span of a page. next is the position after the previous span, to which its start is relative.
func readSpan(r *codec.Reader, next int) (s Span) {
	head := r.U8()
	const flags = spanFailures | spanAttempts | spanFailed | spanCrashes | spanReceived
	s.State = SpanState(head &^ flags)
	first := next + r.Length(PageSeqs-1)
	last := first + int(r.U8())
	if last >= PageSeqs {
		r.Fail(errValue)
	}
	s.First = uint8(first)
	s.Last = uint8(last)
	switch s.State {
	case SpanDone:
		if head != byte(SpanDone) {
			r.Fail(errValue)
		}
		s.Ref = uint16(r.Length(PageSeqs)) - 1
		return s
	case SpanLeased:
		s.Ref = uint16(r.Length(PageSeqs))
	case SpanDelayed:
		s.Due = int64(r.Uvarint())
	case SpanDead:
		s.Reason = DeadReason(r.U8())
	case SpanReturned, SpanPiece, SpanBehind:
	default:
		r.Fail(errValue)
	}
	s.Attempts = 1
	if head&spanFailures != 0 {
		s.Failures = uint32(r.Length(1<<32 - 1))
	}
	if head&spanAttempts != 0 {
		s.Attempts = uint32(r.Length(1<<32 - 1))
	}
	if head&spanFailed != 0 {
		s.FirstFailed = r.U32()
		s.LastFailed = s.FirstFailed + uint32(r.Length(1<<32-1))
	}
	if head&spanCrashes != 0 {
		s.Crashes = r.U8()
	}
	if head&spanReceived != 0 {
		s.FirstReceived = int64(r.Uvarint())
	}
	if head&flags != s.flags() || s.LastFailed < s.FirstFailed {
		r.Fail(errValue)
	}
	return s
}

// checkEncoding fails r if a span refers to a lease that the page does not have, or if this is not the only valid
// encoding of the page.
func (p *Page) checkEncoding(r *codec.Reader) {
	for i := range p.Spans {
		s := &p.Spans[i]
		if s.State == SpanLeased && int(s.Ref) >= len(p.Leases) ||
			s.State == SpanDone && s.Ref != NoRef && int(s.Ref) >= len(p.Acked) {
			r.Fail(errValue)
		}
		if i > 0 && int(p.Spans[i-1].Last)+1 == int(s.First) && s.Alike(p.Spans[i-1]) {
			r.Fail(errValue)
		}
	}
	if r.Err() == nil && p.Normalize() {
		r.Fail(errValue)
	}
}

// Normalize drops leases that no span refers to, and puts the others in the order in which spans first refer to them,
// so that each page has only one encoding. It reports whether that changed anything.
func (p *Page) Normalize() bool {
	var leases, acked bool
	p.Leases, leases = renumberRefs(p.Leases, p.Spans, SpanLeased)
	p.Acked, acked = renumberRefs(p.Acked, p.Spans, SpanDone)
	return leases || acked
}

// renumberRefs drops the items to which no span in the given state refers, orders the others by their first reference,
// and updates the spans. It reports whether anything changed.
func renumberRefs[T any](items []T, spans []Span, state SpanState) (_ []T, changed bool) {
	if len(items) == 0 {
		return items, false
	}
	var to [2 * PageSeqs]uint16 // new index + 1; a page in memory may have a few more leases than numbers
	next := uint16(0)
	inOrder := true
	ascending := true
	last := uint16(0)
	for i := range spans {
		s := &spans[i]
		if s.State != state || s.Ref == NoRef {
			continue
		}
		if to[s.Ref] == 0 {
			inOrder = inOrder && s.Ref == next
			ascending = ascending && s.Ref >= last
			last = s.Ref
			next++
			to[s.Ref] = next
		}
	}
	if inOrder {
		return items[:next], int(next) != len(items)
	}
	out := items[:next] // if each only moves down
	if !ascending {
		out = make([]T, next, cap(items))
	}
	for i := range items {
		if to[i] != 0 {
			out[to[i]-1] = items[i]
		}
	}
	for i := range spans {
		if s := &spans[i]; s.State == state && s.Ref != NoRef {
			s.Ref = to[s.Ref] - 1
		}
	}
	return out, true
}

// PutPage writes a page of delivery states.
func (b *Batch) PutPage(number, page uint64, p *Page) {
	b.v = p.append(b.v[:0])
	b.set(b.key(tablePage).u64(number).u64(page))
}

// DeletePage removes a page.
func (b *Batch) DeletePage(number, page uint64) { b.delete(b.key(tablePage).u64(number).u64(page)) }

// Page reads a page of delivery states into p.
func (r Reader) Page(number, page uint64, p *Page) error {
	var k [maxKey]byte
	return getRow(r.state, r.key(k[:], tablePage).u64(number).u64(page), p.decode)
}

// Pages calls fn with each page of delivery states of a mailbox, starting with the page that contains its head. s is
// the state of the mailbox. fn must not retain the page.
func (r Reader) Pages(number uint64, s *MailboxState, fn func(page uint64, p *Page) error) error {
	head := s.Head / PageSeqs
	if len(s.Page.Spans) > 0 {
		if err := fn(head, &s.Page); err != nil {
			return err
		}
	}
	if s.Next/PageSeqs == head {
		return nil
	}
	lower := r.key(nil, tablePage).u64(number).u64(head + 1)
	upper := r.key(nil, tablePage).u64(number + 1)
	var p Page
	return r.scan(lower, upper, func(k, row []byte) error {
		if err := p.decode(row); err != nil {
			return err
		}
		return fn(binary.BigEndian.Uint64(k[len(k)-8:]), &p)
	})
}
