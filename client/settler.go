package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

const (
	verdictAck byte = iota
	verdictNack
	verdictExtend
)

// settleKey holds what the verdicts in one frame have in common.
type settleKey struct {
	mailbox wire.MailboxRef
	lease   [8]byte
	verdict verdict
}

// settleOp is a verdict on one message. then gets the result, once, and must not block.
type settleOp struct {
	seq   uint64
	lease *lease // the lease to update after an extension, may be nil
	then  func(error)
	died  func() // is called before then if the message has died of a nack, may be nil

	receipt *sealedReceipt // goes with an ack, may be nil
}

// settleLanes is how many settlers share the mailboxes of a group. With only one, the verdicts of each mailbox would
// wait for the rounds of all others, which costs a quarter of the throughput with four mailboxes.
const settleLanes = 32

// settleLane selects a settler. All verdicts on a mailbox take the same lane, so they stay in order.
type settleLane struct {
	group  uint16
	number byte
}

// laneOf returns the lane whose settler sends the verdicts on a mailbox.
func laneOf(group uint16, mailbox wire.MailboxRef) settleLane {
	return settleLane{group, mailbox.ID[len(mailbox.ID)-1] % settleLanes} // ids are random
}

// settler sends the verdicts of one lane. Verdicts that arrive while a round is under way are sent together in the next
// one, so a busy client needs fewer frames for each verdict.
type settler struct {
	c     *Client
	group uint16

	mu       sync.Mutex
	acks     acks
	receipts ackReceipts
	open     map[settleKey][]settleOp // other verdicts
	taken    acks                     // of the last round
	running  bool
}

// verdictFrame holds the verdicts of one frame.
type verdictFrame struct {
	acks acks // or the next three
	key  settleKey
	ops  []settleOp
	seqs []uint64 // ascending, each once
	sent bool     // an attempt may have had an effect
	call *transport.Call

	receipts ackReceipts // set if each of the acks carries a receipt
}

// run sends rounds until there are no verdicts left.
func (s *settler) run() {
	for round := s.takeRound(); round != nil; round = s.takeRound() {
		s.sendRound(round)
	}
}

// takeRound removes the waiting verdicts, and returns them as frames. The previous round must be over, because its
// memory is used again.
func (s *settler) takeRound() []*verdictFrame {
	s.mu.Lock()
	all, open, receipts := s.acks, s.open, s.receipts
	s.receipts = nil
	clear(s.taken)
	s.acks, s.taken, s.open = s.taken[:0], all, nil
	s.running = len(all)+len(open) > 0
	s.mu.Unlock()
	round := receipts.splitFrames(all.splitIntoFrames())
	for key, ops := range open {
		for chunk := range slices.Chunk(ops, wire.BatchItems) {
			round = append(round, newVerdictFrame(key, chunk))
		}
	}
	return round
}

func newVerdictFrame(key settleKey, ops []settleOp) *verdictFrame {
	g := &verdictFrame{key: key, ops: ops, seqs: make([]uint64, len(ops))}
	for i := range ops {
		g.seqs[i] = ops[i].seq
	}
	slices.Sort(g.seqs)
	g.seqs = slices.Compact(g.seqs)
	return g
}

// failWaiting fails the verdicts that wait, because the client is closed.
func (s *settler) failWaiting() {
	for round := s.takeRound(); round != nil; round = s.takeRound() {
		for _, g := range round {
			g.reportResults(errs.New(CodeClosed, errs.ErrClosed, ""), nil)
		}
	}
}

// sendRound sends verdicts until each has its answer, has failed for good, or has been tried for the default timeout.
// Verdicts may be repeated: a message stays acked under the lease that acked it.
func (s *settler) sendRound(round []*verdictFrame) {
	ctx, cancel := context.WithTimeout(s.c.ctx, pace.DefaultTimeout)
	defer cancel()
	var wait pace.Backoff
	for {
		left, e := s.sendOnce(ctx, round)
		if len(left) == 0 {
			return
		}
		round = left
		gone := s.c.transport.Hopeless(ctx)
		hinted := errs.Failure(e) != nil && errs.Failure(e).Leader.Node != "" && wait.Attempts == 0
		pause := wait.Next(e.RetryAfter)
		if gone != nil || ctx.Err() != nil || !e.Retryable || !hinted && beat.Sleep(ctx, pause) != nil {
			for _, g := range round {
				failed := errs.WithOutcome(e, g.sent)
				if gone != nil && e.Retryable {
					failed = errs.WithOutcome(gone, g.sent)
				} else if e.Retryable {
					failed = errs.Ended(context.Cause(ctx), e, g.sent)
				}
				g.reportResults(failed, nil)
			}
			if gone != nil { // Subscriptions repeat their verdicts at once.
				beat.Sleep(ctx, releasePause)
			}
			return
		}
	}
}

// sendOnce sends every verdict once. It returns those that have to be sent again, and why.
func (s *settler) sendOnce(ctx context.Context, round []*verdictFrame) (left []*verdictFrame, why *Error) {
	c, err := s.c.transport.LeaderOf(ctx, s.group)
	if err != nil {
		return round, errs.As(err)
	}
	for _, g := range round {
		if g.call, err = c.Begin(g.buildRequest()); err != nil {
			g.call = nil
			left, why = append(left, g), errs.As(err)
		}
	}
	for _, g := range round {
		if g.call == nil {
			continue
		}
		var reply wire.LeaseReply
		select {
		case <-g.call.Done:
			err = g.call.Result(&reply)
		case <-ctx.Done():
			err = errs.Ended(context.Cause(ctx), nil, true)
		}
		switch e := asErrorOrNil(err); {
		case e == nil && retryableResult(&reply) != nil:
			left, why = append(left, g), retryableResult(&reply)
		case e == nil && len(left) > 0: // the acks that have overtaken one that is left are sent again behind it
			if overtook := g.reportExceptOvertaking(&reply); overtook != nil {
				left = append(left, overtook)
			}
		case e == nil:
			g.reportResults(nil, &reply)
		case e.Retryable:
			g.sent = g.sent || e.Outcome == Unknown
			left, why = append(left, g), e
		case g.receipts != nil: // whatever is wrong with the receipts must not prevent the acks
			g.receipts, g.sent = nil, g.sent || e.Outcome == Unknown
			left, why = append(left, g), new(*e)
			why.Retryable = true
		default:
			g.reportResults(errs.WithOutcome(e, g.sent), nil)
		}
	}
	if why != nil {
		s.c.transport.NoteRoute(s.group, c, why)
	}
	return left, why
}

// retryableResult returns why the verdicts in an answer must be sent again, or nil if they need not be.
func retryableResult(reply *wire.LeaseReply) *Error {
	for _, run := range reply.Runs {
		if run.Code.Retryable() {
			return errs.FromCode(run.Code, 0, "")
		}
	}
	return nil
}

// buildRequest returns the request that carries the verdicts.
func (g *verdictFrame) buildRequest() wire.Message {
	if g.receipts != nil {
		return g.receipts.buildRequest(g.acks)
	}
	if g.acks != nil {
		return g.acks.buildRequest()
	}
	var seqs []wire.SeqRange
	for _, seq := range g.seqs {
		seqs = wire.AddSeq(seqs, seq)
	}
	switch v := g.key.verdict; v.kind {
	case verdictExtend:
		m := &wire.Extend{Mailbox: g.key.mailbox, Lease: g.key.lease, Seqs: seqs, LeaseMillis: v.leaseMillis}
		if v.alone {
			m.SetAlone()
		}
		if v.retake {
			m.SetRetake()
		}
		return m
	default:
		m := &wire.Nack{Mailbox: g.key.mailbox, Lease: g.key.lease, Seqs: seqs,
			Code: v.nack, AppCode: v.appCode, DelayMillis: v.delayMillis, Detail: v.cause.detail()}
		if v.final {
			m.SetFinal()
		}
		return m
	}
}

// reportResults passes each verdict its result: e if it is not nil, or else the result in the node's reply.
func (g *verdictFrame) reportResults(e *Error, reply *wire.LeaseReply) {
	messages := len(g.seqs) + g.acks.countMessages()
	results := make([]wire.Code, 0, messages)
	if reply != nil {
		for _, code := range reply.Results() {
			results = append(results, code)
		}
		if len(results) != messages {
			e = &Error{Code: CodeInternal, Outcome: Unknown, Detail: "the node returned the wrong number of results"}
		}
	}
	g.acks.reportResults(e, results, g.sent)
	for _, op := range g.ops {
		err := e
		if err == nil {
			i, _ := slices.BinarySearch(g.seqs, op.seq)
			if results[i] != wire.CodeOK {
				// An earlier attempt whose answer was lost may have settled the message, which also ended its lease.
				err = errs.WithOutcome(errs.FromCode(results[i], 0, ""), g.sent)
			} else if v := g.key.verdict; v.kind == verdictExtend && op.lease != nil {
				left := time.Duration(cmp.Or(reply.LeaseMillis, v.leaseMillis)) * time.Millisecond
				op.lease.noteExtension(cmp.Or(left, op.lease.duration()))
			} else if v.kind == verdictNack && reply.Died(i) && op.died != nil {
				op.died()
			}
		}
		if err == nil {
			op.then(nil)
		} else {
			op.then(err)
		}
	}
}

// reportExceptOvertaking is like reportResults for a reply, but returns the acks that the node has refused because an
// earlier message of their ordering key is still leased. It returns nil if there are none.
func (g *verdictFrame) reportExceptOvertaking(reply *wire.LeaseReply) (rest *verdictFrame) {
	for i, a := range g.acks {
		g.acks[i].then = func(err error) {
			if !errs.Is(err, CodePredecessorFailed) {
				a.then(err)
				return
			}
			if rest == nil {
				rest = &verdictFrame{sent: g.sent, receipts: g.receipts}
			}
			rest.acks = append(rest.acks, a)
		}
	}
	g.reportResults(nil, reply)
	return rest
}

// asErrorOrNil is errs.As for an error that may be nil.
func asErrorOrNil(err error) *Error {
	if err == nil {
		return nil
	}
	return errs.As(err)
}

// ack is the verdict that a message is done with. Unlike other verdicts, acks of many leases share a frame.
type ack struct {
	lease   [8]byte
	mailbox wire.MailboxRef
	seq     uint64
	then    func(error)
}

func (a *ack) sameLease(b *ack) bool { return a.lease == b.lease && a.mailbox == b.mailbox }

// acks are those of one frame, ordered by lease, mailbox and number.
type acks []ack

// splitIntoFrames puts acks in order, and into frames.
func (all acks) splitIntoFrames() (round []*verdictFrame) {
	slices.SortFunc(all, func(a, b ack) int {
		switch {
		case a.lease != b.lease:
			return cmp.Compare(binary.BigEndian.Uint64(a.lease[:]), binary.BigEndian.Uint64(b.lease[:]))
		case a.mailbox.Slot != b.mailbox.Slot:
			return int(a.mailbox.Slot) - int(b.mailbox.Slot)
		case a.mailbox.ID != b.mailbox.ID:
			return bytes.Compare(a.mailbox.ID[:], b.mailbox.ID[:])
		}
		return cmp.Compare(a.seq, b.seq)
	})
	for part := range slices.Chunk(all, wire.BatchItems) {
		round = append(round, &verdictFrame{acks: part})
	}
	return round
}

// cutFirstLease returns the acks of the first lease, and the others.
func (all acks) cutFirstLease() (first, rest acks) {
	n := 1
	for n < len(all) && all[n].sameLease(&all[0]) {
		n++
	}
	return all[:n], all[n:]
}

// isRepeat reports whether an ack is for the same message as the one before it.
func (all acks) isRepeat(i int) bool {
	return i > 0 && all[i].seq == all[i-1].seq && all[i].sameLease(&all[i-1])
}

// buildRequest returns the request for the acks: an Ack if they share a lease, and otherwise an AckMany.
func (all acks) buildRequest() wire.Message {
	leases := 0
	for rest := all; len(rest) > 0; _, rest = rest.cutFirstLease() {
		leases++
	}
	list, first := make([]wire.Leased, leases), make([]wire.SeqRange, leases)
	for i := range list {
		var of acks
		of, all = all.cutFirstLease()
		list[i] = wire.Leased{Mailbox: of[0].mailbox, Lease: of[0].lease, Seqs: first[i : i : i+1]}
		for j := range of {
			if !of.isRepeat(j) {
				list[i].Seqs = wire.AddSeq(list[i].Seqs, of[j].seq)
			}
		}
	}
	if l := &list[0]; leases == 1 {
		return &wire.Ack{Mailbox: l.Mailbox, Lease: l.Lease, Seqs: l.Seqs}
	}
	return &wire.AckMany{Acks: list}
}

// countMessages returns how many different messages are acknowledged.
func (all acks) countMessages() (n int) {
	for i := range all {
		if !all.isRepeat(i) {
			n++
		}
	}
	return n
}

// reportResults passes each ack e, or its result if e is nil. sent says that an earlier attempt may have had an effect.
func (all acks) reportResults(e *Error, results []wire.Code, sent bool) {
	at := -1
	for i := range all {
		if !all.isRepeat(i) {
			at++
		}
		switch {
		case e != nil:
			all[i].then(e)
		case results[at] == wire.CodePredecessorFailed:
			all[i].then(ackOrderError())
		case results[at] != wire.CodeOK:
			all[i].then(errs.WithOutcome(errs.FromCode(results[at], 0, ""), sent))
		default:
			all[i].then(nil)
		}
	}
}
