package restore

import (
	"context"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
)

// InitBackups sets the destination of the backups. Without recipients, it keeps those that the cluster has.
func InitBackups(ctx context.Context, c *admin.Client, to string, recipients []string) (*admin.Backups, error) {
	if len(recipients) == 0 {
		if b, err := c.Backups(ctx); err != nil {
			return nil, err
		} else if len(b.Recipients) == 0 {
			return nil, fail.WithHint(fail.Usage("missing --recipient: backups require at least two recipients"),
				"each operator generates a key with \"sealmq backup key new FILE\" and gives you FILE.pub")
		}
	}
	b, err := c.InitBackups(ctx, to, recipients)
	if err != nil && strings.Contains(err.Error(), "cannot use the destination") {
		err = fail.Advise(err, "%s", doctor.DestinationAdvice(err.Error()))
	}
	return b, err
}
