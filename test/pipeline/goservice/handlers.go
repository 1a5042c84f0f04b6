package main

import (
	"context"
	"database/sql"
	"encoding/json"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/postgres"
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

func billOrder(ctx context.Context, db *sql.DB, m *client.Message) error {
	var order Order
	if err := json.Unmarshal(m.Body, &order); err != nil {
		return client.NeverAgain(err)
	}
	return postgres.HandleOnce(ctx, db, m, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO charges (id, cents) VALUES ($1, $2)`, order.ID, order.Cents)
		if err != nil {
			return err
		}
		return postgres.Send(ctx, tx, postgres.Message{To: "invoices.>", OrderKey: order.Customer, Body: m.Body})
	})
}

func fileInvoice(ctx context.Context, db *sql.DB, m *client.Message) error {
	var order Order
	if err := json.Unmarshal(m.Body, &order); err != nil {
		return client.NeverAgain(err)
	}
	return postgres.HandleOnce(ctx, db, m, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO invoices (id, cents) VALUES ($1, $2)`, order.ID, order.Cents)
		return err
	})
}
