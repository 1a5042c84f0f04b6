package ops

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// searchPages limits the requests of one call of [AuditReader.Before].
const searchPages = 8

// Before returns up to q.Limit matching events with a lower number than before, the newest first. If before is 0, it
// begins at the head. It ignores q.Since. It searches only a few thousand events, so it can return fewer although more
// match. next continues the search, and is 0 at the beginning of the log.
func (r *AuditReader) Before(ctx context.Context, q *AuditQuery, before uint64,
) (found []client.AuditEvent, next uint64, _ error) {
	last, step := r.head.number, uint64(wire.PageItems)
	if before > 0 {
		last = min(last, before-1)
	}
	if q.By == "" && q.Mailbox == "" && len(q.Acts) == 0 {
		step = min(step, uint64(q.Limit)+1)
	}
	for range searchPages {
		after := last - min(last, step)
		page, err := r.page(ctx, after, time.Time{})
		if err != nil {
			return nil, 0, err
		}
		for _, e := range slices.Backward(page.Events) {
			if e.Number > last || !q.matches(&e) {
				continue
			} else if len(found) == q.Limit {
				return found, e.Number + 1, nil
			}
			found = append(found, e)
		}
		if last = after; last <= page.Dropped {
			return found, 0, nil
		}
	}
	return found, last + 1, nil
}
