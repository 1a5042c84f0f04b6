package admin

import (
	"context"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// EveryOwner is the owner of the default quota, which applies to each owner that has none of its own.
const EveryOwner = ">"

// SetQuota limits the total size of the messages in all mailboxes of an owner. While the owner has reached its quota,
// sends and imports to these mailboxes fail with client.CodeFull. The sizes are added up once a second, so an owner can
// exceed its quota by what is sent in that time. If bytes is 0, the quota is removed. The principal must be an
// operator.
func (c *Client) SetQuota(ctx context.Context, owner string, bytes uint64) error {
	if err := checkPrincipal(owner); err != nil {
		return err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	err := c.t.ToGroup(ctx, transport.ControlGroup, &wire.QuotaSet{Owner: owner, Bytes: bytes}, &wire.Done{})
	if errs.WasDone(err, errs.CodeNotFound) {
		return nil
	}
	return err
}

// Usage is the total size of the messages in all mailboxes of an owner.
type Usage struct {
	Owner   string
	Bytes   uint64
	Quota   uint64 // that applies to the owner; 0 if none does
	Default bool   // Quota is the default quota
}

// Quotas returns the usage of the owners that have a quota of their own, and of the 1,024 largest others, sorted by
// size. If only is not empty, it returns just that owner. Every principal may ask for its own usage. byDefault is the
// quota of [EveryOwner], or 0.
func (c *Client) Quotas(ctx context.Context, only string) (all []Usage, byDefault uint64, err error) {
	if only != "" {
		if err := checkPrincipal(only); err != nil {
			return nil, 0, err
		}
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var reply wire.QuotaListReply
	if err := c.t.ToGroup(ctx, transport.ControlGroup, &wire.QuotaList{Only: only}, &reply); err != nil {
		return nil, 0, c.explainDenial(err)
	}
	for _, item := range reply.Items {
		u := Usage{Owner: item.Owner, Bytes: item.UsedBytes, Quota: item.QuotaBytes}
		if u.Quota == 0 && reply.DefaultBytes > 0 {
			u.Quota, u.Default = reply.DefaultBytes, true
		}
		all = append(all, u)
	}
	return all, reply.DefaultBytes, nil
}
