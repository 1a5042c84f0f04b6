package ops

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// ExplainEmptyTopic takes the grant out of the hint for a topic without a subscriber, if the publisher has that grant.
// It returns other errors unchanged.
func ExplainEmptyTopic(ctx context.Context, c *client.Client, topic string, err error) error {
	if err == nil || fail.Explain(err).Hint != advice.ForEmptyTopic(c.Principal(), topic, false) {
		return err
	}
	if fail.HasRole(c.Principal()) {
		return fail.Advise(err, "operators cannot publish, so "+advice.AsService)
	}
	// If the grants cannot be read, the hint stays as it is.
	grants, _ := client.Collect(admin.New(c).Grants(ctx, admin.GrantFilter{Subject: c.Principal()}))
	granted := slices.ContainsFunc(grants, func(g admin.Grant) bool {
		return slices.Contains(g.Actions, wire.ActionSend.String()) && wire.Covers(g.Resource, c.Principal(), topic)
	})
	return fail.Advise(err, "%s", advice.ForEmptyTopic(c.Principal(), topic, granted))
}
