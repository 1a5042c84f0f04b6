package main

import (
	"context"
	"encoding/json"
	"expvar"
	"log"
	"os"
	"time"

	"github.com/sealmq/sealmq/client"
)

// metrics are at /debug/vars if the program serves http.DefaultServeMux.
var metrics = expvar.NewMap("jobs")

func setUp(ctx context.Context, c *client.Client) error {
	retries := append(client.BackOffSetting(time.Minute, time.Hour), client.FailuresSetting(5))
	_, err := c.EnsureMailboxes(ctx, client.MailboxSpec{Name: mailbox, Settings: retries})
	return err
}

// work runs jobs until ctx is done. Running jobs then have 20 s to finish before they are released to another worker.
func work(ctx context.Context, c *client.Client, directory string, workers int) error {
	dir, err := os.OpenRoot(directory)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := setUp(ctx, c); err != nil {
		return err
	}
	log.Print("ready")
	defer log.Print("stopped: ", metrics)
	return c.Work(ctx, mailbox, handler(dir),
		client.Concurrency(workers),
		client.TimeLimit(time.Hour),
		client.Observe(client.Hooks{End: func(h client.Handled) {
			metrics.Add(string(h.Verdict), 1)
			metrics.AddFloat("seconds", h.Took.Seconds())
			log.Printf("job %d: %s after %v", h.Message.Seq, h.Verdict, h.Took.Round(time.Millisecond))
		}}))
}

func handler(dir *os.Root) client.Handler {
	return func(ctx context.Context, m *client.Message) error {
		var j job
		if err := json.Unmarshal(m.Body, &j); err != nil {
			return client.NeverAgain(err)
		}
		return j.run(ctx, dir)
	}
}
