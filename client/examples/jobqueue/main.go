// Jobqueue is a job queue whose workers compress files in a shared directory. To adapt it, replace the code in job.go.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/client"
)

const usage = `usage: jobqueue [flags] work DIRECTORY
       jobqueue [flags] add FILE...   (paths relative to DIRECTORY)`

const mailbox = "jobs"

type settings struct {
	workers int
	delay   time.Duration
}

func main() {
	var s settings
	flag.IntVar(&s.workers, "workers", runtime.GOMAXPROCS(0), "with work: how many jobs run at once")
	flag.DurationVar(&s.delay, "in", 0, "with add: delay the jobs by this duration")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal kills
	if err := run(ctx, client.FromEnvironment(), s, flag.Args()...); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, o client.Options, s settings, args ...string) error {
	adds := len(args) >= 2 && args[0] == "add"
	switch {
	case adds:
		o.GiveUpRefused = time.Second // fail fast, because the command is interactive
	case len(args) == 2 && args[0] == "work":
		o.OnEvent = func(e client.Event) { log.Print(e) } // failures, panics, dead letters and outages
	default:
		return errors.New(usage)
	}
	c, err := client.Connect(ctx, o)
	if err != nil {
		return err
	}
	defer c.Close()
	if adds {
		return add(ctx, c, s.delay, args[1:])
	}
	return work(ctx, c, args[1], s.workers)
}

// add returns when all jobs are stored. The jobs are idempotent, so they need no idempotency key.
func add(ctx context.Context, c *client.Client, delay time.Duration, files []string) error {
	sender := c.Sender(mailbox)
	for _, file := range files {
		body, err := json.Marshal(job{File: file})
		if err != nil {
			return err
		}
		sender.Send(ctx, body, client.ContentType("application/json"), client.After(delay))
	}
	return sender.Flush(ctx)
}
