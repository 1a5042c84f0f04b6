package finish

import (
	"context"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/fail"
)

// ask makes requests to the cluster, within --timeout.
func ask[T any](ctx context.Context, f *finisher, request func(*admin.Client, context.Context) (T, error)) (T, error) {
	ctx, cancel := f.RequestContext(ctx)
	defer cancel()
	answer, err := request(admin.New(f.client), ctx)
	return answer, fail.OperatorsOnly(err)
}

// askStatus returns the cluster's status, with the state of the backups that a quorum has confirmed.
func (f *finisher) askStatus(ctx context.Context) (*admin.Status, error) {
	b, err := ask(ctx, f, (*admin.Client).CurrentBackups)
	if err != nil {
		return nil, err
	}
	now, err := ask(ctx, f, (*admin.Client).Status)
	if err == nil {
		now.Backups = b
	}
	return now, err
}

func (f *finisher) askBlocks(ctx context.Context) ([]admin.Block, error) {
	return ask(ctx, f, func(c *admin.Client, ctx context.Context) ([]admin.Block, error) {
		return client.Collect(c.Blocks(ctx))
	})
}

func (f *finisher) askPrincipals(ctx context.Context) (*admin.Principals, error) {
	return ask(ctx, f, func(c *admin.Client, ctx context.Context) (*admin.Principals, error) {
		return c.Principals(ctx, "")
	})
}
