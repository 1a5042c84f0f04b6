package outbox

import (
	"testing"

	"github.com/jackc/pgx/v5"
)

// countPages returns how many pages the server reads to plan and to run a query.
func (o *tables) countPages(sql string, args ...any) int {
	type buffers struct {
		Hit  int `json:"Shared Hit Blocks"`
		Read int `json:"Shared Read Blocks"`
	}
	var plans []struct{ Plan, Planning buffers }
	for range 2 { // The first run fills the connection's caches of the catalog.
		err := o.readSnapshot(o.tb.Context(), func(r *batch) {
			r.queue("EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) "+sql, args...).
				QueryRow(func(row pgx.Row) error { return row.Scan(&plans) })
		})
		if err != nil {
			o.tb.Fatal(err)
		}
	}
	p := plans[0]
	return p.Plan.Hit + p.Plan.Read + p.Planning.Hit + p.Planning.Read
}

// countEmptyPollPages fills an outbox with kept rows, held rows, and the dead rows that an old transaction keeps. It
// returns the most pages that an empty poll reads, with the statistics of the empty tables and with fresh ones.
func countEmptyPollPages(tb testing.TB, kept, held, dead int) (most int) {
	o, ctx := newTables(tb, postgres.Server(tb)), tb.Context()
	o.exec(`ALTER TABLE {schema}.outbox SET (autovacuum_enabled = false); ANALYZE {schema}.outbox`)
	old, err := pgx.Connect(ctx, o.url)
	if err != nil {
		tb.Fatal(err)
	}
	defer old.Close(ctx)
	if _, err := old.Exec(ctx, qualify(`BEGIN; INSERT INTO {schema}.outbox (destination, body)
		SELECT 'box', '' FROM generate_series(1, 5000)`, o.schema)); err != nil {
		tb.Fatal(err)
	}
	o.exec(`INSERT INTO {schema}.outbox_sent (sent_at, expired, destination, body, id, token, created_at)
		SELECT now(), false, 'box', '', -n, gen_random_uuid(), now() FROM generate_series(1, $1::int) AS n`, kept)
	o.exec(`INSERT INTO {schema}.outbox (destination, body, order_key, held)
		SELECT 'box', '', n, true FROM generate_series(1, $1::int) AS n`, held)
	for range dead / 100 {
		o.exec(`INSERT INTO {schema}.outbox (destination, body) SELECT 'other', '' FROM generate_series(1, 100)`)
	}
	o.exec(`DELETE FROM {schema}.outbox WHERE destination = 'other'`)
	for range 2 {
		var snapshot string
		if err := o.pool.QueryRow(ctx, `SELECT pg_current_snapshot()::text`).Scan(&snapshot); err != nil {
			tb.Fatal(err)
		}
		o.exec(`SELECT pg_current_xact_id()`) // A poll reads nothing unless a transaction has ended.
		most = max(most, o.countPages(`SELECT * FROM {schema}.outbox_poll($1::text::pg_snapshot, 0)`, snapshot))
		o.exec(`ANALYZE {schema}.outbox`)
	}
	return most
}

func TestEmptyPollReadsFewPages(t *testing.T) {
	t.Parallel()
	if pages := countEmptyPollPages(t, 10_000, 10_000, 30_000); pages > 20 || pages == 0 {
		t.Errorf("an empty poll reads %d pages", pages)
	}
}

func BenchmarkEmptyPoll(b *testing.B) {
	for b.Loop() {
		b.ReportMetric(float64(countEmptyPollPages(b, 1_000_000, 100_000, 300_000)), "pages")
	}
}
