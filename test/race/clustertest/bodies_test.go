package clustertest

import (
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
)

// A body counts only if it has the digest in the message's row: another body may be in its place.
func TestBodyIsTheOneOfItsRow(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "namer", "namer.box")
	NewSender(box).Put(c.Leading(t, "namer", "namer.box"), 3)
	all, mistaken, err := c.Node(c.LeaderOf(t, c.GroupOf("namer.box"))).Mistaken()
	if err != nil || all < 3 || mistaken > 0 {
		t.Errorf("%d bodies of %d are taken for others, %v", mistaken, all, err)
	}
}
