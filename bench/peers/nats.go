package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sealmq/sealmq/bench"
)

// natsOptions are the settings in which the peers that run NATS JetStream differ.
type natsOptions struct {
	syncAlways bool // fsync before every acknowledgement instead of every two minutes
	sealed     bool // TLS between all, and files encrypted
}

// startNATS starts three servers, built from their Go module, with streams of three replicas.
func startNATS(o natsOptions) func(context.Context, *servers) (bench.Target, error) {
	return func(ctx context.Context, s *servers) (bench.Target, error) {
		binary, err := filepath.Abs("../../bin/nats-server") // Go links it again only if it is outdated.
		if err != nil {
			return nil, err
		}
		if out, err := exec.CommandContext(ctx, "go", "build", "-C", "natsserver", "-o", binary,
			"github.com/nats-io/nats-server/v2").CombinedOutput(); err != nil {
			return nil, fmt.Errorf("building nats-server: %w\n%s", err, out)
		}
		version, err := exec.CommandContext(ctx, binary, "--version").Output() // "nats-server: v2.15.3"
		if err != nil {
			return nil, err
		}
		s.version = strings.ReplaceAll(strings.TrimSpace(string(version)), ":", "")
		const nodes = 3
		ports, err := freePorts(2 * nodes)
		if err != nil {
			return nil, err
		}
		clients, routes := ports[:nodes], ports[nodes:]
		t := &natsTarget{}
		tls := ""
		if o.sealed {
			c, err := makeCertificate(s.dir)
			if err != nil {
				return nil, err
			}
			tls = fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q }", c.cert, c.key, c.authority)
			t.options = append(t.options, nats.RootCAs(c.authority))
		}
		var listen, serve, peers []string
		for i := range nodes {
			listen = append(listen, fmt.Sprintf("127.0.0.1:%d", routes[i]))
			serve = append(serve, fmt.Sprintf("127.0.0.1:%d", clients[i]))
		}
		dial, err := s.delays.Forward(listen, serve)
		if err != nil {
			return nil, err
		}
		for _, address := range dial {
			peers = append(peers, "nats://"+address)
		}
		for i := range nodes {
			name := fmt.Sprintf("n%d", i+1)
			store := filepath.Join(s.dir, name)
			config := fmt.Sprintf("server_name: %s\nlisten: 127.0.0.1:%d\n%s\njetstream {\n  store_dir: %q\n", name,
				clients[i], tls, store)
			if o.syncAlways {
				config += "  sync_interval: always\n"
			}
			if o.sealed {
				config += "  cipher: aes\n  key: \"a key of this benchmark only\"\n"
			}
			config += fmt.Sprintf("}\ncluster {\n  name: bench\n  listen: %s\n  advertise: %q\n  routes: [%s]\n%s\n}\n",
				listen[i], dial[i], strings.Join(peers, ", "), tls)
			file := filepath.Join(s.dir, name+".conf")
			if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
				return nil, err
			}
			s.dirs = append(s.dirs, store)
			if err := s.start(name, nil, binary, "-c", file); err != nil {
				return nil, err
			}
		}
		var urls []string
		for _, port := range clients {
			urls = append(urls, fmt.Sprintf("nats://127.0.0.1:%d", port))
		}
		t.url = strings.Join(urls, ",")
		return t, s.await(ctx, t.ready)
	}
}

// natsStreams is how many streams the mailboxes share. For sends, 1 to 4 are equally fast and 8 are slower. Receiving
// is faster with 4 than with 1. The documentation of NATS advises against a stream for each of many mailboxes.
const natsStreams = 4

// natsTarget has a subject for each mailbox, and a durable consumer for each if the workload receives.
type natsTarget struct {
	url     string
	options []nats.Option
	conn    *nats.Conn
	js      jetstream.JetStream
	streams int

	mailboxes int
	receivers []*nats.Conn
	services  []*nats.Conn
}

func (t *natsTarget) connect() (*nats.Conn, error) { return nats.Connect(t.url, t.options...) }

// ready tries to make a stream of three replicas.
func (t *natsTarget) ready(ctx context.Context) error {
	conn, err := t.connect()
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if _, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "ready", Replicas: 3}); err != nil {
		return err
	}
	return js.DeleteStream(ctx, "ready")
}

func (t *natsTarget) Open(ctx context.Context, mailboxes int) (err error) {
	if t.conn, err = t.connect(); err != nil {
		return err
	}
	if t.js, err = jetstream.New(t.conn); err != nil {
		return err
	}
	t.streams, t.mailboxes = min(natsStreams, mailboxes), mailboxes
	for i := range t.streams {
		_, err := t.js.CreateStream(ctx, jetstream.StreamConfig{
			Name: fmt.Sprintf("s%d", i), Subjects: []string{fmt.Sprintf("s%d.*", i)}, Replicas: 3,
			Retention: jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage, MaxConsumers: max(1000, mailboxes),
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *natsTarget) subject(mailbox int) string {
	return fmt.Sprintf("s%d.%d", mailbox%t.streams, mailbox)
}

func (t *natsTarget) Close() error {
	for _, conn := range append(slices.Concat(t.receivers, t.services), t.conn) {
		if conn != nil {
			conn.Close()
		}
	}
	t.receivers, t.services = nil, nil
	return nil
}

func (t *natsTarget) Sender(context.Context) (bench.Sender, error) {
	s := &natsSender{target: t, waiting: map[*nats.Msg]func(error){}}
	var err error
	if s.conn, err = t.connect(); err != nil {
		return nil, err
	}
	s.js, err = jetstream.New(s.conn, jetstream.WithPublishAsyncMaxPending(1<<20),
		jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, _ *jetstream.PubAck) {
			s.answer(m, nil)
		}),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) { s.answer(m, err) }))
	return s, err
}

type natsSender struct {
	target *natsTarget
	conn   *nats.Conn
	js     jetstream.JetStream

	mu      sync.Mutex
	waiting map[*nats.Msg]func(error)
}

func (s *natsSender) Send(_ context.Context, mailbox int, body []byte, key string, done func(error)) {
	m := &nats.Msg{Subject: s.target.subject(mailbox), Data: body}
	if key != "" {
		m.Header = nats.Header{jetstream.MsgIDHeader: []string{key}}
	}
	s.mu.Lock()
	s.waiting[m] = done
	s.mu.Unlock()
	if _, err := s.js.PublishMsgAsync(m); err != nil {
		s.answer(m, err)
	}
}

func (s *natsSender) answer(m *nats.Msg, err error) {
	s.mu.Lock()
	done := s.waiting[m]
	delete(s.waiting, m)
	s.mu.Unlock()
	if done != nil {
		done(err)
	}
}

func (s *natsSender) Close() error {
	s.conn.Close()
	return nil
}

// natsMakers is how many consumers are created side by side. When there are thousands, one takes 100 ms.
const natsMakers = 64

// natsPatience is how long it may take to create all consumers.
const natsPatience = 10 * time.Minute

// makeConsumers makes a consumer for every mailbox.
func (t *natsTarget) makeConsumers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, natsPatience) // without it, the library allows 5 s for each
	defer cancel()
	made := make(chan error, natsMakers)
	for first := range natsMakers {
		go func() {
			var err error
			for m := first; m < t.mailboxes && err == nil; m += natsMakers {
				_, err = t.js.CreateConsumer(ctx, fmt.Sprintf("s%d", m%t.streams), jetstream.ConsumerConfig{
					Durable: fmt.Sprintf("m%d", m), FilterSubject: t.subject(m), AckPolicy: jetstream.AckExplicitPolicy,
					MaxAckPending: 10_000,
				})
			}
			if err != nil {
				cancel() // the others need not go on
			}
			made <- err
		}()
	}
	var failed error
	for range natsMakers {
		failed = errors.Join(failed, <-made)
	}
	return failed
}

func (t *natsTarget) Receiver(ctx context.Context, mailbox int) (bench.Receiver, error) {
	if mailbox == 0 { // receivers are asked for in order, so this is the first
		if err := t.makeConsumers(ctx); err != nil {
			return nil, err
		}
	}
	return t.consume(ctx, mailbox, fmt.Sprintf("m%d", mailbox))
}

// PatternReceivers creates a consumer for all subjects of each stream. NATS rejects it if per-mailbox consumers exist.
func (t *natsTarget) PatternReceivers(ctx context.Context) (all []bench.Receiver, err error) {
	for i := range t.streams {
		_, err := t.js.CreateConsumer(ctx, fmt.Sprintf("s%d", i), jetstream.ConsumerConfig{
			Durable: "all", FilterSubject: fmt.Sprintf("s%d.*", i), AckPolicy: jetstream.AckExplicitPolicy,
			MaxAckPending: 10_000,
		})
		if err != nil {
			return nil, err
		}
		r, err := t.consume(ctx, i, "all")
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// consume receives from a consumer of the stream that a mailbox is in.
func (t *natsTarget) consume(ctx context.Context, mailbox int, consumer string) (bench.Receiver, error) {
	conn, err := t.receiving(mailbox)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		return nil, err
	}
	c, err := js.Consumer(ctx, fmt.Sprintf("s%d", mailbox%t.streams), consumer)
	if err != nil {
		return nil, err
	}
	r := &natsReceiver{
		conn: conn, inbox: conn.NewInbox(), confirmed: make(chan struct{}, 1<<16),
		came: make(chan jetstream.Msg, natsPrefetch),
	}
	if r.answers, err = conn.Subscribe(r.inbox, func(*nats.Msg) { r.confirmed <- struct{}{} }); err != nil {
		return nil, err
	}
	// This is what the client's documentation advises for receiving all the time.
	r.consuming, err = c.Consume(func(m jetstream.Msg) { r.came <- m }, jetstream.PullMaxMessages(natsPrefetch))
	return r, err
}

// natsPrefetch is how many messages may be on their way to a consumer: more than a mailbox ever has waiting.
const natsPrefetch = 2000

// receiving returns the connection of a receiver. Receivers share as many connections as SealMQ's do.
func (t *natsTarget) receiving(mailbox int) (*nats.Conn, error) {
	if len(t.receivers) <= mailbox%receiverConnections {
		conn, err := t.connect()
		if err != nil {
			return nil, err
		}
		t.receivers = append(t.receivers, conn)
	}
	return t.receivers[mailbox%receiverConnections], nil
}

type natsReceiver struct {
	came      chan jetstream.Msg
	consuming jetstream.ConsumeContext
	conn      *nats.Conn
	inbox     string
	answers   *nats.Subscription
	confirmed chan struct{}
}

type natsMessage struct{ jetstream.Msg }

func (m natsMessage) Body() []byte { return m.Data() }

func (r *natsReceiver) Receive(ctx context.Context, most int) ([]bench.Received, error) {
	return gather(ctx, r.came, most, func(m jetstream.Msg) bench.Received { return natsMessage{m} })
}

// Ack asks for a confirmation of each ack, and waits for all of them together.
func (r *natsReceiver) Ack(ctx context.Context, messages []bench.Received) error {
	for _, m := range messages {
		if err := r.conn.PublishRequest(m.(natsMessage).Reply(), r.inbox, []byte("+ACK")); err != nil {
			return err
		}
	}
	for range messages {
		select {
		case <-r.confirmed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (r *natsReceiver) Close() error {
	r.consuming.Stop()
	return r.answers.Unsubscribe()
}
