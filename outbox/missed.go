package outbox

import (
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

// Skip describes rows that a mailbox has missed for good. It stays until a person accepts the loss.
type Skip struct {
	Topic string `json:"topic"` // of one of the rows; empty if they were no copies
	Cause string `json:"cause"`
	// From and Until are the times at which the first and the last row were written.
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

// giveUpRows deletes the rows that have waited for a title or a key for longer than Keep, and notes the loss. As in
// pruning, both the cluster's clock and the database's must find a row old enough.
func (t *term) giveUpRows() error {
	if t.client.Health().Err != nil {
		return nil
	}
	var rows, held int64
	err := t.write(func(tx transaction) error {
		if err := tx.allowLongScans(); err != nil {
			return err
		}
		found := tx.query(`
			WITH deleted AS (
				DELETE FROM {schema}.outbox WHERE ctid = ANY (ARRAY (
					SELECT ctid FROM {schema}.outbox
					WHERE least(untitled_since, CASE WHEN problem = $3 THEN unreadable_since END)
						< least($1, now()) - $2::interval
					FOR UPDATE SKIP LOCKED
				)) RETURNING destination, topic, problem_detail, created_at, held
			)
			SELECT destination, coalesce(max(topic), ''), coalesce(max(problem_detail), ''), min(created_at),
				max(created_at), sum(count(*)) OVER ()::bigint, sum(count(*) FILTER (WHERE held)) OVER ()::bigint
			FROM deleted GROUP BY destination`, t.client.ClusterTime(), t.Keep, problemUnreadable)
		missed := map[string]Skip{}
		var mailbox string
		var s Skip
		_, err := pgx.ForEachRow(found, []any{&mailbox, &s.Topic, &s.Cause, &s.From, &s.Until, &rows, &held},
			func() error {
				missed[mailbox] = s
				return nil
			})
		if err != nil || len(missed) == 0 {
			return err
		}
		return tx.updateHistory(func(s *state) bool {
			s.history.addSkips(missed)
			return true
		})
	})
	if err != nil || rows == 0 {
		return err
	}
	t.Log.Error("rows are lost that have waited too long for a title or a key; see sealmq outbox status", "rows", rows)
	if held > 0 {
		return errTermEnded
	}
	return nil
}

// addSkips notes the rows that mailboxes have missed. The latest [MaxListed] mailboxes stay.
func (h *history) addSkips(missed map[string]Skip) {
	if h.Skipped == nil {
		h.Skipped = map[string]Skip{}
	}
	all := h.Skipped
	for mailbox, skip := range missed {
		period := Period{all[mailbox].From, all[mailbox].Until}.extend(Period{skip.From, skip.Until})
		skip.From, skip.Until = period.From, period.Until
		all[mailbox] = skip
	}
	names := slices.Sorted(maps.Keys(all))
	slices.SortStableFunc(names, func(a, b string) int { return all[b].Until.Compare(all[a].Until) })
	for _, name := range names[min(len(names), MaxListed):] {
		delete(all, name)
	}
}
