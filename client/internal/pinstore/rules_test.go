package pinstore

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/lineage"
)

// A name is replaced and then rekeyed, and a receiver meets the newest key first. Mail of the key in between still
// opens, unless a person has distrusted that key.
func TestSignedKeyBringsItsPredecessors(t *testing.T) {
	lost, between, newest := [32]byte{1}, [32]byte{2}, [32]byte{3}
	const rekeyed = 2000
	for _, distrusted := range [][]formerKey{nil, {{key: between}}} {
		k := knownName{Pin: Pin{Name: "sam", Key: lost}}
		k.distrusted, k.marks = distrusted, markRecorded
		all := newPinned()
		all.putName(k)
		c := Claim{Name: "sam", Key: newest, Signed: time.Unix(60, 0)}
		c.Lineage.Steps = []lineage.Step{{From: between, To: newest, Minute: rekeyed}}
		_, change, err := all.judgeClaim(&c, false)
		if err != nil {
			t.Fatal(err)
		}
		change(&all, new(pinWrite))
		s, _, err := all.judgeClaim(&Claim{Name: "sam", Key: between}, false)
		if opens := err == nil && s.Replaced.Equal(timeOfMinute(rekeyed)); opens != (distrusted == nil) {
			t.Errorf("with %d distrusted keys: %+v, %v", len(distrusted), s, err)
		}
	}
}
