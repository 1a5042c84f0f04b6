package backend

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/test/harness"
)

// A bench is a cluster with a backend for "shop", and a plain client for "billing".
type bench struct {
	*testing.T
	*Backend
	cluster *clienttest.Cluster
	billing *client.Client
}

func newBench(t *testing.T, o clienttest.Options) bench {
	t.Parallel()
	cluster := clienttest.StartWith(t, o)
	return bench{T: t, cluster: cluster, billing: cluster.Client("billing")}.as("shop")
}

// as returns the bench with a new backend, which remembers nothing.
func (b bench) as(identity string, change ...func(*Config)) bench {
	b.Helper()
	path := b.cluster.ContextOf(identity)
	context, err := client.LoadContext(path)
	b.ok(err)
	cfg := Config{
		Client: client.FromContext(path), IdentityFile: filepath.Join(context.IdentityDir(""), "identity.key"),
		Timeout: harness.Patience, Log: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry(),
	}
	for _, f := range change {
		f(&cfg)
	}
	b.Backend, err = New(cfg)
	b.ok(err)
	b.Cleanup(b.Backend.Close)
	return b
}

// run runs a subtest with a mailbox of its own, and checks that the backend holds nothing for it afterwards.
func (b bench) run(name string, test func(b bench, box string), settings ...client.Setting) {
	b.Run(name, func(t *testing.T) {
		b.T = t
		test(b, b.create("shop."+name, settings...))
		if used := b.memory.used.Load(); used != 0 || len(b.turns.all) != 0 {
			t.Errorf("%d bytes and %d turnstiles are still in use", used, len(b.turns.all))
		}
	})
}

func (b bench) ok(errs ...error) {
	b.Helper()
	if err := errors.Join(errs...); err != nil {
		b.Fatal(err)
	}
}

func (b bench) fails(code client.Code, err error) {
	b.Helper()
	if _, is := errors.AsType[*client.Error](err); !is || !errors.Is(err, code) {
		b.Fatalf("got %v, want %s", err, code)
	}
}

func (b bench) create(name string, settings ...client.Setting) string {
	b.Helper()
	_, err := b.Client().EnsureMailboxes(b.Context(), client.MailboxSpec{Name: name, Settings: settings})
	b.ok(err)
	return name
}

func (b bench) show(box string) client.Mailbox {
	b.Helper()
	shown, err := b.Client().ShowMailbox(b.Context(), box)
	b.ok(err)
	return shown
}

// post sends a message from billing.
func (b bench) post(box, body string, opts ...client.SendOption) {
	b.Helper()
	_, err := b.billing.Send(b.Context(), box, []byte(body), opts...)
	b.ok(err)
}

// take receives one message as an API does, checks its body and its attempt, and returns its handle.
func (b bench) take(box, body string, attempt int) string {
	b.Helper()
	d, err := b.Receive(b.Context(), box, Poll{Wait: harness.Patience, Lease: time.Hour})
	b.ok(err)
	defer d.Done(nil)
	if len(d.Messages) != 1 || string(d.Messages[0].Body) != body || d.Messages[0].Attempt != attempt {
		b.Fatalf("got %+v, want %q in attempt %d", d.Messages[0], body, attempt)
	}
	return d.Handles[0]
}

// waiting returns how many long polls on a mailbox have reached their turnstile.
func (b bench) waiting(box string) int {
	b.turns.mu.Lock()
	defer b.turns.mu.Unlock()
	if s := b.turns.all[turnKey{box, true}]; s != nil {
		return s.users
	}
	return 0
}

func TestOutageAndFailover(t *testing.T) {
	b := newBench(t, clienttest.Options{Nodes: 3})
	box := b.create("shop.jobs")
	b.post(box, "before")
	handle := b.take(box, "before", 1)

	b.cluster.Kill()
	b = b.as("shop")
	if b.Ready() == nil || b.Name() != "shop" {
		t.Errorf("without a cluster, it is ready or has the name %q", b.Name())
	}
	b.cluster.Revive()
	harness.Eventually(b.T, "it is ready", func() bool { return b.Ready() == nil })

	polled := make(chan *Delivery)
	go func() {
		d, _ := b.Receive(t.Context(), box, Poll{Wait: harness.Patience})
		polled <- d
	}()
	harness.Eventually(b.T, "the poll waits", func() bool { return b.waiting(box) == 1 })
	b.cluster.Failover()
	b.ok(b.Ack(t.Context(), handle)...)
	b.ok(b.SendBatch(t.Context(), box, []Outgoing{{Body: []byte("after")}})[0].Err)
	if d := <-polled; d == nil || len(d.Messages) != 1 || string(d.Messages[0].Body) != "after" {
		t.Errorf("the poll got %+v", d)
	}
}

func TestKeysOfUnreadMailboxesAreRenewed(t *testing.T) {
	b := newBench(t, clienttest.Options{})
	box := b.create("shop.quiet")
	b.Backend.Close()
	b = b.as("shop", func(c *Config) { c.renewEvery = 20 * time.Millisecond })
	for range 2 {
		before := b.show(box).RecordVersion
		b.cluster.Advance(20 * 24 * time.Hour)
		harness.Eventually(b.T, "the keys are renewed", func() bool { return b.show(box).RecordVersion > before })
	}
	b.post(box, "after 40 days")
}

func TestRekey(t *testing.T) {
	b := newBench(t, clienttest.Options{})
	box, idle := b.create("shop.jobs", client.SignedReceiptsSetting(true)), b.create("shop.idle")
	receipts := b.receipts()
	b.post(box, "leased", client.ReceiptTo(receipts))
	b.post(box, "waiting")
	handle := b.take(box, "leased", 1)

	polled := make(chan *Delivery, 1)
	go func() {
		d, _ := b.Receive(t.Context(), idle, Poll{Wait: harness.Patience})
		polled <- d
	}()
	harness.Eventually(b.T, "the poll waits", func() bool { return b.waiting(idle) == 1 })

	dir := filepath.Dir(b.cfg.IdentityFile)
	next, err := rekey.Begin(dir, "shop")
	b.ok(err)
	_, err = rekey.HandOver(t.Context(), b.cluster.Client("shop"), b.cluster.Identity("shop"), next)
	b.ok(err)
	_, err = rekey.Finish(dir, next)
	b.ok(err)

	// The backend has not seen the new key yet.
	_, err = b.cluster.Connect(b.cluster.Identity("shop")).CreateMailbox(t.Context(), "shop.new")
	b.ok(err)
	_, err = b.Send(t.Context(), "shop.new", []byte("own"))
	b.ok(err)
	b.take("shop.new", "own", 1)
	b.take(box, "waiting", 1)
	b.ok(b.Ack(t.Context(), handle)...)
	b.signed(receipts, "leased")
	_, err = b.Send(t.Context(), idle, []byte("later"))
	b.ok(err)
	if d := <-polled; d == nil || len(d.Messages) != 1 {
		t.Errorf("the poll got %+v", d)
	}
}

func TestOutdatedKeyIsNotReadyAndNotTakenAgain(t *testing.T) {
	b := newBench(t, clienttest.Options{})
	box, dir := b.create("shop.jobs"), filepath.Dir(b.cfg.IdentityFile)
	b.post(box, "waiting")
	next, err := rekey.Begin(dir, "shop")
	b.ok(err)
	_, err = rekey.HandOver(t.Context(), b.cluster.Client("shop"), b.cluster.Identity("shop"), next)
	b.ok(err)
	warned := make(chan error, 16)
	b = b.as("shop", func(c *Config) {
		c.Client.OnEvent = func(e client.Event) {
			if e.Kind == client.EventWarning && !errors.Is(e.Err, client.CodeKeyChanged) {
				warned <- e.Err
			}
		}
	})
	harness.Eventually(b.T, "it is outdated", func() bool { return errors.Is(b.Ready(), client.CodeKeyChanged) })
	former, err := rekey.Finish(dir, next)
	b.ok(err)
	harness.Eventually(b.T, "it is ready", func() bool { return b.Ready() == nil })
	b.ok(durable.Rename(former, b.cfg.IdentityFile))
	harness.Eventually(b.T, "it warns of the rollback", func() bool { return len(warned) > 0 })
	b.take(box, "waiting", 1)
}

func TestCloseWaitsForNoBatch(t *testing.T) {
	b := newBench(t, clienttest.Options{}).as("shop", func(cfg *Config) { cfg.Timeout = time.Hour })
	box := b.create("shop.jobs")
	_, err := b.Send(t.Context(), box, nil)
	b.ok(err)
	b.cluster.Kill()
	sender := b.Client().Sender(box)
	b.conn.senders.put(box, sender)
	results := make(chan []Result, 1)
	go func() { results <- b.SendBatch(t.Context(), box, []Outgoing{{}}) }()
	harness.Eventually(t, "the batch waits", func() bool { return sender.Buffered() > 0 })
	ended, end := context.WithTimeout(t.Context(), 25*time.Second) // Client.Close would wait for 30 seconds.
	defer end()
	b.Backend.Close()
	b.ok(ended.Err())
	b.fails(client.CodeClosed, (<-results)[0].Err)
}

func TestDrain(t *testing.T) {
	b := newBench(t, clienttest.Options{})
	box := b.create("shop.jobs")
	b.post(box, "held")
	handle := b.take(box, "held", 1)
	polled := make(chan error)
	go func() {
		d, err := b.Receive(t.Context(), box, Poll{Wait: harness.Patience})
		if err == nil && len(d.Messages) > 0 {
			err = errors.New("it has a message")
		}
		polled <- err
	}()
	harness.Eventually(b.T, "the poll waits", func() bool { return b.waiting(box) == 1 })
	b.Drain()
	b.ok(<-polled)
	b.fails(client.CodeShuttingDown, b.Ready())
	_, err := b.Receive(t.Context(), box, Poll{})
	b.fails(client.CodeShuttingDown, err)
	_, err = b.Send(t.Context(), box, []byte("last"))
	b.ok(err)
	b.ok(b.Ack(t.Context(), handle)...)
	b.as("shop").take(box, "last", 1)
}
