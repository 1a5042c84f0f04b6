package machine

import (
	"encoding/binary"
	"math"

	"github.com/sealmq/sealmq/storage"
)

// A poison message crashes its receiver, so the leases of healthy messages expire together with its own. From
// LevelBlame on, an expired lease therefore counts as a crash, and a message with several crashes is a suspect. A
// receiver that isolates suspects reports when it handles one alone, and only that lease counts as a failure.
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
	// MaxSuspects is the number of suspects that a mailbox leases at once. It is the square root of MaxInFlight, which
	// clears that many suspects in the fewest rounds: first in groups, and then one group one by one.
	MaxSuspects = 100

	// A suspect that cannot be leased is postponed by up to the mailbox's lease or maxPostponeMillis, whichever is
	// shorter. Each delayed message adds postponeEachMillis, so that many suspects do not keep the group busy.
	maxPostponeMillis  = 10_000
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
	case crashes < SuspectCrashes || failures >= MostFailures:
		return StageNone
	case crashes < trialCrashes:
		return StageGroup
	case crashes <= freeCrashes:
		return StageTrial
	}
	return StageFailing
}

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

// leasedSuspects is what a lease command knows about the suspects that are leased under storage.BlameShared.
type leasedSuspects struct {
	known     bool  // the command has met a suspect, and has counted those that are leased
	stages    uint8 // a bit for each of their stages; there are several only after SettingFailures has changed
	count     uint16
	postponed uint16 // by this command
}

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

// postponeSuspect delays the first message of a span, so that the command can get at the messages behind it. It ends a
// command that has postponed MaxInFlight messages.
func (op *leasing) postponeSuspect(p *page, span storage.Span) {
	mb, now := op.mailbox, op.rows.now
	span.Last = span.First
	limit := uint64(min(mb.settings.leaseMillis, maxPostponeMillis)) + mb.counts.delayed*postponeEachMillis
	delay := pseudoRandom(mb.row.ID, p.seq(span.First), binary.BigEndian.AppendUint64(nil, uint64(now)), limit)
	mb.returnSpan(op.rows, p, span, mb.stateAfter(op.rows, span, settlement{dueMillis: now + delay}))
	op.suspects.postponed++
	op.outcome.More = true
	op.full = op.suspects.postponed == MaxInFlight
}
