package pinstore

import (
	"testing"

	"github.com/sealmq/sealmq/internal/lineage"
)

// The pin went from key 1 to key 2, and the organisation then moved it to key 4. Key 3, a successor of key 2 that the
// client never saw, was in use until then.
func TestSkippedKeyEndsWithItsNearestPredecessor(t *testing.T) {
	k := knownName{Pin{Name: "bob", Key: key(4)}, pinNote{former: []formerKey{{key(1), 10}, {key(2), 90}}}}
	for want, steps := range map[uint32][]lineage.Step{
		90: {{From: key(1), To: key(2)}, {From: key(2), To: key(3)}},
		10: {{From: key(1), To: key(3)}},
	} {
		claim := Claim{Name: "bob", Key: key(3), Lineage: lineage.Lineage{Name: "bob", Steps: steps}, Unvouched: true}
		s, _, err := k.judgeOtherKey(&claim)
		if err != nil || s.Trust != TrustFormer || !s.Replaced.Equal(timeOfMinute(want)) {
			t.Errorf("got %+v and %v, want a key that was replaced in minute %d", s, err, want)
		}
	}
}
