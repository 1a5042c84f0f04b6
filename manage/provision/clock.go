package provision

import (
	"context"
	"fmt"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
)

// ConfirmJump makes a local cluster accept this machine's time if the clock has jumped, and reports whether it has done
// so. Such a cluster is stopped or asleep for hours all the time, and its nodes have the clock of its user. Without a
// jump, ConfirmJump only reads the status. A cluster whose status cannot be read counts as having no jump.
func ConfirmJump(ctx context.Context, operator *client.Client) (confirmed bool, err error) {
	s, err := admin.New(operator).Status(ctx)
	jumped := err == nil && (s.TimeHeld > 0 || s.TimeAhead > 0)
	if !jumped {
		return false, nil
	}
	if err := admin.New(operator).ConfirmClock(ctx); err != nil {
		return false, fmt.Errorf("confirming the time: %w", err)
	}
	return true, nil
}
