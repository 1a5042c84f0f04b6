package machine

import (
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// inEachOrder runs a test with an ordering key, with strict order, and with both.
func inEachOrder(t *testing.T, level uint8, test func(gapBox)) {
	for key, order := range map[string]uint64{"k": OrderByKey, " ": OrderStrict, "s": OrderStrict} {
		t.Run(key, func(t *testing.T) {
			b := gapBox{newLimitBox(t), key}
			b.run(&Raise{level})
			b.setOne(SettingOrder, order)
			b.setOne(SettingDeadKeep, 60*minuteMillis)
			test(b)
		})
	}
}

// A message arrives every 20 minutes and lives for 30, so the key always has a dead letter that is younger than the
// failed one.
func TestOneFailureHoldsAKeyForABoundedTime(t *testing.T) {
	for level, want := range map[uint8]string{5: "R !2 3 4 5", 6: "!5 R !2 !3 !4"} {
		inEachOrder(t, level, func(b gapBox) {
			b.store(30)
			b.nackFirst(NackFinal)
			for range 4 {
				b.store(30)
				b.wait(20)
			}
			mustEqual(b.t, "the deliveries", b.drain(), want)
		})
	}
}

// A crash counts an attempt of every message that the worker had fetched, although it has begun only the first.
func TestCrashDoesNotLengthenAHold(t *testing.T) {
	for level, want := range map[uint8]string{6: "R !2 3 4", 7: "!4 R !2 !3"} {
		inEachOrder(t, level, func(b gapBox) {
			b.store(30, 30, 30, 500)
			c := b.lease(3)
			c.PerKey, c.Workers, c.Blame = 3, 1, storage.BlameNone
			b.run(c)
			b.wait(1)
			b.run(&Expire{boxID(1), everyMessage})
			b.nackFirst(NackFinal)
			b.wait(45)
			b.wait(35)
			mustEqual(b.t, "the deliveries", b.drain(), want)
		})
	}
}

func TestOnlyUnseenDeadLettersAfterAGapAreSkipped(t *testing.T) {
	move := func(b gapBox, to MoveTo, seq uint64) { b.run(&Move{"ada", boxID(1), to, []SeqRange{{seq, 1}}}) }
	for name, x := range map[string]struct {
		steps func(gapBox)
		want  string
	}{
		"a requeue keeps the order": {func(b gapBox) { move(b, MoveReady, 1) }, "1 R 2 3 4"},
		"a discard keeps the order": {func(b gapBox) { move(b, MoveRemoved, 1) }, "R 2 3 4"},
		"the hold after a discard ends": {func(b gapBox) {
			move(b, MoveRemoved, 1)
			b.wait(40)
			b.wait(40)
		}, "!4 R !3"},
		"a second failure holds": {func(b gapBox) {
			b.wait(50)
			b.store(500)
			b.nackFirst(NackFinal)
		}, "R !2 !3 !4 5"},
		"the gap is told once": {func(b gapBox) {
			b.wait(50)
			b.store(500)
			c := b.lease(1)
			b.run(c, &Ack{"ada", boxID(1), c.Lease, everyMessage})
			b.wait(80)
		}, "5"},
		"the stall is over": {func(b gapBox) {
			b.wait(50)
			b.store(5, 500)
			b.wait(20)
			move(b, MoveRemoved, 2)
			move(b, MoveRemoved, 3)
		}, "!4 !6"},
	} {
		t.Run(name, func(t *testing.T) {
			inEachOrder(t, 6, func(b gapBox) {
				b.store(9, 9, 50, 500)
				b.nackFirst(NackFinal)
				b.wait(30)
				x.steps(b)
				mustEqual(b.t, "the deliveries", b.drain(), x.want)
			})
		})
	}
}

func TestKeyThatWasStuckBeforeTheUpgradeResumes(t *testing.T) {
	inEachOrder(t, 5, func(b gapBox) {
		b.store(9, 9, 85, 500)
		b.nackFirst(NackFinal)
		b.wait(80)
		b.run(&Raise{6})
		b.wait(20)
		mustEqual(b.t, "the deliveries", b.drain(), "!4 R !2 !3")
	})
}

func TestTicksSkipALongKeyInSteps(t *testing.T) {
	before := resumeBudget
	t.Cleanup(func() { resumeBudget = before })
	resumeBudget = 3
	inEachOrder(t, 6, func(b gapBox) {
		b.store(append(slices.Repeat([]int{9}, 20), 500)...)
		b.nackFirst(NackFinal)
		b.wait(80)
		b.log.now += bucketMinutes * minuteMillis
		ticks := 1
		for ticks < 100 && b.run(&Tick{})[0].More {
			ticks++
		}
		got := b.run(b.lease(1))[0].Deliveries
		if ticks < 5 || ticks == 100 || len(got) != 1 || got[0].Seq != 21 || !got[0].AfterGap {
			b.t.Errorf("after %d ticks, the deliveries are %+v", ticks, got)
		}
	})
}

func TestImportSkipsDeadLettersAgain(t *testing.T) {
	inEachOrder(t, 6, func(b gapBox) {
		c := &Import{Principal: "ada", Mailbox: boxID(1), Source: [16]byte{1}}
		for i, it := range withKeys(b.send(2, 1, 500), b.key+b.key).Items {
			c.Items = append(c.Items, ImportItem{Seq: uint64(i + 1), Epoch: 1, NotAfterMinutes: it.NotAfterMinutes,
				Rules: it.Rules, Record: []byte{SchemeSealed, 0}})
		}
		c.Items[0].Dead = storage.DeadExpired | ImportAfterGap
		b.run(c)
		mustEqual(b.t, "the deliveries", b.drain(), "!2 R !1")
	})
}
