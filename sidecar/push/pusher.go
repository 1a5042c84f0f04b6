// Package push delivers the messages of mailboxes to webhooks. Each webhook is the handler of a [client.Client.Work],
// so leases, retries, dead letters and ordering keys behave as they do for any worker.
//
// The package keeps these invariants:
//
//   - A message is acknowledged only after a 2xx status.
//   - A message that was never offered to the webhook does not fail. Pushing pauses instead.
//   - Destinations come from the configuration. Every connection passes the guard, no redirect is followed, and no
//     proxy is used.
//   - Logs and metrics identify a webhook by its number, because a URL may contain a secret. What a webhook answers is
//     stored only in the sealed last error of the message.
package push

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/sidecar/backend"
)

// warnEvery limits the log lines about a condition that lasts.
const warnEvery = time.Minute

// A Pusher delivers messages to all webhooks of a configuration.
type Pusher struct {
	webhooks []*webhook
	secrets  map[string]*secretFile // by their paths
}

// New checks a configuration, and creates the secret files that are missing. It opens no connection.
func New(c Config, b *backend.Backend, registry prometheus.Registerer, log *slog.Logger) (*Pusher, error) {
	s, err := c.parse()
	if err != nil {
		return nil, err
	}
	p := &Pusher{secrets: map[string]*secretFile{}}
	d := &dialer{guard: s.guard, roots: s.roots, lookUp: net.DefaultResolver.LookupNetIP, dial: network.Dial}
	for i, to := range s.destinations {
		if p.secrets[to.secretFile] == nil {
			if p.secrets[to.secretFile], err = openSecretFile(to.secretFile, log); err != nil {
				return nil, err
			}
		}
		number := strconv.Itoa(i + 1)
		log := log.With("webhook", i+1)
		p.webhooks = append(p.webhooks, &webhook{
			name: fmt.Sprint("webhook ", number), mailbox: to.mailbox, concurrency: s.concurrency, maxBody: s.maxBody,
			expired: c.Expired, slots: make(chan struct{}, s.concurrency),
			backend: b, secrets: p.secrets[to.secretFile], endpoint: newEndpoint(to.url, d, s.concurrency, s.timeout),
			metrics: newMetrics(registry, number), warnings: throttle.New(log, warnEvery),
		})
	}
	return p, nil
}

// Run pushes until ctx is done, and then waits for the requests that are under way. When finishing is done, it aborts
// them and releases their messages.
func (p *Pusher) Run(ctx, finishing context.Context) {
	var running sync.WaitGroup
	for _, file := range p.secrets {
		running.Go(func() { file.follow(ctx) })
	}
	for _, w := range p.webhooks {
		running.Go(func() { w.run(ctx, finishing) })
	}
	running.Wait()
}

// doubled returns the n-th delay of a series that starts at first and doubles up to most.
func doubled(first, most time.Duration, n int) time.Duration {
	return min(first<<min(max(n-1, 0), 20), most)
}
