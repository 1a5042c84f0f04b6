package outbox

import (
	"context"
	"fmt"
	"maps"
	"slices"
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
	// Of the unsent rows, Untitled counts the copies that wait for a title, and Unreadable those that no key opens.
	Untitled, Unreadable int64

	HasRelay        bool
	Target, Offered Target
	Repair          Repair
	Loss            Period // of rows that a backup may lack and that were not repeated, until a person decides

	// Twice counts the rows that can take effect twice if Offered is accepted without a time.
	Twice int64
	// Lacking counts the rows of Loss that are kept. A former service has sent them, from LackingFrom on.
	Lacking     int64
	LackingFrom time.Time
	IsPruned    bool // Loss has pruned rows

	Obstacles []Notice        // may keep rows from leaving
	Hazards   []Notice        // let rows leave, but endanger them
	Skipped   map[string]Skip // what mailboxes have missed for good, until a person accepts that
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
		SELECT destination, held, problem, count(*) AS rows, min(id) AS first_id, min(created_at) AS oldest,
			count(untitled_since) AS untitled
		FROM {schema}.outbox GROUP BY destination, held, problem
	), summed AS (
		SELECT destination, coalesce(sum(rows) FILTER (WHERE NOT held), 0) AS waiting,
			coalesce(sum(rows) FILTER (WHERE held), 0) AS held, greatest(now() - min(oldest), '0') AS age,
			sum(untitled) AS untitled, coalesce(sum(rows) FILTER (WHERE NOT ` + isReadableSQL + `), 0) AS unreadable,
			jsonb_agg(jsonb_build_object('code', problem, 'held', held, 'rows', rows, 'first_id', first_id, 'detail', (
				SELECT problem_detail FROM {schema}.outbox WHERE destination = grouped.destination AND id = first_id
			)) ORDER BY first_id) FILTER (WHERE problem IS NOT NULL) AS problems
		FROM grouped GROUP BY destination
	)
	SELECT destination, waiting::bigint, held::bigint, age, problems,
		(sum(waiting) OVER ())::bigint, (sum(held) OVER ())::bigint, max(age) OVER (),
		(sum(untitled) OVER ())::bigint, (sum(unreadable) OVER ())::bigint
	FROM summed ORDER BY problems IS NULL, age DESC, destination LIMIT $1`

// ReadStatus counts what waits, and looks for the causes. It reads the whole backlog.
func (d *Database) ReadStatus(ctx context.Context) (s Status, err error) {
	err = d.transact(ctx, func(tx transaction) (err error) {
		// The server's limit must end the wait for a lock, or the error could not name its holder.
		tx.timeout.Reset(2 * d.timeout)
		if _, err := tx.exec(fmt.Sprint(`SET LOCAL lock_timeout = `, d.timeout.Milliseconds())); err != nil {
			return err
		}
		var from state
		if s, from, err = tx.readBacklog(); err != nil {
			return err
		}
		if s.Obstacles, err = tx.listObstacles(&from); err != nil {
			return err
		}
		if s.Hazards, err = tx.listHazards(); err != nil {
			return err
		}
		restrictions, err := tx.describeRestrictions()
		if err != nil {
			return err
		}
		s.Hazards = appendRestrictions(s.Hazards, from.history.RowSecurity, restrictions)
		s.Hazards = append(s.Hazards, from.history.listFlagHazards()...)
		if s.Offered != (Target{}) {
			if s.Twice, err = tx.countTwice(&from.history, time.Time{}); err != nil {
				return err
			}
		}
		lacking, err := tx.countLackingRows(&from.history)
		s.Lacking, s.LackingFrom, s.IsPruned = lacking.count, lacking.sent.From, from.hasPrunedSince(s.Loss.From)
		return err
	})
	return s, err
}

// readBacklog returns the part of the status that the metrics need, and the state.
func (t transaction) readBacklog() (s Status, from state, err error) {
	if err := t.checkRowSecurity(restriction.hidesBacklog); err != nil {
		return s, from, err
	}
	if from, err = t.readState(""); err != nil {
		return s, from, err
	}
	h := from.history
	s = Status{
		HasRelay: from.isLeased, Target: h.Target, Offered: h.Offered, Repair: h.Repair, Loss: h.Loss,
		Skipped: h.Skipped,
	}
	if err := t.queryRow(`SELECT count(*) FROM {schema}.outbox_sent WHERE expired`).Scan(&s.Expired); err != nil {
		return s, from, err
	}
	if err := t.allowLongScans(); err != nil {
		return s, from, err
	}
	if err := t.allowLongWaits(); err != nil {
		return s, from, err
	}
	scan := func(row pgx.CollectableRow) (to Destination, err error) {
		err = row.Scan(&to.Name, &to.Waiting, &to.Held, &to.Oldest, &to.Problems, &s.Waiting, &s.Held, &s.Oldest,
			&s.Untitled, &s.Unreadable)
		return to, err
	}
	s.Destinations, err = pgx.CollectRows(t.query(statusSQL, MaxListed), scan)
	return s, from, err
}

// listObstacles returns the troubles that relays have stored. If no relay has the lease, it adds what could keep one
// both from taking it and from storing why.
func (t transaction) listObstacles(s *state) (all []Notice, err error) {
	for _, part := range slices.Sorted(maps.Keys(s.history.Troubles)) {
		p := s.history.Troubles[part]
		all = append(all, Notice{p.Code, fmt.Sprintf("At %s, %s could not go on: %s",
			p.At.UTC().Format(time.RFC3339), part, p.Detail)})
	}
	if s.isLeased {
		return all, nil
	}
	lockers, err := t.describeLockers("outbox_state")
	if err != nil {
		return nil, err
	}
	if lockers != "" {
		all = append(all, Notice{codeLocked, "No relay can take the lease while " + lockers + "\n" + lockHint})
	}
	secured, err := t.exec(`SELECT FROM pg_class WHERE oid = to_regclass($1) AND relrowsecurity`,
		t.schema+".outbox_state")
	if secured > 0 {
		all = append(all, Notice{codeRowSecurity, "The table outbox_state has row-level security, which may hide " +
			"its row from the relay. To find out, run this command as the relay's role."})
	}
	return all, err
}
