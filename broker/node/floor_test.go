package node

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/storage"
)

func TestGroupIsRaisedOnceAMajorityOfItsVotersAnswers(t *testing.T) {
	const floor = release.FloorLevel
	type levels = map[string]uint8
	for name, test := range map[string]struct {
		levels levels
		isNew  bool
		want   uint8 // 0 if the group must wait
	}{
		"all voters":               {levels{"a": floor, "b": floor, "c": floor}, false, floor},
		"a majority":               {levels{"a": floor, "b": floor}, false, floor},
		"a minority":               {levels{"a": floor}, false, 0},
		"nodes without a vote":     {levels{"a": floor, "d": floor, "e": floor}, false, 0},
		"later versions":           {levels{"a": floor + 1, "b": floor + 1, "c": floor + 1}, false, floor},
		"new, later versions":      {levels{"a": floor + 2, "b": floor + 1}, true, floor + 1},
		"new, a minority":          {levels{"a": floor + 1}, true, 0},
		"new, an earlier nonvoter": {levels{"a": floor + 1, "b": floor + 1, "d": floor}, true, floor},
	} {
		level, ok := chooseLevel(test.levels, []string{"a", "b", "c"}, test.isNew)
		if ok != (test.want != 0) || ok && level != test.want {
			t.Errorf("%s: level %d, ok=%v", name, level, ok)
		}
	}
}

func TestNodesBelowTheFloorAreOutdated(t *testing.T) {
	got := listOutdated(map[string]uint8{"d": 2, "c": release.FloorLevel + 1, "b": release.FloorLevel, "a": 6})
	if !slices.Equal(got, []string{"a", "d"}) {
		t.Errorf("outdated are %v", got)
	}
}

// oldRules is a state machine below the floor, whose last entry has a time.
type oldRules struct {
	rules
	millis int64
}

func (r oldRules) Level() uint8          { return 3 }
func (r oldRules) TimeMillis() int64     { return r.millis }
func (r oldRules) Clock() *storage.Clock { return new(storage.Clock) }

// Level 3 cannot hold a jump of the clocks, so an entry with the time of a wrong clock would expire its messages.
func TestRaiseDoesNotMoveTheTime(t *testing.T) {
	const applied = 1_000_000_000_000
	wrong := &fakeTime{wall: time.UnixMilli(applied).AddDate(1, 0, 0)}
	g := groupTime{clock: wrong.clock(), rules: oldRules{millis: applied}}
	if stamp, set := g.stampEntry(); stamp != applied || set != nil {
		t.Errorf("the entry has the time %d, and begins with %v", stamp, set)
	}
}
