package quotas

import (
	"errors"
	"testing"

	"github.com/sealmq/sealmq/broker/internal/disks"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// sizedGroup has one mailbox.
type sizedGroup struct {
	tight         disks.Tightness
	all, retained uint64
}

func (g *sizedGroup) Tightness() disks.Tightness                  { return g.tight }
func (g *sizedGroup) MailboxBytes(uint64) (uint64, uint64, error) { return g.all, g.retained, nil }

func TestGrowthCountsFromTheLowestSizeOfAPeriod(t *testing.T) {
	first, second := disks.Tightness{AllowanceBytes: 800, Since: 1}, disks.Tightness{AllowanceBytes: 800, Since: 9}
	g, mb := new(sizedGroup), &storage.Mailbox{Number: 1}
	growth := NewGrowth(g)
	for _, step := range []struct {
		what    string
		state   sizedGroup
		refused uint64 // the growth, or 0 if the send is admitted
	}{
		{"a large backlog", sizedGroup{first, 50_000, 0}, 0},
		{"within the allowance", sizedGroup{first, 50_799, 0}, 0},
		{"at the allowance", sizedGroup{first, 50_800, 0}, 800},
		{"acknowledged and retained", sizedGroup{first, 60_000, 9_500}, 0},
		{"mostly consumed", sizedGroup{first, 1000, 0}, 0},
		{"grown again", sizedGroup{first, 2000, 0}, 1000},
		{"the disk has room", sizedGroup{disks.Tightness{}, 3000, 0}, 0},
		{"it is tight again", sizedGroup{second, 4000, 0}, 0},
		{"grown in that period", sizedGroup{second, 4900, 0}, 900},
		{"drained", sizedGroup{second, 0, 0}, 0},
	} {
		*g = step.state
		var c wire.MailboxCondition
		flagErr, err := growth.FlagExceeded(&c, mb), growth.Admit(mb, ForOthers)
		if want := step.refused > 0; errors.Is(err, ErrGrowing) != want || (c.Troubles == wire.TroubleFull) != want ||
			c.RefusedGrowth() != step.refused || flagErr != nil {
			t.Errorf("%s: the send gets %v, and the condition is %+v, %v", step.what, err, c, flagErr)
		}
	}
	if len(growth.lowest) > 0 {
		t.Errorf("an empty mailbox is still watched: %v", growth.lowest)
	}
}
