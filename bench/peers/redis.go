package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/sealmq/sealmq/bench"
)

// startRedis starts one server that fsyncs its log before it answers.
func startRedis(ctx context.Context, s *servers) (bench.Target, error) {
	binary, err := find("apt-get install --no-install-recommends redis-server", "redis-server")
	if err != nil {
		return nil, err
	}
	return launchRedis(ctx, s, binary)
}

func launchRedis(ctx context.Context, s *servers, binary string) (*redisTarget, error) {
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	s.dirs = append(s.dirs, s.dir)
	err = s.start("redis", nil, binary, "--bind", "127.0.0.1", "--port", fmt.Sprint(ports[0]), "--dir", s.dir,
		"--appendonly", "yes", "--appendfsync", "always", "--save", "", "--auto-aof-rewrite-percentage", "0",
		"--maxclients", "19000") // a waiting receiver holds a connection, and the default is 10,000
	if err != nil {
		return nil, err
	}
	t := &redisTarget{address: fmt.Sprintf("127.0.0.1:%d", ports[0])}
	return t, s.await(ctx, func(ctx context.Context) error {
		c := t.connect(1)
		defer c.Close()
		info, err := c.InfoMap(ctx, "server").Result()
		s.version = "Redis " + info["Server"]["redis_version"]
		return err
	})
}

// redisTarget has a stream for each mailbox.
type redisTarget struct {
	address string
	client  *redis.Client // for receivers, with a connection for each, because they block it while they wait
	acks    *redis.Client
}

func (t *redisTarget) connect(connections int) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr: t.address, PoolSize: connections, Protocol: 2, ReadTimeout: time.Minute, WriteTimeout: time.Minute,
		MaxRetries: -1,
	})
}

func stream(mailbox int) string { return fmt.Sprintf("bench.%d", mailbox) }

const redisGroup = "receivers"

// redisAcks is how many receivers acknowledge at once. More would wait for the same fsync.
const redisAcks = 256

func (t *redisTarget) Open(ctx context.Context, mailboxes int) error {
	t.client, t.acks = t.connect(mailboxes+8), t.connect(min(mailboxes, redisAcks)+8)
	pipe := t.client.Pipeline()
	for m := range mailboxes {
		pipe.XGroupCreateMkStream(ctx, stream(m), redisGroup, "0")
	}
	if _, err := pipe.Exec(ctx); err != nil && !redis.HasErrorPrefix(err, "BUSYGROUP") { // the group exists already
		return err
	}
	return nil
}

func (t *redisTarget) Close() error {
	if t.client == nil {
		return nil
	}
	return errors.Join(t.client.Close(), t.acks.Close())
}

// redisPipelines is how many requests a sender has under way at once. Meanwhile, messages gather for the next request.
const redisPipelines = 4

func (t *redisTarget) Sender(ctx context.Context) (bench.Sender, error) {
	s := &redisSender{client: t.connect(redisPipelines), queue: make(chan redisSend, 1<<16)}
	for range redisPipelines {
		go s.run(context.WithoutCancel(ctx))
	}
	return s, nil
}

type redisSender struct {
	client *redis.Client
	queue  chan redisSend
}

type redisSend struct {
	stream string
	body   []byte
	done   func(error)
}

func (s *redisSender) Send(_ context.Context, mailbox int, body []byte, _ string, done func(error)) {
	s.queue <- redisSend{stream(mailbox), body, done}
}

// run sends the messages that have gathered, as one pipeline.
func (s *redisSender) run(ctx context.Context) {
	for first := range s.queue {
		batch := []redisSend{first}
		for more := true; more && len(batch) < 256; {
			select {
			case next, ok := <-s.queue:
				if more = ok; ok {
					batch = append(batch, next)
				}
			default:
				more = false
			}
		}
		pipe := s.client.Pipeline()
		answers := make([]*redis.StringCmd, len(batch))
		for i, m := range batch {
			answers[i] = pipe.XAdd(ctx, &redis.XAddArgs{Stream: m.stream, Values: []any{"b", m.body}})
		}
		pipe.Exec(ctx)
		for i, m := range batch {
			m.done(answers[i].Err())
		}
	}
}

func (s *redisSender) Close() error {
	close(s.queue)
	return s.client.Close()
}

func (t *redisTarget) Receiver(_ context.Context, mailbox int) (bench.Receiver, error) {
	return &redisReceiver{t.client, t.acks, stream(mailbox)}, nil
}

type redisReceiver struct {
	client *redis.Client
	acks   *redis.Client
	stream string
}

type redisMessage struct{ redis.XMessage }

func (m redisMessage) Body() []byte { return []byte(m.Values["b"].(string)) }

func (r *redisReceiver) Receive(ctx context.Context, most int) (got []bench.Received, err error) {
	streams, err := r.client.XReadGroup(ctx, &redis.XReadGroupArgs{
		Group: redisGroup, Consumer: "one", Streams: []string{r.stream, ">"}, Count: int64(most), Block: time.Second,
	}).Result()
	if errors.Is(err, redis.Nil) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, s := range streams {
		for _, m := range s.Messages {
			got = append(got, redisMessage{m})
		}
	}
	return got, nil
}

// Ack acknowledges messages and deletes them, because Redis keeps acknowledged ones.
func (r *redisReceiver) Ack(ctx context.Context, messages []bench.Received) error {
	ids := make([]string, len(messages))
	for i, m := range messages {
		ids[i] = m.(redisMessage).ID
	}
	pipe := r.acks.Pipeline()
	pipe.XAck(ctx, r.stream, redisGroup, ids...)
	pipe.XDel(ctx, r.stream, ids...)
	_, err := pipe.Exec(ctx)
	return err
}

func (r *redisReceiver) Close() error { return nil }
