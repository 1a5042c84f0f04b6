package ops

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// searchPages limits the requests of one call of [AuditReader.findEventsBefore].
const searchPages = 8

// GroupEvent is an event with the group whose chain has it.
type GroupEvent struct {
	admin.AuditEvent
	Group uint16
}

// A Period includes From, and excludes Until. A zero time leaves that end open.
type Period struct{ From, Until time.Time }

// EventsBefore returns up to q.Limit matching events of several chains, the newest first. from is empty for the first
// page. next has a position for each chain, and is empty after the last page.
func EventsBefore(ctx context.Context, readers []*AuditReader, q *AuditQuery, period Period, from []uint64,
) (page []GroupEvent, next []uint64, err error) {
	if len(from) > 0 && len(from) != len(readers) {
		return nil, nil, fail.Usage("the position belongs to another list: go to the first page")
	}
	found := make([][]admin.AuditEvent, len(readers))
	next = make([]uint64, len(readers))
	copy(next, from)
	for i, r := range readers {
		if len(from) > 0 && from[i] == 0 { // This chain has ended.
			continue
		}
		if found[i], next[i], err = r.findEventsBefore(ctx, q, period, next[i]); err != nil {
			return nil, nil, err
		}
	}
	for len(page) < q.Limit {
		newest := -1
		for i, events := range found {
			if len(events) > 0 && (newest < 0 || events[0].Time.After(found[newest][0].Time)) {
				newest = i
			}
		}
		if newest < 0 {
			break
		}
		page = append(page, GroupEvent{found[newest][0], readers[newest].group})
		found[newest] = found[newest][1:]
	}
	for i, left := range found {
		if len(left) > 0 {
			next[i] = left[0].Number + 1
		}
	}
	if slices.Max(next) == 0 {
		return page, nil, nil
	}
	return page, next, nil
}

// findEventsBefore returns up to q.Limit matching events with a lower number than before, the newest first. If before
// is 0, it begins at the head. It ignores q.Since. It searches only a few thousand events, so it can return fewer
// although more match. next continues the search, and is 0 at the beginning of the log.
func (r *AuditReader) findEventsBefore(ctx context.Context, q *AuditQuery, period Period, before uint64,
) (found []admin.AuditEvent, next uint64, _ error) {
	last, step := r.head.number, uint64(wire.PageItems)
	if before > 0 {
		last = min(last, before-1)
	} else if !period.Until.IsZero() {
		later, err := r.fetchPage(ctx, 0, period.Until)
		if err != nil {
			return nil, 0, err
		}
		if len(later.Events) > 0 {
			last = min(last, later.Events[0].Number-1)
		}
	}
	if q.By == "" && q.Mailbox == "" && len(q.Acts) == 0 {
		step = min(step, uint64(q.Limit)+1)
	}
	for range searchPages {
		after := last - min(last, step)
		page, err := r.fetchPage(ctx, after, period.From)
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
		hasOldest := len(page.Events) == 0 || page.Events[0].Number > after+1
		last = after
		if hasOldest || last <= page.Dropped {
			return found, 0, nil
		}
	}
	return found, last + 1, nil
}
