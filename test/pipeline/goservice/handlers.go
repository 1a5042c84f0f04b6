package main

import (
	"context"
	"database/sql"
	"encoding/json"

	"github.com/sealmq/sealmq/client"
)

// Order is the body of all messages. The service pricing adds Cents.
type Order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Quantity int    `json:"quantity"`
	Cents    int    `json:"cents,omitempty"`
}

func priceOrder(ctx context.Context, c *client.Client, m *client.Message) error {
	var order Order
	if err := json.Unmarshal(m.Body, &order); err != nil {
		return client.NeverAgain(err)
	}
	order.Cents = 250 * order.Quantity
	body, _ := json.Marshal(order)
	_, err := c.Send(ctx, "billing.orders", body, client.StepOf(m, "bill"), client.OrderKey(order.Customer))
	return err
}

func handleOnce(ctx context.Context, db *sql.DB, m *client.Message, apply func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	added, err := tx.ExecContext(ctx, `INSERT INTO sealmq.inbox (key) VALUES ($1) ON CONFLICT DO NOTHING`, m.InboxKey())
	if err != nil {
		return err
	}
	if rows, err := added.RowsAffected(); err != nil || rows == 0 {
		return err // nil for a duplicate
	}
	if err := apply(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func billOrder(ctx context.Context, db *sql.DB, m *client.Message) error {
	var order Order
	if err := json.Unmarshal(m.Body, &order); err != nil {
		return client.NeverAgain(err)
	}
	return handleOnce(ctx, db, m, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO charges (id, cents) VALUES ($1, $2)`, order.ID, order.Cents)
		if err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx, `INSERT INTO sealmq.outbox (destination, order_key, body) VALUES ($1, $2, $3)`,
			"invoices.>", order.Customer, m.Body)
		return err
	})
}

func fileInvoice(ctx context.Context, db *sql.DB, m *client.Message) error {
	var order Order
	if err := json.Unmarshal(m.Body, &order); err != nil {
		return client.NeverAgain(err)
	}
	return handleOnce(ctx, db, m, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO invoices (id, cents) VALUES ($1, $2)`, order.ID, order.Cents)
		return err
	})
}
