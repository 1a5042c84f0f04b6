package pinstore

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/lineage"
)

func TestOrganisationEndsAForkButNoManualBlock(t *testing.T) {
	for _, chosen := range [][32]byte{key(2), key(3)} {
		for _, manual := range []bool{false, true} {
			store := &Store{all: newPinned()}
			meet := func(to [32]byte, signed time.Time) error {
				steps := lineage.Lineage{Name: "bob", Steps: []lineage.Step{{From: key(1), To: to}}}
				c := Claim{Name: "bob", Key: to, Lineage: steps, By: Authority{Exists: true}, Signed: signed}
				return store.decideWithin(t.Context(), func(all *pinned) (pinChange, error) {
					_, change, err := all.judgeAndPin(&c, false)
					return change, err
				})
			}
			early := time.Now().Add(-time.Hour)
			if meet(key(2), early) != nil || meet(key(3), early) == nil || meet(key(2), early) == nil {
				t.Fatal("two successors have not blocked the name")
			}
			if manual {
				if _, err := store.Block("bob"); err != nil {
					t.Fatal(err)
				}
			}
			if err := meet(chosen, time.Now()); (err != nil) != manual {
				t.Errorf("key %x, manual block %v: got %v", chosen[0], manual, err)
			}
		}
	}
}
