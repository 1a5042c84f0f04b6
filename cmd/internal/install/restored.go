package install

import (
	"context"
	"errors"
	"strings"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

// takeRestoredData installs the data that follows the bundle, unless the node has data already.
func (n *Node) takeRestoredData(ctx context.Context, c *nodeconfig.Config) error {
	if !n.Bundle.HasData() {
		return nil
	}
	if !broker.IsWaiting(c.Path("data")) {
		n.Say("the node keeps the data that it has in %s", c.Path("data"))
		return n.Bundle.SkipData()
	}
	key, err := atrest.KeyRoot(n.Bundle.RestoreKey)
	if err != nil {
		return fail.Usage("the bundle has no key for its data")
	}
	// The node's user can edit the configuration, and must not choose a program for root.
	if source := c.Text("root_key"); strings.HasPrefix(source, atrest.FromProgram) && n.RootKey == "" {
		return fail.Usage("this command must run the program of the root key. To allow that, add --root-key %q", source)
	}
	if n.Dir == "" { // An earlier installation may have left the node waiting.
		if err := controlUnit(nodeUnit, "stop "+nodeUnit); err != nil {
			return err
		}
	}
	switch err := broker.TakeRestoredData(ctx, c.Options(), key, n.Bundle.UnpackData); {
	case errors.Is(err, broker.ErrHasRun):
		return fail.Exists(err.Error(), "install the bundle without data, and the node copies it from the others. "+
			"Only if the restored data has never run, stop all nodes, empty "+c.Path("data")+", and try again")
	case errors.Is(err, bundle.ErrData):
		return fail.WithHint(fail.Usage("%v", bundle.ErrData), "the node has no data yet: send it again")
	case err != nil:
		return c.Place(err)
	}
	return n.Bundle.SkipData()
}
