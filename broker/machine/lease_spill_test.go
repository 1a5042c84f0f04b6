package machine

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
)

func spillEarly(t *testing.T, from uint64) {
	t.Cleanup(func() { spillFrom = MaxResident })
	spillFrom = from
}

func (b *limitBox) countLeased() uint64 {
	s, err := written(b.t, b.m).MailboxState(1)
	if err != nil {
		b.t.Fatal(err)
	}
	return s.Leased
}

func TestLeasesUpToTheLimitTakeBoundedMemoryAndWork(t *testing.T) {
	testkit.NotUnderRace(t)
	b := newLimitBox(t)
	b.run(&Raise{Level})
	for range MaxInFlight / 1000 {
		commands := []command{b.send(1001, 1, longTTL)}
		for range 100 {
			commands = append(commands, b.lease(10))
		}
		b.run(commands...)
	}
	if o := b.run(b.lease(1))[0]; o.Empty != EmptyLimit || b.countLeased() != MaxInFlight {
		t.Fatalf("%d are leased: %+v", b.countLeased(), o)
	}
	if b.m.cache.cost > 1<<20 {
		t.Errorf("the mailbox takes %d bytes", b.m.cache.cost)
	}
	if o := b.run(&Ack{"ada", boxID(1), leaseID(MaxInFlight / 10), []SeqRange{{MaxInFlight, 1}}})[0]; !o.Wake {
		t.Errorf("leaving the limit wakes nobody: %+v", o)
	}
	plan, err := PlanReleases(written(t, b.m), &storage.Mailbox{Number: 1, ID: boxID(1)}, "ada")
	for i := range plan {
		before := b.countLeased()
		b.run(&plan[i])
		if n := before - b.countLeased(); n > MaxResident {
			t.Errorf("one command has released %d messages", n)
		}
	}
	if err != nil || b.countLeased() != 0 {
		t.Errorf("%d stay leased: %v", b.countLeased(), err)
	}
}

func TestSpilledLeaseIsRepeatedAndExpires(t *testing.T) {
	spillEarly(t, 0)
	b := newLimitBox(t)
	b.run(&Raise{Level})
	pull := func() Outcome {
		c := b.lease(300)
		c.Receiver[0], c.Attempt[0] = 1, 1
		return b.run(c)[0]
	}
	b.run(b.send(400, 1, longTTL))
	first := pull()
	for _, when := range []string{"before", "after"} {
		if o := pull(); o.Lease != first.Lease || !reflect.DeepEqual(o.Deliveries, first.Deliveries) {
			t.Errorf("the attempt is not repeated %s a write", when)
		}
		written(t, b.m)
	}
	b.log.now -= minuteMillis
	b.run(&SetTime{b.log.now, true})
	if held, err := written(t, b.m).LeasedUnder(1, first.Lease, "ada", []uint64{7, 400}); len(held) != 1 {
		t.Errorf("the lease holds %v: %v", held, err)
	}
	b.log.now += DefaultLeaseMillis
	expire := &Expire{Mailbox: boxID(1)}
	err := b.m.reader.DeadlinesOf(1, b.log.now, func(d storage.Deadline) error {
		expire.Ranges = append(expire.Ranges, SeqRange{d.First, d.Count})
		return nil
	})
	b.run(expire)
	if s, _ := written(t, b.m).MailboxState(1); err != nil || s.Features.Spilled != (storage.SpilledCounts{}) {
		t.Errorf("%+v are left: %v", s.Features.Spilled, err)
	}
}

func TestSpilledLeasesAgreeWithTheTwinAndOnEveryReplica(t *testing.T) {
	testkit.NotUnderRace(t)
	spillEarly(t, 0)
	for seed := range uint64(testkit.Size(t, 2, 2, 40)) {
		log := compareWithTwin(t, seed, 500)
		for _, longest := range []int{30, 1} {
			replay(t, log, rand.New(rand.NewPCG(seed, uint64(longest))), longest, longest > 1)
		}
	}
}

func TestSuspectsAreKeptApartAmongSpilledLeases(t *testing.T) {
	spillEarly(t, 0)
	p := newPoisoned(t, 2, 1)
	p.run(p.send(5, 1, longTTL))
	for range trialCrashes {
		p.round()
	}
	for _, want := range []int{1, 0} {
		c := p.lease(1)
		c.Blame = storage.BlameShared
		if got := p.run(c)[0].Deliveries; len(got) != want {
			t.Errorf("%d messages begin a trial instead of %d", len(got), want)
		}
	}
}
