package admin

import (
	"bytes"
	"context"

	"github.com/sealmq/sealmq/wire"
)

// SignedNames returns the statements that the cluster stores about the keys of one name, unverified. Unlike
// [Client.Statements], it needs no permission.
func (c *Client) SignedNames(ctx context.Context, name string) (all [][]byte, err error) {
	if err := checkPrincipal(name); err != nil {
		return nil, err
	}
	var reply wire.StatementListReply
	if err := c.askControl(ctx, &wire.StatementList{Name: name}, &reply); err != nil {
		return nil, err
	}
	for _, b := range reply.Statements {
		all = append(all, bytes.Clone(b))
	}
	return all, nil
}
