package bench

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sealmq/sealmq/client"
)

var _ FeatureTarget = (*SealMQ)(nil)

// longerThanARun is the retention of acknowledged messages, and the delay of the message that blocks a key.
const longerThanARun = 24 * time.Hour

// Retain sets keep on all mailboxes.
func (s *SealMQ) Retain(ctx context.Context) error {
	return s.setAll(ctx, client.KeepSetting(longerThanARun))
}

// Audit sets audit=access on all mailboxes.
func (s *SealMQ) Audit(ctx context.Context) error { return s.setAll(ctx, client.AuditSetting(true)) }

func (s *SealMQ) setAll(ctx context.Context, setting client.Setting) error {
	for i, name := range s.names {
		spec := client.MailboxSpec{Name: name, Settings: []client.Setting{setting}}
		if _, err := s.owner(i).EnsureMailboxes(ctx, spec); err != nil {
			return fmt.Errorf("setting %v: %w", setting, err)
		}
	}
	return nil
}

// Block sends a delayed message, and n empty messages with the same ordering key.
func (s *SealMQ) Block(ctx context.Context, n int) error {
	key := client.OrderKey("blocked")
	if _, err := s.owner(0).Send(ctx, s.names[0], nil, key, client.After(longerThanARun)); err != nil {
		return err
	}
	sender := s.owner(0).Sender(s.names[0])
	for range n {
		sender.Send(ctx, nil, key)
	}
	return sender.Flush(ctx)
}

// OrderedReceiver returns a receiver that accepts a whole batch of one ordering key.
func (s *SealMQ) OrderedReceiver(_ context.Context, mailbox int) (Receiver, error) {
	return &sealmqReceiver{s.owner(mailbox), s.names[mailbox], []client.ReceiveOption{client.PerKey(receiveMost)}}, nil
}

// Replayer returns a receiver that reads with [client.Client.Replay].
func (s *SealMQ) Replayer(ctx context.Context, mailbox int) (Receiver, error) {
	next, stop := iter.Pull2(s.owner(mailbox).Replay(ctx, s.names[mailbox], client.ReplayOptions{}))
	return &sealmqReplayer{next: next, stop: stop}, nil
}

type sealmqReplayer struct {
	next func() (*client.StoredMessage, error, bool)
	stop func()
}

// Receive returns the next messages. After the last one, it waits until ctx ends.
func (r *sealmqReplayer) Receive(ctx context.Context, most int) ([]Received, error) {
	out := make([]Received, 0, most)
	for len(out) < most {
		m, err, ok := r.next()
		if !ok {
			break
		}
		if err == nil {
			err = m.Err
		}
		if err != nil {
			return nil, err
		}
		out = append(out, sealmqMessage{m.Message})
	}
	if len(out) == 0 {
		<-ctx.Done()
		return nil, errors.New("the replay has ended")
	}
	return out, nil
}

func (r *sealmqReplayer) Ack(context.Context, []Received) error { return nil }

func (r *sealmqReplayer) Close() error {
	r.stop()
	return nil
}

// Rejecter returns a receiver whose Ack nacks with [client.Final].
func (s *SealMQ) Rejecter(_ context.Context, mailbox int) (Receiver, error) {
	return sealmqRejecter{&sealmqReceiver{client: s.owner(mailbox), name: s.names[mailbox]}}, nil
}

type sealmqRejecter struct{ *sealmqReceiver }

func (sealmqRejecter) Ack(ctx context.Context, messages []Received) error {
	var all errgroup.Group
	for _, m := range messages {
		all.Go(func() error { return m.(sealmqMessage).Nack(ctx, client.Final()) })
	}
	return all.Wait()
}

// Requeuer returns a receiver that lists, requeues and receives dead letters, a batch at a time.
func (s *SealMQ) Requeuer(ctx context.Context, mailbox int) (Receiver, error) {
	r := &sealmqRequeuer{sealmqReceiver: sealmqReceiver{client: s.owner(mailbox), name: s.names[mailbox]}}
	r.next, r.stop = iter.Pull2(r.client.DeadMessages(ctx, client.DeadFilter{Mailbox: r.name}))
	return r, nil
}

type sealmqRequeuer struct {
	sealmqReceiver
	next func() (client.DeadMessage, error, bool)
	stop func()
}

func (r *sealmqRequeuer) Receive(ctx context.Context, most int) ([]Received, error) {
	var seqs []uint64
	for len(seqs) < most {
		dead, err, ok := r.next()
		if !ok {
			break
		}
		if err != nil {
			return nil, err
		}
		seqs = append(seqs, dead.Seq)
	}
	if len(seqs) > 0 {
		if _, err := r.client.Requeue(ctx, r.name, seqs...); err != nil {
			return nil, err
		}
	}
	return r.sealmqReceiver.Receive(ctx, most)
}

func (r *sealmqRequeuer) Close() error {
	r.stop()
	return nil
}
