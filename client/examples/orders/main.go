// Orders is an order pipeline. Its workers apply the events of each order in sequence, and different orders in
// parallel. To adapt it, replace the code in order.go.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/sealmq/sealmq/client"
)

const usage = `usage: orders work DIRECTORY
       orders send ORDER:EVENT...   (EVENT is create, pay, ship or cancel)`

const mailbox = "orders.events"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal kills
	if err := run(ctx, client.FromEnvironment(), os.Args[1:]...); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, o client.Options, args ...string) error {
	sends := len(args) >= 2 && args[0] == "send"
	if !sends && (len(args) != 2 || args[0] != "work") {
		return errors.New(usage)
	}
	o.OnEvent = func(e client.Event) { log.Print(e) } // failures, dead letters and outages
	c, err := client.Connect(ctx, o)
	if err != nil {
		return err
	}
	defer c.Close()
	if sends {
		return send(ctx, c, args[1:])
	}
	return work(ctx, c, args[1])
}

// send stores the events of each order in the given sequence. After an error, it is safe to call it again.
func send(ctx context.Context, c *client.Client, args []string) error {
	sender := c.Sender(mailbox)
	for _, arg := range args {
		order, kind, _ := strings.Cut(arg, ":")
		body, err := json.Marshal(event{Order: order, Kind: kind})
		if err != nil {
			return err
		}
		// An order has each event once, so the pair is the idempotency key.
		sender.Send(ctx, body, client.OrderKey(order), client.Key(arg))
	}
	return sender.Flush(ctx)
}

func setUp(ctx context.Context, c *client.Client) error {
	_, err := c.EnsureMailboxes(ctx, client.MailboxSpec{Name: mailbox})
	return err
}

// work applies events until ctx is done. Any number of workers can share the directory without locking its files,
// because an order is with only one handler at a time.
func work(ctx context.Context, c *client.Client, directory string) error {
	dir, err := os.OpenRoot(directory)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := setUp(ctx, c); err != nil {
		return err
	}
	log.Print("ready")
	return c.Work(ctx, mailbox, handler(dir), client.Concurrency(8))
}

func handler(dir *os.Root) client.Handler {
	return func(_ context.Context, m *client.Message) error {
		var e event
		if err := json.Unmarshal(m.Body, &e); err != nil {
			return client.NeverAgain(err)
		}
		return e.apply(dir)
	}
}
