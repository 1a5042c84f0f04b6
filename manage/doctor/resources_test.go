package doctor

import (
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/wire"
)

func TestAdviceForAFullDiskFollowsTheProgress(t *testing.T) {
	for name, test := range map[string]struct {
		progress *wire.Reclaiming
		next     string
	}{
		"an older node":       {nil, "sealmq mailbox purge"},
		"enough is pending":   {&wire.Reclaiming{Freed: 1e8, Pending: 2e9}, "sealmq doctor"},
		"messages have to go": {&wire.Reclaiming{Pending: 1e8, Consume: 3e9}, human.Bytes(3e9)},
		"other files fill it": {&wire.Reclaiming{Consume: 3e10}, human.Bytes(15e8)},
	} {
		info := &wire.NodeInfo{Disk: wire.DiskInfo{Total: 1e11, Free: 3e9, Least: 4e9, Reserve: 1, Live: 2e10}}
		if test.progress != nil {
			info.SetReclaiming(*test.progress)
		}
		d := new(diagnosis)
		d.reportFullDisk("n1", info)
		f := d.findings[0]
		if !strings.Contains(f.Next, test.next) || !strings.Contains(f.Evidence, human.Bytes(15e8)) ||
			test.progress != nil && !strings.Contains(f.Evidence, human.Bytes(test.progress.Pending)) {
			t.Errorf("%s: %+v", name, f)
		}
	}
}
