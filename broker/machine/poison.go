package machine

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
)

// A poison message crashes its receiver, so the leases of healthy messages expire together with its own. From
// levelBlame on, an expired lease therefore counts as a crash, and a message with several crashes is a suspect. A
// receiver that isolates suspects reports when it handles one alone, and only that lease counts as a failure. Its
// other handlers wait meanwhile, so from levelOneIsolator on, only one such receiver holds suspects at a time.
//
// For all other receivers (storage.BlameShared), the mailbox keeps suspects apart itself. All suspects that it leases
// at one time are in the same stage:
//
//	crashes    stage          leased at once   an expiry counts as
//	0, 1       none           any number       a crash
//	2          StageGroup     MaxSuspects      a crash
//	3, 4       StageTrial     one              a crash
//	5          StageTrial     one              a failure
//	6 or more  StageFailing   MaxSuspects      a failure
//
// Only a message that is not a suspect yet can therefore spoil the trial of another, and it can do so at most twice. A
// healthy message has three trials, so two poison messages cannot make it fail. StageGroup keeps the number of messages
// that need a trial small. Messages that are not suspects never wait.

const (
	// SuspectCrashes is the number of receiver crashes after which a message is suspected of being a poison message.
	// One crash is not enough, because processes are also killed for unrelated reasons, and that should not slow down
	// every message that they were handling.
	SuspectCrashes = 2
	// trialCrashes is the number of crashes after which a message is on trial.
	trialCrashes = SuspectCrashes + 1
	// freeCrashes is the number of crashes that are not failures under storage.BlameShared.
	freeCrashes = trialCrashes + SuspectCrashes
	// MaxSuspects is the number of suspects that a mailbox leases at once.
	MaxSuspects = schema.MaxSuspects

	// A suspect that cannot be leased is postponed by up to the mailbox's lease or maxPostponeMillis, whichever is
	// shorter. Each delayed message adds postponeEachMillis, so that many suspects do not keep the group busy.
	maxPostponeMillis  = schema.MaxSuspectDelayMillis
	postponeEachMillis = 2
)

// Stage says with which other suspects a message may be leased. The numbers are part of the client protocol.
type Stage uint8

// The stages of a suspect.
const (
	StageNone Stage = iota
	StageGroup
	StageTrial
	StageFailing
)

// StageOf returns the stage of a message, given the mailbox's SettingFailures. The highest value of that setting means
// "never give up", so there is no dead letter to protect a message from.
func StageOf(crashes uint8, failures uint64) Stage {
	switch {
	case crashes < SuspectCrashes || failures >= MaxFailureLimit:
		return StageNone
	case crashes < trialCrashes:
		return StageGroup
	case crashes <= freeCrashes:
		return StageTrial
	}
	return StageFailing
}

// stageOf returns how far a span's messages are suspected of being poison, by their crashes and the mailbox's limit.
func (mb *mailbox) stageOf(s *storage.Span) Stage {
	return StageOf(s.Crashes, uint64(mb.settings.failures))
}

// crashesAfter returns a message's number of crashes after one more. A message gets through its trials only if it was
// being handled under storage.BlameShared.
func crashesAfter(crashes uint8, handled bool) uint8 {
	if crashes == math.MaxUint8 || crashes >= trialCrashes && !handled {
		return crashes
	}
	return crashes + 1
}

// suspectDelay returns the delay of a suspect after a crash, in ms. Its range doubles with each crash from a mailbox's
// first backoff up to the longest. It lets other messages go first, and separates suspects of different mailboxes by
// chance.
func suspectDelay(mailbox [16]byte, seq uint64, crashes uint8, first, limit uint64) int64 {
	return pseudoRandom(mailbox, seq, []byte{crashes}, min(first<<min(crashes, 32), limit))
}

// pseudoRandom returns a number from 1 to limit.
func pseudoRandom(mailbox [16]byte, seq uint64, salt []byte, limit uint64) int64 {
	hash := storage.Hash16(string(append(binary.BigEndian.AppendUint64(mailbox[:], seq), salt...)))
	return 1 + int64(binary.BigEndian.Uint64(hash[:])%limit)
}

// leasedSuspects is what a lease command knows about the suspects that are leased to its kind of receiver.
type leasedSuspects struct {
	known     bool  // the command has met a suspect, and has counted those that are leased
	stages    uint8 // a bit for each of their stages; there are several only after SettingFailures has changed
	count     uint16
	elsewhere bool   // another isolating receiver holds a suspect
	postponed uint16 // by this command
}

// add counts the messages of a leased span as suspects and notes their stage, unless that is StageNone.
func (s *leasedSuspects) add(stage Stage, span storage.Span) {
	if stage != StageNone {
		s.stages |= 1 << stage
		s.count += uint16(span.Last-span.First) + 1
	}
}

// admitSuspects returns the first messages of a span, as many as can join the suspects that are leased. ok is false if
// none can.
func (op *leasing) admitSuspects(span storage.Span) (part storage.Span, ok bool) {
	mb, s := op.mailbox, &op.suspects
	if span.Crashes >= SuspectCrashes && op.lease.Blame == storage.BlameNone && op.rows.level >= levelOneIsolator {
		return span, !op.hasOtherIsolator()
	}
	stage := mb.stageOf(&span)
	if stage == StageNone || op.lease.Blame != storage.BlameShared {
		return span, true
	}
	if !s.known {
		s.known = true
		shared := func(l *storage.PageLease) bool { return l.Blame == storage.BlameShared }
		mb.eachLeasedSpan(op.rows, mb.queue.head, mb.leases.lastSeq(), mb.parkedUnderLeases(op.rows, shared), shared,
			func(_ *page, held storage.Span) { s.add(mb.stageOf(&held), held) })
	}
	room := MaxSuspects - int(s.count)
	if stage == StageTrial {
		room = 1 - int(s.count)
	}
	if room <= 0 || s.stages&^(1<<stage) != 0 {
		return span, false
	}
	span.Last = uint8(min(int(span.Last), int(span.First)+room-1))
	return span, true
}

// hasOtherIsolator reports whether another receiver that isolates suspects holds one.
func (op *leasing) hasOtherIsolator() bool {
	mb, s := op.mailbox, &op.suspects
	if !s.known {
		s.known = true
		own := partyOf(&op.lease)
		other := func(l *storage.PageLease) bool {
			return (l.Blame == storage.BlameNone || l.Blame == storage.BlameAlone) && partyOf(l) != own
		}
		mb.eachLeasedSpan(op.rows, mb.queue.head, mb.leases.lastSeq(), mb.parkedUnderLeases(op.rows, other), other,
			func(_ *page, held storage.Span) { s.elsewhere = s.elsewhere || held.Crashes >= SuspectCrashes })
	}
	return s.elsewhere
}

// postponeSuspect delays the first message of a span, so that the command can get at the messages behind it. It ends a
// command that has postponed MaxResident messages.
func (op *leasing) postponeSuspect(p *page, span storage.Span) {
	mb, now := op.mailbox, op.rows.now
	span.Last = span.First
	limit := uint64(min(mb.settings.leaseMillis, maxPostponeMillis)) + mb.counts.delayed*postponeEachMillis
	delay := pseudoRandom(mb.row.ID, p.seq(span.First), binary.BigEndian.AppendUint64(nil, uint64(now)), limit)
	mb.returnSpan(op.rows, p, span, mb.stateAfter(op.rows, span, settlement{dueMillis: now + delay}))
	op.suspects.postponed++
	op.outcome.More = true
	op.full = op.suspects.postponed == MaxResident
}

// A receiver that says how many messages it handles at once is taken to handle the oldest ones that it holds. When it
// crashes, only these are blamed. It may hold messages under several leases, which run out one after the other. From
// levelRedeliveries on, the others count an attempt too, because a receiver that is cut off continues with them.
//
// Under storage.BlameUnknown, all that are blamed have failed. The top of this file describes the other leases.

// lostReceivers caches, for one command, what the receivers whose leases have expired were handling.
type lostReceivers struct {
	atWork   map[party][]seqSpan        // what each was handling
	parked   map[party][]*parkedMessage // the parked messages of each, as of the first search
	compared map[party]bool             // the priorities of their messages were compared
}

type party struct{ principal, receiver [16]byte }

// partyOf returns the principal and the receiver that hold a lease.
func partyOf(l *storage.PageLease) party { return party{l.Principal, l.Receiver} }

// blameOf returns how the expiry of a lease counts in this mailbox.
func (mb *mailbox) blameOf(l *storage.PageLease) storage.Blame {
	if mb.settings.expiryFails && l.Blame != storage.BlameAlone {
		return storage.BlameUnknown
	}
	return l.Blame
}

// countsEveryAttempt reports whether the loss of a lease counts as an attempt of all its messages. A principal that may
// not settle messages has leases with storage.BlameUnknown. It must not be able to use up an SQS queue's receive count.
func (t *transaction) countsEveryAttempt(l *storage.PageLease) bool {
	return t.level >= levelRedeliveries && l.Blame != storage.BlameUnknown
}

// blameSpan returns messages whose lease has expired to the mailbox, and counts a failure or a crash according to the
// lease's blame.
func (l *lostReceivers) blameSpan(mb *mailbox, rows mailboxRows, o *Outcome, p *page, span storage.Span) {
	if p.parked != nil {
		// Without this, a search for the receiver's messages would read and change a second copy.
		mb.parked.markChanged(rows, p.parked)
	}
	if rows.level >= levelBlame {
		l.forgetWorkOrder(mb, rows, p.Leases[span.Ref])
	}
	back := func(part storage.Span, how settlement) {
		mb.countFailed(rows, &part, how)
		to := mb.stateAfter(rows, part, how)
		if to.State == storage.SpanDelayed && (o.Deadline == 0 || to.Due < o.Deadline) {
			o.Deadline = to.Due
		}
		mb.returnSpan(rows, p, part, to)
	}
	blame := mb.blameOf(&p.Leases[span.Ref])
	if blame == storage.BlameAlone { // the delay lets the messages go first that waited behind it
		back(span, settlement{failed: true, dueMillis: rows.now + int64(SettingsOf(mb.row)[SettingBackOff])})
		return
	}
	counts := rows.countsEveryAttempt(&p.Leases[span.Ref])
	l.splitByWork(mb, rows, p, span, func(part storage.Span, atWork bool) {
		crashes := crashesAfter(part.Crashes, atWork && blame == storage.BlameShared)
		switch {
		case blame == storage.BlameUnknown:
			back(part, settlement{failed: atWork, unattempted: !atWork && !counts})
		case blame == storage.BlameNone || !atWork || crashes < SuspectCrashes:
			// A message that seems to have waited may be the cause too, because acks of older ones may have been lost.
			back(part, settlement{crashes: crashes, unattempted: !atWork && !counts})
		default:
			settings := SettingsOf(mb.row)
			for at := int(part.First); at <= int(part.Last); at++ {
				one := part
				one.First = uint8(at)
				one.Last = uint8(at)
				delay := suspectDelay(mb.row.ID, p.seq(one.First), crashes,
					settings[SettingBackOff], settings[SettingBackOffMost])
				back(one, settlement{crashes: crashes, failed: crashes > freeCrashes, dueMillis: rows.now + delay})
			}
		}
	})
}

// splitByWork calls fn with the parts of a span that is under a lease that has expired: those that the receiver was
// handling, and those that only waited.
func (l *lostReceivers) splitByWork(
	mb *mailbox, rows mailboxRows, p *page, span storage.Span, fn func(part storage.Span, atWork bool),
) {
	if p.Leases[span.Ref].Workers == 0 {
		fn(span, true)
		return
	}
	atWork := l.findAtWork(mb, rows, p.Leases[span.Ref])
	for first := int(span.First); first <= int(span.Last) && rows.err == nil; {
		part := span
		seq := p.seq(uint8(first))
		part.First = uint8(first)
		working := false
		for _, s := range atWork {
			if s.first <= seq && seq <= s.last {
				part.Last = min(part.Last, p.offset(min(s.last, p.end())))
				working = true
			} else if seq < s.first && s.first <= p.seq(part.Last) {
				part.Last = p.offset(s.first - 1)
			}
		}
		first = int(part.Last) + 1
		fn(part, working)
	}
}

// findAtWork returns the numbers of the messages that a receiver was handling. The first time, it finds them, and notes
// in the receiver's other leases that none of their messages was among them.
func (l *lostReceivers) findAtWork(mb *mailbox, rows mailboxRows, lease storage.PageLease) []seqSpan {
	who := partyOf(&lease)
	atWork, known := l.atWork[who]
	if known || lease.Workers == storage.NoneAtWork {
		return atWork
	}
	left := uint64(lease.Workers)
	var leases [][8]byte // that hold these messages
	l.eachHeld(mb, rows, who, func(p *page, s storage.Span) {
		under := &p.Leases[s.Ref]
		switch {
		case mb.followsInLease(rows, p.parked):
		case left > 0:
			n := min(left, uint64(s.Last-s.First)+1)
			atWork = append(atWork, seqSpan{p.seq(s.First), p.seq(s.First) + n - 1})
			leases = append(leases, under.ID)
			left -= n
		case under.Workers != 0 && under.Workers != storage.NoneAtWork && !slices.Contains(leases, under.ID):
			under.Workers = storage.NoneAtWork
			p.dirty = true
			if p.parked != nil {
				mb.parked.markChanged(rows, p.parked)
			}
		}
	})
	l.atWork[who] = atWork
	return atWork
}

// eachHeld calls fn with all spans of messages that a receiver holds, in the order of their numbers.
func (l *lostReceivers) eachHeld(mb *mailbox, rows mailboxRows, who party, fn func(p *page, s storage.Span)) {
	if l.atWork == nil {
		l.atWork = map[party][]seqSpan{}
		l.parked = map[party][]*parkedMessage{}
		for _, m := range mb.parkedUnderLeases(rows, func(*storage.PageLease) bool { return true }) {
			of := partyOf(&m.Leases[m.span().Ref])
			l.parked[of] = append(l.parked[of], m)
		}
	}
	same := func(l *storage.PageLease) bool { return partyOf(l) == who }
	var parked []*parkedMessage
	for _, m := range l.parked[who] {
		m = mb.parked.latestCopy(m)
		if m.span().State == storage.SpanLeased && same(&m.Leases[m.span().Ref]) {
			parked = append(parked, m)
		}
	}
	first, last := mb.leases.heldBy(who.receiver, who.principal)
	mb.eachLeasedSpan(rows, first, last, parked, same, fn)
}

// forgetWorkOrder is called when a lease expires. A receiver that holds messages of different priorities, or one from a
// retry lane, did not get them oldest first, so nobody knows which ones it was handling. All of them then count as
// being handled.
func (l *lostReceivers) forgetWorkOrder(mb *mailbox, rows mailboxRows, lease storage.PageLease) {
	who := partyOf(&lease)
	if lease.Workers == 0 || lease.Workers == storage.NoneAtWork || mb.counts.parked.Leased == 0 || l.compared[who] {
		return
	}
	if l.compared == nil {
		l.compared = map[party]bool{}
	}
	l.compared[who] = true
	var held uint // a bit for each priority
	fromLane := false
	l.eachHeld(mb, rows, who, func(p *page, s storage.Span) {
		priority := storage.PriorityNormal
		if p.parked != nil {
			priority = p.parked.rules.Priority
			s.Attempts-- // This is the count that the lease has found.
			fromLane = fromLane || mb.settings.takesTurns(rows.level) && keepsComingBack(p, s)
		}
		held |= 1 << priority
	})
	if held&(held-1) == 0 && !fromLane {
		return
	}
	l.eachHeld(mb, rows, who, func(p *page, s storage.Span) {
		p.Leases[s.Ref].Workers = 0
		p.dirty = true
		if p.parked != nil {
			mb.parked.markChanged(rows, p.parked)
		}
	})
}
