package outbox

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// MaxListed is how many destinations a [Status] lists.
const MaxListed = 100

// Status describes an outbox.
type Status struct {
	Waiting, Held int64 // Waiting includes the rows behind held ones, but not those themselves.
	Oldest        time.Duration
	Expired       int64 // kept rows whose TTL passed before they were sent
	Destinations  []Destination

	HasRelay        bool
	Target, Offered Target
	Repair          Repair
	Loss            Period // of pruned rows that a backup may lack, until a person accepts it
}

// Destination describes the rows of one mailbox or topic.
type Destination struct {
	Name          string
	Waiting, Held int64
	Oldest        time.Duration
	Problems      []Problem
}

// Problem says why some rows of a destination were not sent.
type Problem struct {
	Code    string `json:"code"`
	Detail  string `json:"detail"` // of the first row
	Held    bool   `json:"held"`
	Rows    int64  `json:"rows"`
	FirstID int64  `json:"first_id"`
}

// statusSQL lists the destinations, those with problems first and then the oldest, each with the totals of all.
const statusSQL = `
	WITH grouped AS (
		SELECT destination, held, problem, count(*) AS rows, min(id) AS first_id, min(created_at) AS oldest
		FROM {schema}.outbox GROUP BY destination, held, problem
	), summed AS (
		SELECT destination, coalesce(sum(rows) FILTER (WHERE NOT held), 0) AS waiting,
			coalesce(sum(rows) FILTER (WHERE held), 0) AS held, greatest(now() - min(oldest), '0') AS age,
			jsonb_agg(jsonb_build_object('code', problem, 'held', held, 'rows', rows, 'first_id', first_id, 'detail', (
				SELECT problem_detail FROM {schema}.outbox WHERE destination = grouped.destination AND id = first_id
			)) ORDER BY first_id) FILTER (WHERE problem IS NOT NULL) AS problems
		FROM grouped GROUP BY destination
	)
	SELECT destination, waiting::bigint, held::bigint, age, problems,
		(sum(waiting) OVER ())::bigint, (sum(held) OVER ())::bigint, max(age) OVER ()
	FROM summed ORDER BY problems IS NULL, age DESC, destination LIMIT $1`

// ReadStatus counts what waits. It reads the whole backlog.
func (d *Database) ReadStatus(ctx context.Context) (s Status, err error) {
	err = d.transact(ctx, func(tx transaction) error {
		state, err := tx.readState("")
		if err != nil {
			return err
		}
		h := state.history
		s = Status{HasRelay: state.isLeased, Target: h.Target, Offered: h.Offered, Repair: h.Repair, Loss: h.Loss}
		if err := tx.queryRow(`SELECT count(*) FROM {schema}.outbox_sent WHERE expired`).Scan(&s.Expired); err != nil {
			return err
		}
		if err := tx.allowLongScans(); err != nil {
			return err
		}
		rows, _ := tx.Query(ctx, qualify(statusSQL, d.schema), MaxListed)
		s.Destinations, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (to Destination, err error) {
			err = row.Scan(&to.Name, &to.Waiting, &to.Held, &to.Oldest, &to.Problems, &s.Waiting, &s.Held, &s.Oldest)
			return to, err
		})
		return err
	})
	return s, err
}
