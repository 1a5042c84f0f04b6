package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
)

// Deployment is SealMQ as services meet it in production. Those that send and those that receive are separate
// identities, and each has only its credentials file.
type Deployment struct {
	SealMQ
	// AddService creates a service that owns the mailboxes of one pattern and may send to those of another. Either
	// pattern may be empty.
	AddService func(ctx context.Context, name, owns, sends string) (client.Options, error)
	// StartSidecar creates a service that may send to the mailboxes of a pattern, and starts a sidecar for it.
	StartSidecar func(ctx context.Context, name, sends string) (Sidecar, error)

	clients []*client.Client
	stops   []context.CancelFunc // of the workers
	working sync.WaitGroup
}

var (
	_ CallTarget    = (*Deployment)(nil)
	_ RequestTarget = (*Deployment)(nil)
)

const (
	// requestTimeout and requestTTL are those of the guide to replies.
	requestTimeout = 10 * time.Second
	requestTTL     = time.Minute
	// responderConcurrency is high enough that no request waits for a handler.
	responderConcurrency = 64
)

// Open adds the two services of the pipelined workloads, unless they exist, and then opens the mailboxes.
func (d *Deployment) Open(ctx context.Context, mailboxes int) (err error) {
	if d.SendAs == nil {
		if d.Connect, err = d.AddService(ctx, "receiver", "bench.>", ""); err != nil {
			return err
		}
		sender, err := d.AddService(ctx, "sender", "", "bench.>")
		if err != nil {
			return err
		}
		d.SendAs = &sender
	}
	return d.SealMQ.Open(ctx, mailboxes)
}

// Close stops the workers and closes all clients.
func (d *Deployment) Close() error {
	for _, stop := range d.stops {
		stop()
	}
	d.working.Wait()
	for _, c := range d.clients {
		c.Close()
	}
	d.stops, d.clients = nil, nil
	return d.SealMQ.Close()
}

func (d *Deployment) connectClient(ctx context.Context, o client.Options) (*client.Client, error) {
	o.Quiet = true // Reports would disturb the progress line.
	c, err := client.Connect(ctx, o)
	if err == nil {
		d.clients = append(d.clients, c)
	}
	return c, err
}

// startService adds a service, connects it, and creates its mailbox unless that has no name.
func (d *Deployment) startService(
	ctx context.Context, name string, mailbox client.MailboxSpec, sends string,
) (*client.Client, error) {
	o, err := d.AddService(ctx, name, mailbox.Name, sends)
	if err != nil {
		return nil, err
	}
	c, err := d.connectClient(ctx, o)
	if err == nil && mailbox.Name != "" {
		_, err = c.EnsureMailboxes(ctx, mailbox)
	}
	return c, err
}

// startWorker runs work until Close, and reports if it ends earlier.
func (d *Deployment) startWorker(ctx context.Context, fail func(error), work func(context.Context) error) {
	ctx, stop := context.WithCancel(ctx)
	d.stops = append(d.stops, stop)
	d.working.Go(func() {
		if err := work(ctx); ctx.Err() == nil {
			fail(errors.Join(errors.New("a worker has stopped"), err))
		}
	})
}

// Queue implements [CallTarget].
func (d *Deployment) Queue(ctx context.Context, name string) (*Queue, error) {
	mailbox := spreadName(name+".inbox", 0)
	receiver, err := d.startService(ctx, name+"-receiver", client.MailboxSpec{Name: mailbox}, "")
	if err != nil {
		return nil, err
	}
	sender, err := d.startService(ctx, name+"-sender", client.MailboxSpec{}, mailbox)
	if err != nil {
		return nil, err
	}
	return &Queue{
		Send: func(ctx context.Context, body []byte) error {
			_, err := sender.Send(ctx, mailbox, body)
			return err
		},
		Take: func(ctx context.Context) ([]byte, error) {
			got, err := receiver.Receive(ctx, mailbox, client.Max(1), client.Wait(patience))
			if err != nil {
				return nil, err
			}
			if len(got) == 0 {
				return nil, fmt.Errorf("no message arrived within %v", patience)
			}
			return got[0].Body, got[0].Ack(ctx)
		},
	}, nil
}

// Topic implements [CallTarget].
func (d *Deployment) Topic(ctx context.Context, name string, t Topic) (Call, error) {
	var mailboxes []string
	for i, handle := range t.Handlers {
		mailbox := client.MailboxSpec{Name: spreadName(fmt.Sprint(name, ".subscriber-", i), i)}
		mailboxes = append(mailboxes, mailbox.Name)
		if t.Shared {
			mailbox.Settings = []client.Setting{client.OpensSetting(client.OpensShared)}
		}
		c, err := d.startService(ctx, fmt.Sprint(name, "-subscriber-", i), mailbox, "")
		if err != nil {
			return nil, err
		}
		d.startWorker(ctx, t.Fail, func(ctx context.Context) error {
			return c.Work(ctx, mailbox.Name, func(_ context.Context, m *client.Message) error {
				handle(m.Body)
				return nil
			})
		})
	}
	topic := name + ".>"
	if t.Route == ViaSidecar {
		sidecar, err := d.StartSidecar(ctx, name+"-publisher", topic)
		return newSidecarPublish(sidecar, topic), err
	}
	publisher, err := d.startService(ctx, name+"-publisher", client.MailboxSpec{}, topic)
	if err != nil {
		return nil, err
	}
	switch t.Route {
	case ViaSenders:
		return newSendToEach(publisher, mailboxes), nil
	case ViaFanout:
		return func(ctx context.Context, body []byte) error {
			_, err := publisher.Fanout(ctx, mailboxes, body)
			return err
		}, nil
	}
	return func(ctx context.Context, body []byte) error {
		_, err := publisher.Publish(ctx, topic, body)
		return err
	}, nil
}

// newSidecarPublish returns a call that publishes through a sidecar.
func newSidecarPublish(s Sidecar, topic string) Call {
	c, path := newCaller(s), "/v1/topics/"+url.PathEscape(topic)+"/messages"
	return func(ctx context.Context, body []byte) error {
		write := func(b []byte) []byte { return append(b, body...) }
		return c.post(ctx, call{path: path, contentType: "application/octet-stream", write: write})
	}
}

// newSendToEach returns a call that hands a body to a sender for each mailbox, and then waits for all of them.
func newSendToEach(c *client.Client, mailboxes []string) Call {
	var senders []*client.Sender
	for _, mailbox := range mailboxes {
		senders = append(senders, c.Sender(mailbox))
	}
	return func(ctx context.Context, body []byte) error {
		copies := make([]*client.Pending, len(senders))
		for i, s := range senders {
			copies[i] = s.Send(ctx, body)
		}
		for _, pending := range copies {
			if _, err := pending.Wait(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// Callers implements [RequestTarget].
func (d *Deployment) Callers(ctx context.Context, name string, r Callers) (calls []Call, err error) {
	requests, replies := spreadName(name+".requests", 0), name+".replies.>"
	responder, err := d.startService(ctx, name+"-responder", client.MailboxSpec{Name: requests}, replies)
	if err != nil {
		return nil, err
	}
	caller, err := d.AddService(ctx, name+"-caller", replies, requests)
	if err != nil {
		return nil, err
	}
	d.startWorker(ctx, r.Fail, func(ctx context.Context) error {
		return responder.Work(ctx, requests, func(ctx context.Context, m *client.Message) error {
			_, err := m.Reply(ctx, m.Body)
			if err != nil {
				r.Fail(fmt.Errorf("replying failed: %w", err))
			}
			return err
		}, client.Concurrency(responderConcurrency))
	})
	for replica := range r.Replicas {
		number := replica
		if r.Shared {
			number = 1 // This mailbox is in another group than the requests, as most separate ones are.
		}
		replyTo := spreadName(fmt.Sprint(name, ".replies.", number), number)
		c, err := d.connectClient(ctx, caller)
		if err != nil {
			return nil, err
		}
		if _, err := c.EnsureMailboxes(ctx, client.MailboxSpec{Name: replyTo}); err != nil {
			return nil, err
		}
		calls = append(calls, func(ctx context.Context, body []byte) error {
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			reply, err := c.Request(ctx, requests, body, client.ReplyTo(replyTo), client.TTL(requestTTL))
			if err == nil && !bytes.Equal(reply.Body, body) {
				return errors.New("a request got the reply to another one")
			}
			return err
		})
	}
	return calls, nil
}
