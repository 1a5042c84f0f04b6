// Webhook is a webhook relay. "accept" stores incoming webhooks in a mailbox, and "deliver" posts them to an
// application. You can run any number of instances of each.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/sealmq/sealmq/client"
)

const usage = `usage: webhook accept ADDRESS   with the provider's secret in WEBHOOK_SECRET
       webhook deliver URL`

const mailbox = "webhooks"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal kills
	if err := run(ctx, client.FromEnvironment(), os.Args[1:]...); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, o client.Options, args ...string) error {
	if len(args) != 2 || args[0] != "accept" && args[0] != "deliver" {
		return errors.New(usage)
	}
	o.Lazy = args[0] == "accept" // start even if the cluster is down, and respond with 503
	o.OnEvent = func(e client.Event) { log.Print(e) }
	c, err := client.Connect(ctx, o)
	if err != nil {
		return err
	}
	defer c.Close()
	if args[0] == "accept" {
		return accept(ctx, c, args[1], os.Getenv("WEBHOOK_SECRET"))
	}
	return deliver(ctx, c, args[1])
}
