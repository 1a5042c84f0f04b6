package bodies

import (
	"cmp"
	"context"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// Pebble merges files of bodies/ that overlap, and writes the result before it deletes them. The deletions of a sweep
// can overlap all files of a group, and so can the bodies of distant segments. A disk is tight if it does not count as
// full, but may lack the space for such a merge. The relocator then avoids both.

const (
	// roomShare limits what the relocator writes at once to 1/roomShare of the free space, unless the disk is full.
	roomShare = 4
	// maxMergeBytes is more than Pebble merges at once, however large the store is.
	maxMergeBytes = 512 << 20
)

// isDiskTight reports whether a merge of files in bodies/ may need more space than the disk can spare.
func isDiskTight(node Node) bool {
	stored := int64(0)
	for g := range node.Groups() {
		stored += g.relocatedBytes
	}
	return min(stored, maxMergeBytes) > node.FreeBytes()/roomShare
}

// sweepInSteps deletes dead bodies from one range of bodies/ at a time. Like a sweep, it leaves a range alone if more
// than half of it is live. Everything that the group has applied must be written out.
func (g *Group) sweepInSteps(ctx context.Context) error {
	ranges, err := g.stores.WeighBodies(ctx, g.id)
	// The cheapest go first, and make room for the others.
	slices.SortFunc(ranges, func(a, b storage.BodyRange) int { return cmp.Compare(a.LiveBytes, b.LiveBytes) })
	for i := 0; i < len(ranges) && err == nil; i++ {
		r := &ranges[i]
		if r.Bytes == 0 || 2*r.LiveBytes > r.Bytes {
			continue
		}
		var cost int64
		cost, err = g.stores.RewriteBytes(r)
		if err == nil && cost <= g.node.FreeBytes()/roomShare {
			err = g.rewriteRange(ctx, r)
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// rewriteRange frees the space of the bodies in a range that neither a live message nor a running backup needs.
func (g *Group) rewriteRange(ctx context.Context, r *storage.BodyRange) error {
	deleted, err := g.stores.RewriteBodies(ctx, r, g.retainBackupRows)
	g.relocatedBytes = max(g.relocatedBytes-deleted, 0)
	return err
}
