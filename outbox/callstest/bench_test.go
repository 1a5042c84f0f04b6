package callstest

import (
	"context"
	"database/sql"
	"encoding/binary"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/postgres"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

const chargeSQL = `INSERT INTO charges VALUES ($1)`

func billWithCalls(ctx context.Context, db *sql.DB, m *client.Message) error {
	return postgres.HandleOnce(ctx, db, m, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, chargeSQL, m.ID.String()); err != nil {
			return err
		}
		return postgres.Send(ctx, tx, postgres.Message{To: "invoices.>", OrderKey: "ann", Body: m.Body})
	})
}

// billWithPlainSQL has none of the safeguards of the calls.
func billWithPlainSQL(ctx context.Context, db *sql.DB, m *client.Message) error {
	tx := must(db.BeginTx(ctx, nil))
	defer tx.Rollback()
	added := must(tx.ExecContext(ctx, `INSERT INTO sealmq.inbox (key) VALUES ($1) ON CONFLICT DO NOTHING`,
		m.InboxKey()))
	if must(added.RowsAffected()) == 0 {
		return nil
	}
	must(tx.ExecContext(ctx, chargeSQL, m.ID.String()))
	must(tx.ExecContext(ctx, `INSERT INTO sealmq.outbox (destination, order_key, body) VALUES ($1, $2, $3)`,
		"invoices.>", "ann", m.Body))
	return tx.Commit()
}

// BenchmarkBilling runs eight handlers for each CPU. Each job has a time limit, writes a row and sends 256 bytes
// onward.
func BenchmarkBilling(b *testing.B) {
	durable := pgtest.Start(b, "fsync=on")
	for _, way := range []struct {
		name string
		bill func(context.Context, *sql.DB, *client.Message) error
	}{{"plain", billWithPlainSQL}, {"calls", billWithCalls}} {
		b.Run(way.name, func(b *testing.B) {
			url := durable.CreateDatabase(b)
			createTables(b, url, "sealmq")
			pgtest.Query(b, url, "CREATE TABLE charges (id text)")
			db, body := must(sql.Open("pgx", url)), make([]byte, 256)
			defer db.Close()
			db.SetMaxIdleConns(1000)
			var jobs atomic.Uint64
			b.SetParallelism(8)
			b.ResetTimer()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					m := &client.Message{Mailbox: "orders", Sender: "shop", Body: body}
					binary.BigEndian.PutUint64(m.ID[:], jobs.Add(1))
					ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
					must(0, way.bill(ctx, db, m))
					cancel()
				}
			})
		})
	}
}
