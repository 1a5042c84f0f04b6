// Goservice is the Go part of the pipeline test. With the argument "orders", it places orders until SIGTERM. With the
// name of a mailbox, it is a worker that the test can observe and hold, as worker_test.go of the test describes.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/sealmq/sealmq/client"
)

func main() {
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(job string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxIdleConns(customers)
	if job == "orders" {
		placeOrders(ctx, db)
		return nil
	}
	c, err := client.Connect(ctx, client.FromEnvironment())
	if err != nil {
		return err
	}
	defer c.Close()
	handlers := map[string]client.Handler{
		"pricing": func(ctx context.Context, m *client.Message) error {
			// This handler does not notice that its lease is lost, so only the step itself can stop it.
			return priceOrder(context.WithoutCancel(ctx), c, m)
		},
		"billing":  func(ctx context.Context, m *client.Message) error { return billOrder(ctx, db, m) },
		"invoices": func(ctx context.Context, m *client.Message) error { return fileInvoice(ctx, db, m) },
	}
	prefix, _, _ := strings.Cut(job, ".")
	return c.Work(ctx, job, handlers[prefix], client.Concurrency(3), client.Use(observeHandler),
		client.TimeLimit(readSeconds("LIMIT_SECONDS")), client.Grace(readSeconds("GRACE_SECONDS")))
}

func readSeconds(variable string) time.Duration {
	duration, err := time.ParseDuration(os.Getenv(variable) + "s")
	if err != nil {
		log.Fatal(err)
	}
	return duration
}

func observeHandler(handle client.Handler) client.Handler {
	return func(ctx context.Context, m *client.Message) error {
		var order Order
		if err := json.Unmarshal(m.Body, &order); err != nil {
			return err
		}
		holdIfAsked("before", order.ID)
		err := handle(ctx, m)
		if err != nil {
			code := client.Code("other")
			if failure, ok := errors.AsType[*client.Error](err); ok {
				code = failure.Code
			}
			fmt.Println("failed", order.ID, string(code))
			return err
		}
		fmt.Println("handled", order.ID)
		holdIfAsked("after", order.ID)
		return nil
	}
}

func holdIfAsked(moment, id string) {
	if os.Rename("hold-"+moment, "held") != nil {
		return
	}
	fmt.Println("held", id)
	for _, err := os.Stat("held"); err == nil; _, err = os.Stat("held") {
		time.Sleep(50 * time.Millisecond)
	}
}
