package client

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
)

// RekeyOptions says how [Client.HandOverWith] and [Client.ReclaimMailboxesWith] go through the mailboxes.
type RekeyOptions struct {
	// Timeout limits the work on each mailbox, and each page of a listing. The context limits the entire operation. If
	// neither sets a limit, the timeout is 30 seconds.
	Timeout time.Duration
	// AtOnce is how many mailboxes are transferred at a time. The default is 256.
	AtOnce int
	// Progress, if set, is called after each mailbox, one call at a time. The total grows if mailboxes are created.
	Progress func(done, total int)
}

// mailboxesAtOnce is enough for the nodes to commit the changes of many mailboxes together.
const mailboxesAtOnce = 256

// limitStep returns the context for one mailbox, or for one check before the first.
func (o RekeyOptions) limitStep(ctx context.Context) (context.Context, context.CancelFunc) {
	if o.Timeout > 0 {
		return context.WithTimeout(ctx, o.Timeout)
	}
	return pace.WithDeadline(ctx)
}

// rekeyProgress counts mailboxes across several calls of changeMailboxes.
type rekeyProgress struct {
	done, total int
	report      func(done, total int) // may be nil
}

// changeMailboxes calls change for each mailbox, and returns the sorted names for which that has reported a change, and
// the first error. It skips mailboxes that were deleted. The failure of one mailbox does not stop the others, unless it
// has run out of time, as they would too.
func (o RekeyOptions) changeMailboxes(ctx context.Context, names []string, progress *rekeyProgress,
	change func(ctx context.Context, name string) (changed bool, err error),
) (changed []string, failure error) {
	var mu sync.Mutex
	progress.total += len(names)
	pace.AtOnce(cmp.Or(max(o.AtOnce, 0), mailboxesAtOnce), names, func(name string) (goOn bool) {
		ctx, stop := o.limitStep(ctx)
		defer stop()
		isChanged, err := change(ctx, name)
		mu.Lock()
		defer mu.Unlock()
		if err != nil && !errs.Is(err, CodeNotFound) && !errs.Is(err, CodeMailboxGone) {
			failure = cmp.Or(failure, err)
			return !errs.As(err).Retryable && ctx.Err() == nil
		}
		if isChanged && err == nil {
			changed = append(changed, name)
		}
		progress.done++
		if progress.report != nil {
			progress.report(progress.done, progress.total)
		}
		return true
	})
	slices.Sort(changed)
	return changed, failure
}
