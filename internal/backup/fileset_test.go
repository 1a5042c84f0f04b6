package backup

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFileSetBehavesLikeAMap(t *testing.T) {
	var names []string
	for _, run := range []ID{{1}, {0xab}} {
		for _, kind := range []Kind{KindRing, KindRows, KindBodies, KindSecrets, KindSummary} {
			for _, id := range []ID{{}, {0xcd}, run} {
				name := (&Object{Kind: kind, Run: run, ID: id}).name()
				names = append(names, name, name+"0", name+"/x", strings.Replace(name, "cd", "CD", 1))
			}
		}
		dir := runDir + run.String() + "/"
		names = append(names, partName(run, 1), numberedName(listDir, 1, run), dir+"-"+run.String(), dir+run.String())
	}
	var set fileSet
	want, random := map[string]int64{}, rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		if name := names[random.IntN(len(names))]; random.IntN(2) == 0 {
			want[name] = random.Int64N(1 << 46)
			set.add(name, want[name])
		} else {
			delete(want, name)
			set.remove(name)
		}
		got := map[string]int64{}
		for _, prefix := range []string{"l", runDir, secretsDir + "0", secretsDir + "a"} {
			for name := range set.names(prefix) {
				got[name] += set.size(name)
			}
		}
		if !maps.Equal(got, want) || set.count != len(want) {
			t.Fatalf("the set has %d files, %v, and not %v", set.count, got, want)
		}
	}
}

// A file that a kept backup needs must not pass for unneeded because a listing has shown it again.
func TestMarkOutlastsAnotherListing(t *testing.T) {
	var set fileSet
	needed, other := ringOf(ID{1}), ringOf(ID{2})
	set.add(needed.name(), 1)
	set.add(other.name(), 1)
	set.mark([]Object{needed})
	set.add(needed.name(), 2)
	if got := slices.Collect(set.unmarked(func(ID) bool { return true })); !slices.Equal(got, []string{other.name()}) {
		t.Errorf("%q have no mark", got)
	}
}

// Listings come two names at a time, and deletions only hide, so that every result depends on the versions too.
func TestBatchesChangeNoPrune(t *testing.T) {
	b := inBucket(daily(t, 12))
	b.hide(b.with(secretsDir)[1], b.with(secretsDir)[4])
	files, hidden, usual := b.files, b.hidden, listBatch
	defer func() { listBatch = usual }()
	for _, b.hides = range []bool{false, true} {
		prune := func(batch int) (Pruned, []string) {
			b.files, b.hidden, listBatch = maps.Clone(files), maps.Clone(hidden), batch
			p := must(b.listAll().Prune(t.Context(), Retention{Keep: 8 * day}, time.Now(), false))
			p.Failure = nil // It names one of the files.
			return p, append(b.with(""), slices.Sorted(maps.Keys(b.hidden))...)
		}
		want, wantLeft := prune(usual)
		got, left := prune(2)
		if !reflect.DeepEqual(got, want) || !slices.Equal(left, wantLeft) || got.Files+got.Refused < 20 {
			t.Errorf("%+v leaves %d files, and %+v leaves %d", got.Removed, len(left), want.Removed, len(wantLeft))
		}
	}
}
