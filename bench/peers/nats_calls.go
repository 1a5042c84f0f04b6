package main

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/sealmq/sealmq/bench"
)

var _ bench.CallTarget = (*natsTarget)(nil)

// connectService returns a connection of its own, which Close closes.
func (t *natsTarget) connectService() (jetstream.JetStream, error) {
	conn, err := t.connect()
	if err != nil {
		return nil, err
	}
	t.services = append(t.services, conn)
	return jetstream.New(conn)
}

// createStream creates a stream with one subject of the same name, and returns a call that publishes to it.
func (t *natsTarget) createStream(ctx context.Context, name string, r jetstream.RetentionPolicy) (bench.Call, error) {
	js, err := t.connectService()
	if err != nil {
		return nil, err
	}
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{
		Name: name, Subjects: []string{name}, Replicas: 3, Retention: r, Storage: jetstream.FileStorage,
	})
	return func(ctx context.Context, body []byte) error {
		_, err := js.Publish(ctx, name, body)
		return err
	}, err
}

func (t *natsTarget) createConsumer(ctx context.Context, stream string, number int) (jetstream.Consumer, error) {
	js, err := t.connectService()
	if err != nil {
		return nil, err
	}
	return js.CreateConsumer(ctx, stream, jetstream.ConsumerConfig{
		Durable: fmt.Sprint("c", number), AckPolicy: jetstream.AckExplicitPolicy,
	})
}

func (t *natsTarget) Queue(ctx context.Context, name string) (*bench.Queue, error) {
	send, err := t.createStream(ctx, name, jetstream.WorkQueuePolicy)
	if err != nil {
		return nil, err
	}
	consumer, err := t.createConsumer(ctx, name, 0)
	return &bench.Queue{Send: send, Take: func(ctx context.Context) ([]byte, error) {
		m, err := consumer.Next()
		if err != nil {
			return nil, err
		}
		return m.Data(), m.DoubleAck(ctx)
	}}, err
}

// Topic creates a stream that keeps a message until the durable consumers of all subscribers have acknowledged it.
func (t *natsTarget) Topic(ctx context.Context, name string, topic bench.Topic) (bench.Call, error) {
	publish, err := t.createStream(ctx, name, jetstream.InterestPolicy)
	if err != nil {
		return nil, err
	}
	for i, handle := range topic.Handlers {
		consumer, err := t.createConsumer(ctx, name, i)
		if err != nil {
			return nil, err
		}
		_, err = consumer.Consume(func(m jetstream.Msg) {
			handle(m.Data())
			if err := m.Ack(); err != nil {
				topic.Fail(err)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return publish, nil
}
