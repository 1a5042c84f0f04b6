package access

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/renewal"
)

// revokeMissed revokes the keys that this machine has replaced offline under a block. It must precede a change of that
// block, after which nothing shows when they were replaced.
func revokeMissed(ctx context.Context, a *cli.App, c *client.Client, caDir, name string) error {
	if caDir, _ = a.CADir(caDir); caDir == "" || !ca.HasAuthorities(caDir) {
		return nil
	}
	_, err := renewal.RevokeReplaced(ctx, c, caDir, name)
	return err
}

// revokeBeforeUnblock fails if an unblock would bring a replaced key back, unless the operator confirms that.
func revokeBeforeUnblock(ctx context.Context, a *cli.App, c *client.Client, name string) error {
	if err := revokeMissed(ctx, a, c, "", name); err != nil && !a.Yes {
		return fail.Advise(err, "after a theft, leave %s blocked: its newer certificates work in spite of the block. "+
			"To unblock it, although the replaced keys may then work again, add --yes", name)
	}
	return nil
}

// tryRevokeMissed is revokeMissed for a new block, which may be urgent and must not fail because of it.
func tryRevokeMissed(ctx context.Context, a *cli.App, c *client.Client, ca, name string) {
	ctx, cancel := context.WithTimeout(ctx, a.Env().Timeout/4)
	defer cancel()
	if err := revokeMissed(ctx, a, c, ca, name); err != nil {
		a.Out.Line("warning: could not revoke the keys that were replaced under an earlier block: " + err.Error())
	}
}

// tryNoteBlockedKeys notes the identity keys that a new block covers, if the CAs are on this machine.
func tryNoteBlockedKeys(ctx context.Context, a *cli.App, c *client.Client, caDir, name string, block time.Time) {
	if caDir, _ = a.CADir(caDir); caDir == "" || !ca.HasAuthorities(caDir) {
		return
	}
	if err := renewal.NoteBlockedKeys(ctx, c, caDir, name, block); err != nil {
		a.Out.Line("warning: could not note the keys of the blocked service's mailboxes: " + err.Error())
	}
}
