package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar/sqs/sigv4"
)

// goDriver runs orders in this process, through the Go client, a sidecar or the command line. Whatever the interface,
// the Go client fills and empties the mailbox.
type goDriver struct {
	*stage
	mailbox string
	inText  bool // The interface sends a body in base64, and that text has the order's size.
	send    func(ctx context.Context, mailbox string, body []byte) error
	work    func(ctx context.Context, o order, a *arrivals) error // until ctx ends
}

func (st *stage) startGoDriver(ctx context.Context, name string) (s *system, err error) {
	if st.client == nil {
		st.service.Quiet = true
		if st.client, err = client.Connect(ctx, st.service); err != nil {
			return nil, err
		}
		if st.sidecar, err = st.cluster.launchSidecar(ctx, stageService); err != nil {
			return nil, err
		}
	}
	d := &goDriver{stage: st, mailbox: stageService + "." + name, inText: name == "sqs"}
	api := bench.NewHTTPClient(st.sidecar)
	if name == "sqs" {
		api = bench.NewSQSClient(st.sidecar, func(r *http.Request, body []byte) {
			key := sigv4.Credentials{AccessKey: stageService, Secret: st.sidecar.Token}
			sigv4.Sign(r, body, key, "sealmq", time.Now())
		})
	}
	switch name {
	case "go":
		d.send, d.work = d.sendWithClient, d.workWithClient
	case "cli":
		d.send, d.work = d.sendWithCommand, d.workWithCommand
	case "webhooks":
		d.send, d.work = api.Send, d.workWithWebhook
	default:
		d.send = api.Send
		d.work = func(ctx context.Context, o order, a *arrivals) error {
			return api.Work(ctx, d.mailbox, o.Handlers, a.noteBody)
		}
	}
	_, err = st.client.EnsureMailboxes(ctx, client.MailboxSpec{Name: d.mailbox})
	return &system{run: d.run, settings: "SealMQ's Go client, on the same cluster"}, err
}

func (d *goDriver) run(ctx context.Context, o order) (r outcome, err error) {
	if d.inText {
		o.Size = base64.StdEncoding.DecodedLen(o.Size)
	}
	random := make([]byte, o.Size)
	rand.Read(random)
	letters := base64.StdEncoding.AppendEncode(nil, random)[:o.Size-numberBytes]
	makeBody := func(number int) []byte { return append(fmt.Appendf(nil, "%0*d", numberBytes, number), letters...) }
	switch o.Workload {
	case "jobs":
		r, err = d.timeJobs(ctx, o, makeBody)
	case "latency":
		r, err = d.timeLatency(ctx, o, makeBody)
	default:
		r, err = d.timeSends(ctx, o, makeBody)
	}
	if err != nil {
		return r, err
	}
	held, err := d.client.PurgeMailbox(ctx, d.mailbox, client.PurgeOptions{})
	if o.Workload == "jobs" || o.Workload == "latency" {
		r.Left = int(held.Removed)
	} else {
		r.Arrived = int(held.Removed)
	}
	return r, err
}

func (d *goDriver) timeSends(ctx context.Context, o order, makeBody func(int) []byte) (outcome, error) {
	var taken atomic.Int64
	senders, ctx := errgroup.WithContext(ctx)
	began := time.Now()
	for range o.Senders {
		senders.Go(func() error {
			for n := int(taken.Add(1)); n <= o.Count; n = int(taken.Add(1)) {
				if err := d.send(ctx, d.mailbox, makeBody(n-1)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := senders.Wait()
	return outcome{Seconds: time.Since(began).Seconds()}, err
}

func (d *goDriver) timeJobs(ctx context.Context, o order, makeBody func(int) []byte) (outcome, error) {
	sender := d.client.Sender(d.mailbox)
	sent := make(chan error, o.Count)
	for n := range o.Count {
		body := makeBody(n)
		if d.inText {
			body = base64.StdEncoding.AppendEncode(nil, body)
		}
		sender.Send(ctx, body, client.Then(func(_ client.Sent, err error) { sent <- err }))
	}
	for range o.Count {
		if err := <-sent; err != nil {
			return outcome{}, err
		}
	}
	a := newArrivals(o.Count, o.Size)
	err := d.workWhile(ctx, o, a, func(context.Context) error { return nil })
	return outcome{Seconds: a.last.Sub(a.first).Seconds(), Arrived: len(a.times)}, err
}

func (d *goDriver) timeLatency(ctx context.Context, o order, makeBody func(int) []byte) (r outcome, err error) {
	// One more message shows that the worker is ready.
	a, sent := newArrivals(o.Count+1, o.Size), make([]time.Time, o.Count)
	err = d.workWhile(ctx, o, a, func(ctx context.Context) error {
		if err := d.send(ctx, d.mailbox, makeBody(o.Count)); err != nil {
			return err
		}
		select {
		case <-a.begun:
		case <-ctx.Done():
		}
		began := time.Now()
		for n := range o.Count {
			time.Sleep(time.Duration(o.PauseS * float64(time.Second)))
			body := makeBody(n)
			sent[n] = time.Now()
			if err := d.send(ctx, d.mailbox, body); err != nil {
				return err
			}
		}
		r.Seconds = time.Since(began).Seconds()
		return nil
	})
	for n := range o.Count {
		if at, found := a.times[n]; found {
			r.LatenciesS = append(r.LatenciesS, at.Sub(sent[n]).Seconds())
		}
	}
	r.Arrived = len(r.LatenciesS)
	return r, err
}

// workWhile runs a worker until feed has returned and all messages have arrived and are acknowledged.
func (d *goDriver) workWhile(ctx context.Context, o order, a *arrivals, feed func(context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer stop(nil)
	worker.Go(func() { stop(errors.Join(errors.New("the worker has stopped"), d.work(ctx, o, a))) })
	if err := feed(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	select {
	case <-a.complete:
	case <-ctx.Done():
		return fmt.Errorf("not all messages have arrived: %w", context.Cause(ctx))
	}
	return d.await(ctx, func(ctx context.Context) error {
		m, err := d.client.ShowMailbox(ctx, d.mailbox)
		if err == nil && m.Ready+m.Leased > 0 {
			err = fmt.Errorf("%d messages are not acknowledged", m.Ready+m.Leased)
		}
		return err
	})
}

// arrivals has the time at which each message first reached a handler whole.
type arrivals struct {
	count, size     int
	begun, complete chan struct{} // closed by the first message, and by the last

	mu          sync.Mutex
	times       map[int]time.Time
	first, last time.Time
}

func newArrivals(count, size int) *arrivals {
	return &arrivals{
		count: count, size: size, begun: make(chan struct{}), complete: make(chan struct{}),
		times: make(map[int]time.Time, count),
	}
}

func (a *arrivals) noteBody(body []byte) {
	if len(body) == a.size {
		a.noteNumber(body[:numberBytes])
	}
}

func (a *arrivals) noteNumber(digits []byte) {
	n, err := strconv.Atoi(string(digits))
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, repeated := a.times[n]; repeated || err != nil || n >= a.count {
		return
	}
	a.last = time.Now()
	a.times[n] = a.last
	if len(a.times) == 1 {
		a.first = a.last
		close(a.begun)
	}
	if len(a.times) == a.count {
		close(a.complete)
	}
}

func (d *goDriver) sendWithClient(ctx context.Context, mailbox string, body []byte) error {
	_, err := d.client.Send(ctx, mailbox, body)
	return err
}

func (d *goDriver) workWithClient(ctx context.Context, o order, a *arrivals) error {
	return d.client.Work(ctx, d.mailbox, func(_ context.Context, m *client.Message) error {
		a.noteBody(m.Body)
		return nil
	}, client.Concurrency(o.Handlers))
}

// makeCommand returns a command of the service, which stops gracefully when ctx ends.
func (d *goDriver) makeCommand(ctx context.Context, args ...string) *exec.Cmd {
	args = append([]string{"--quiet", "--context", stageService + ".creds"}, args...)
	c := exec.CommandContext(ctx, d.cluster.binary, args...)
	c.Dir, c.Stderr, c.WaitDelay = d.dir, os.Stderr, time.Minute
	c.Cancel = func() error { return c.Process.Signal(os.Interrupt) }
	return c
}

func (d *goDriver) sendWithCommand(ctx context.Context, mailbox string, body []byte) error {
	c := d.makeCommand(ctx, "send", mailbox)
	c.Stdin = bytes.NewReader(body)
	return c.Run()
}

// workWithCommand runs cut for each message. That prints the number and, if the size is right, exactly one more byte.
func (d *goDriver) workWithCommand(ctx context.Context, o order, a *arrivals) error {
	c := d.makeCommand(ctx, "work", d.mailbox, "--concurrency", strconv.Itoa(o.Handlers), "--",
		"cut", "-b", fmt.Sprintf("1-%d,%d-", numberBytes, o.Size))
	out, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		if len(lines.Bytes()) == numberBytes+1 {
			a.noteNumber(lines.Bytes()[:numberBytes])
		}
	}
	return errors.Join(lines.Err(), c.Wait())
}

// workWithWebhook starts a second sidecar, which pushes the mailbox to this process.
func (d *goDriver) workWithWebhook(ctx context.Context, o order, a *arrivals) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	webhook := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var message struct{ Body []byte }
		if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		a.noteBody(message.Body)
		w.WriteHeader(http.StatusNoContent)
	})}
	defer webhook.Close()
	go webhook.Serve(listener)
	return d.makeCommand(ctx, "sidecar", "--listen", "127.0.0.1:0", "--token-file", stageService+".token",
		"--push", d.mailbox+"=http://"+listener.Addr().String(), "--push-secret", "push.secret",
		"--push-concurrency", strconv.Itoa(o.Handlers)).Run()
}
