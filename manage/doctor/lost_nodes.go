package doctor

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
)

// askLayout reads the cluster's layout, and the removed nodes whose disks are not destroyed yet.
func (f *Facts) askLayout(ctx context.Context, c *client.Client) {
	l, err := admin.New(c).Layout(ctx)
	f.noteFailure("removed nodes", err)
	if err == nil {
		f.Layout = l
		f.Undestroyed = l.Undestroyed()
	}
}

// checkLostNodes reports what is left to do after nodes were forced out: groups that lack voters, and disks that are
// not destroyed.
func (d *diagnosis) checkLostNodes() {
	for _, v := range voterSets(d.Status) {
		v.groups = slices.DeleteFunc(v.groups, func(g admin.GroupStatus) bool { return g.LostVoters == 0 })
		if len(v.groups) > 0 {
			d.add(votersLost, v.formatGroups(), "%d voter(s) are lost; the voters are %s", v.groups[0].LostVoters,
				joinList(v.voters)).
				advise("restart no node, and add nodes unless groups are moving in: sealmq node ls. To stay at this "+
					"size: sealmq cluster set accept-voters=%d", len(v.voters))
		}
	}
	for _, node := range d.Undestroyed {
		d.add(diskNotDestroyed, node, "the node was forced out, and its disk may still be readable").
			advise("when you have destroyed the disk: sealmq node rm %s --destroyed", node)
	}
}
