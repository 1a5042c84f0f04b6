package machine

import (
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// poisoned runs a receiver that does not isolate suspects, and crashes whenever it holds a poison message.
type poisoned struct {
	*limitBox
	poisons         []uint64
	perKey          uint16
	rounds, crashes int // a round is the time of one job
	acked           int
}

func newPoisoned(t *testing.T, failures uint64, poisons ...uint64) *poisoned {
	p := &poisoned{limitBox: newLimitBox(t), poisons: poisons}
	p.run(&Raise{Level})
	p.run(&MailboxSet{Mailbox: boxID(1), Settings: []storage.Setting{
		{Number: SettingFailures, Value: failures}, {Number: SettingBackOffMost, Value: 1000},
	}})
	return p
}

// round leases as many messages as possible, and acknowledges all or none. Afterwards, every delay is over.
func (p *poisoned) round() []Delivery {
	c := p.lease(MaxResident)
	c.Blame, c.PerKey = storage.BlameShared, p.perKey
	got := p.run(c)[0].Deliveries
	if slices.ContainsFunc(got, func(d Delivery) bool { return slices.Contains(p.poisons, d.Seq) }) {
		p.crashes++
	} else if len(got) > 0 {
		ack := &Ack{Principal: "ada", Mailbox: boxID(1), Lease: c.Lease}
		for _, d := range got {
			if ack.Ranges = append(ack.Ranges, SeqRange{d.Seq, 1}); d.Failures > 0 {
				p.t.Fatalf("the healthy message %d has %d failures", d.Seq, d.Failures)
			}
		}
		slices.SortFunc(ack.Ranges, func(a, b SeqRange) int { return int(a.First) - int(b.First) })
		p.run(ack)
		p.acked += len(got)
	}
	p.rounds++
	for range 2 {
		p.log.now += DefaultLeaseMillis
		p.run(&Expire{Mailbox: boxID(1), Ranges: []SeqRange{{1, uint32(p.counter)}}})
	}
	return got
}

// finish runs rounds until no message is left, and checks that exactly the poison messages are dead letters.
func (p *poisoned) finish(mostRounds int) {
	p.t.Helper()
	for len(p.round()) > 0 && p.rounds <= mostRounds {
	}
	s, err := written(p.t, p.m).MailboxState(1)
	poisons := len(p.poisons)
	if err != nil || p.rounds > mostRounds+1 || int(s.Dead) != poisons || p.acked+poisons != int(p.counter) {
		p.t.Errorf("after %d rounds and %d crashes, %d are acked and %d are dead: %v",
			p.rounds, p.crashes, p.acked, s.Dead, err)
	}
}

const longTTL = 500 // minutes

// Suspects are cleared in groups, and only the group of the poison message is tried one by one.
func TestManySuspectsAreClearedInGroups(t *testing.T) {
	const n = 6 * MaxSuspects
	p := newPoisoned(t, 2, n/2)
	p.run(p.send(n, 1, longTTL))
	p.finish(SuspectCrashes + n/MaxSuspects + MaxSuspects + 4)
	if p.crashes != freeCrashes+2 {
		t.Errorf("%d crashes", p.crashes)
	}
}

// The second poison message arrives at the worst time: during the trials of a healthy message.
func TestSecondPoisonSpoilsOnlyTwoTrials(t *testing.T) {
	p := newPoisoned(t, 1, 2, 3)
	p.run(p.send(2, 1, longTTL))
	for range trialCrashes {
		p.round()
	}
	p.run(p.send(1, 1, longTTL))
	p.finish(20)
}

// Each predecessor of a poison message could otherwise cost a crash, without making the poison message a suspect.
func TestPoisonBehindItsOrderingKey(t *testing.T) {
	p := newPoisoned(t, 1, 9)
	p.perKey = 10
	p.run(withKeys(p.send(10, 1, longTTL), "aaaaaaaaab"))
	if p.finish(20); p.crashes != freeCrashes+1 {
		t.Errorf("%d crashes", p.crashes)
	}
}

func TestSuspectsOfDifferentPriorities(t *testing.T) {
	p := newPoisoned(t, 1, 3)
	c := p.send(3, 1, longTTL)
	c.Items[0].Rules = &storage.Rules{Priority: storage.PriorityLow}
	c.Items[2].Rules = &storage.Rules{Priority: storage.PriorityUrgent}
	p.run(c)
	p.finish(8)
}

func TestMailboxThatNeverGivesUpLeasesSuspectsTogether(t *testing.T) {
	p := newPoisoned(t, MaxFailureLimit, 1)
	p.run(p.send(2, 1, longTTL))
	for range freeCrashes + 2 {
		if got := p.round(); len(got) != 2 || got[0].Stage != StageNone {
			t.Fatalf("round %d has leased %+v", p.rounds, got)
		}
	}
}

func TestOneIsolatingReceiverHoldsSuspects(t *testing.T) {
	for level, want := range map[uint8]uint64{levelOneIsolator - 1: 3, levelOneIsolator: 4} {
		b := newLimitBox(t)
		b.run(&Raise{level})
		b.run(b.send(4, 1, longTTL))
		lease := func(receiver byte, n uint32) uint64 {
			c := b.lease(n)
			c.Blame, c.Receiver = storage.BlameNone, [16]byte{receiver}
			return b.run(c)[0].Deliveries[0].Seq
		}
		expire := func() {
			b.log.now += DefaultLeaseMillis
			b.run(&Expire{Mailbox: boxID(1), Ranges: []SeqRange{{1, 4}}})
		}
		for range SuspectCrashes {
			lease(1, 3)
			expire()
		}
		got := []uint64{lease(1, 1), lease(1, 1), lease(2, 1)}
		expire()
		if got = append(got, lease(2, 1)); !slices.Equal(got, []uint64{1, 2, want, 1}) {
			t.Errorf("at level %d, the leases began with %v", level, got)
		}
	}
}
