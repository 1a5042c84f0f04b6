package admin

import (
	"context"

	"github.com/sealmq/sealmq/wire"
)

// RevokeKeys revokes keys of a principal for good: neither [Client.Unblock] nor a restore brings them back. The call is
// idempotent. It requires an operator.
func (c *Client) RevokeKeys(ctx context.Context, keys wire.KeyRevoke) error {
	if err := checkPrincipal(keys.Subject); err != nil {
		return err
	}
	return c.askControl(ctx, &keys, new(wire.Done))
}
