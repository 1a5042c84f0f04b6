package machine

import (
	"math/rand/v2"
	"testing"

	"github.com/sealmq/sealmq/test/testkit"
)

// Steps of the time, in both directions and among random commands, leave the same rows however the entries are grouped
// into runs, and whatever is in memory. The twin does not know steps: it only makes the commands plausible.
func TestSetTimeIsDeterministic(t *testing.T) {
	testkit.NotUnderRace(t)
	seeds := testkit.Size[uint64](t, 2, 6, 60)
	for seed := range seeds {
		g, r := newGenerator(seed), rand.New(rand.NewPCG(seed, 2))
		var entries []Entry
		log := testLog{}
		add := func(data []byte) {
			log.index++
			entries = append(entries, Entry{Index: log.index, Term: 1, Data: data})
		}
		set := func(to int64, confirmed bool) { add((&SetTime{to, confirmed}).Append(AppendEntryHeader(nil, 0, 1))) }
		add((&Raise{Level}).Append(AppendEntryHeader(nil, testNow, 1)))
		for i := range 400 {
			if i%25 == 24 {
				by := []int64{20 * minuteMillis, 180 * minuteMillis, 3 * dayMillis}[r.IntN(3)]
				if r.IntN(2) == 0 {
					by = -by
				}
				g.log.now += by
				g.twin.now = g.log.now
				set(g.log.now, r.IntN(2) == 0)
			}
			e, _ := g.entry(false)
			add(e.Data)
		}
		want := applyAnew(t, entries, 1, true)
		for _, size := range []int{7, len(entries)} {
			compareRows(t, applyAnew(t, entries, size, false), want)
		}
	}
}
