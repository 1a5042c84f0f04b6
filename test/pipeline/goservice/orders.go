package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/postgres"
)

const (
	customers = 12
	pause     = 500 * time.Millisecond
)

// placeOrders lets each customer place one transaction of orders after another, until ctx ends.
func placeOrders(ctx context.Context, db *sql.DB) {
	var placing sync.WaitGroup
	for customer := range customers {
		placing.Go(func() {
			for turn := customer; ctx.Err() == nil; turn++ {
				if err := runTransaction(db, fmt.Sprintf("customer-%d", customer), turn); err != nil {
					log.Print(err)
				}
				time.Sleep(choosePause(db))
			}
		})
	}
	placing.Wait()
}

// choosePause returns a pause that grows with the time of a round trip, so that a busy machine gets fewer orders.
func choosePause(db *sql.DB) time.Duration {
	began := time.Now()
	db.Ping()
	return min(pause+100*time.Since(began), 6*pause)
}

// runTransaction places an order. Depending on the turn, it places three, is overtaken by transactions that began
// later, or rolls back.
func runTransaction(db *sql.DB, customer string, turn int) error {
	ctx := context.Background()
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	orders := []Order{{}}
	if turn%4 == 0 {
		orders = make([]Order, 3)
	}
	for i := range orders {
		orders[i] = Order{ID: rand.Text(), Customer: customer, Quantity: 1 + turn%9 + i}
		if err := insertOrder(ctx, tx, orders[i]); err != nil {
			return err
		}
	}
	if turn%5 == 0 {
		time.Sleep(pause)
	}
	if turn%7 == 0 {
		fmt.Println("rolled-back", orders[0].ID)
		return tx.Rollback()
	}
	return tx.Commit()
}

func insertOrder(ctx context.Context, tx *sql.Tx, order Order) error {
	const statement = `INSERT INTO orders (id, customer, quantity) VALUES ($1, $2, $3)`
	if _, err := tx.ExecContext(ctx, statement, order.ID, order.Customer, order.Quantity); err != nil {
		return err
	}
	body, _ := json.Marshal(order)
	return postgres.Send(ctx, tx, postgres.Message{To: "pricing.orders", OrderKey: order.Customer, Body: body})
}
