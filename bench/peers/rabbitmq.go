package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/sealmq/sealmq/bench"
)

const installRabbitMQ = "apt-get install --no-install-recommends rabbitmq-server"

// rabbitFiles is how many open files a server may have, as in the service file of its package. A server reserves three
// for each queue, though it opens only a few of them, and takes no connection when none are left.
const rabbitFiles = 65536

// rabbitTick is how often a queue asks all nodes for its metrics. The default is 5 s. With that, 10,000 queues on three
// nodes do little else, because work that is not done by the next tick piles up
// (rabbitmq/rabbitmq-server#7389).
const rabbitTick = time.Minute

// startRabbitMQ starts a cluster of nodes whose port mapper and distribution also listen on loopback only. By default
// they listen on all interfaces.
func startRabbitMQ(nodes int) func(context.Context, *servers) (bench.Target, error) {
	return func(ctx context.Context, s *servers) (bench.Target, error) {
		// The wrappers in /usr/sbin change the user, so the programs that they call are started directly.
		binary, err := find(installRabbitMQ, "/usr/lib/rabbitmq/bin/rabbitmq-server", "rabbitmq-server")
		if err != nil {
			return nil, err
		}
		control, err := find(installRabbitMQ, "/usr/lib/rabbitmq/bin/rabbitmqctl", "rabbitmqctl")
		if err != nil {
			return nil, err
		}
		epmd, err := find(installRabbitMQ, "epmd")
		if err != nil {
			return nil, err
		}
		ports, err := freePorts(1 + 2*nodes)
		if err != nil {
			return nil, err
		}
		common, err := configureRabbitMQ(s.dir, nodes, ports[0])
		if err != nil {
			return nil, err
		}
		if err := s.start("epmd", common, epmd, "-address", "127.0.0.1", "-port", fmt.Sprint(ports[0])); err != nil {
			return nil, err
		}
		version := exec.CommandContext(ctx, control, "version")
		version.Env = append(os.Environ(), common...)
		number, err := version.Output()
		if err != nil {
			return nil, fmt.Errorf("asking for the version: %w", err)
		}
		s.version = "RabbitMQ " + strings.TrimSpace(string(number))
		t := &rabbitTarget{ignoresPriorities: strings.HasPrefix(s.version, "RabbitMQ 3.")}
		for i := range nodes {
			name := fmt.Sprintf("r%d", i+1)
			env := append([]string{
				"RABBITMQ_NODENAME=" + name + "@localhost", fmt.Sprintf("RABBITMQ_NODE_PORT=%d", ports[1+2*i]),
				fmt.Sprintf("RABBITMQ_DIST_PORT=%d", ports[2+2*i]),
			}, common...)
			s.dirs = append(s.dirs, filepath.Join(s.dir, name+"@localhost"))
			if err := s.start(name, env, binary); err != nil {
				return nil, err
			}
			t.urls = append(t.urls, fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", ports[1+2*i]))
		}
		return t, s.await(ctx, func(ctx context.Context) error {
			for _, url := range t.urls {
				conn, err := amqp.Dial(url)
				if err != nil {
					return err
				}
				conn.Close()
			}
			// This comes last, because each call starts an Erlang VM, which takes CPU time from the starting nodes.
			c := exec.CommandContext(ctx, control, "-q", "-n", "r1@localhost", "await_online_nodes", fmt.Sprint(nodes),
				"--timeout", "5")
			c.Env = append(os.Environ(), common...)
			if out, err := c.CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
}

// configureRabbitMQ writes the configuration of a cluster into dir, and returns the environment of all its programs.
func configureRabbitMQ(dir string, nodes, epmdPort int) ([]string, error) {
	env := []string{
		"HOME=" + dir, "ERL_EPMD_ADDRESS=127.0.0.1", fmt.Sprintf("ERL_EPMD_PORT=%d", epmdPort),
		"RABBITMQ_MNESIA_BASE=" + dir, "RABBITMQ_LOG_BASE=" + dir, "RABBITMQ_NODE_IP_ADDRESS=127.0.0.1",
		"RABBITMQ_CONFIG_FILE=" + filepath.Join(dir, "rabbitmq"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(dir, "plugins"),
		"RABBITMQ_CTL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
		"RUNNING_UNDER_SYSTEMD=1", // the script then becomes the server, and does not stay as its parent
		fmt.Sprintf("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1} "+
			"-start_epmd false -rabbit file_handles_high_watermark %d quorum_tick_interval %d",
			rabbitFiles, rabbitTick.Milliseconds()),
	}
	var config strings.Builder
	config.WriteString("cluster_formation.peer_discovery_backend = classic_config\nloopback_users = none\n")
	for i := range nodes {
		fmt.Fprintf(&config, "cluster_formation.classic_config.nodes.%d = r%d@localhost\n", i+1, i+1)
	}
	for name, text := range map[string]string{"rabbitmq.conf": config.String(), "plugins": "[].\n",
		".erlang.cookie": "BENCH"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o400); err != nil {
			return nil, err
		}
	}
	return env, nil
}

// rabbitTarget has a quorum queue for each mailbox, with a replica on every node.
type rabbitTarget struct {
	urls              []string
	mailboxes         int
	ignoresPriorities bool

	receivers map[int]*amqp.Connection // the newest connection to each node
	opened    []*amqp.Connection
}

func queue(mailbox int) string { return fmt.Sprintf("bench.%d", mailbox) }

// rabbitDeclarers is how many channels to a node declare queues side by side.
const rabbitDeclarers = 8

func (t *rabbitTarget) Open(_ context.Context, mailboxes int) error {
	t.mailboxes, t.receivers = mailboxes, map[int]*amqp.Connection{}
	// The node on which a queue is declared becomes its leader, so queues are declared on all nodes by turns.
	step := rabbitDeclarers * len(t.urls)
	declared := make(chan error, step)
	for i, url := range t.urls {
		conn, err := amqp.Dial(url)
		if err != nil {
			return err
		}
		defer conn.Close()
		for first := i; first < step; first += len(t.urls) {
			go func() { declared <- declare(conn, first, mailboxes, step) }()
		}
	}
	var failed error
	for range step {
		failed = errors.Join(failed, <-declared)
	}
	return failed
}

// declare declares every step-th queue in [from, to).
func declare(conn *amqp.Connection, from, to, step int) error {
	channel, err := conn.Channel()
	for m := from; m < to && err == nil; m += step {
		_, err = channel.QueueDeclare(queue(m), true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
	}
	return err
}

func (t *rabbitTarget) Close() error {
	for _, conn := range t.opened {
		conn.Close()
	}
	return nil
}

// Sender returns a sender with a connection to every node. It sends to each queue through the node that leads the
// queue.
func (t *rabbitTarget) Sender(context.Context) (bench.Sender, error) {
	s := &rabbitSender{ignoresPriorities: t.ignoresPriorities}
	for _, url := range t.urls {
		conn, err := amqp.Dial(url)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.conns = append(s.conns, conn)
	}
	// The client library reports the confirmations of a channel in the order of its messages. If several queues shared
	// a channel, all would wait for the slowest.
	for i := range min(t.mailboxes, rabbitChannels) {
		c, err := newRabbitChannel(s.conns[i%len(s.conns)])
		if err != nil {
			s.Close()
			return nil, err
		}
		s.channels = append(s.channels, c)
	}
	return s, nil
}

// rabbitChannels bounds the channels of a sender. It must be a multiple of the number of nodes, so that each queue's
// channel leads to the node that leads the queue.
const rabbitChannels = 60

type rabbitSender struct {
	conns             []*amqp.Connection
	channels          []*rabbitChannel
	ignoresPriorities bool
}

func (s *rabbitSender) Send(ctx context.Context, mailbox int, body []byte, _ string, done func(error)) {
	s.channels[mailbox%len(s.channels)].send(ctx, mailbox, body, 0, done)
}

// rabbitPriorities are low, normal and high. The quorum queues of RabbitMQ 4.0 to 4.2 treat the first two alike.
var rabbitPriorities = [...]uint8{1, 4, 8}

func (s *rabbitSender) SendPriority(
	ctx context.Context, mailbox int, body []byte, _ string, priority int, done func(error),
) {
	if s.ignoresPriorities {
		done(errors.New("quorum queues with priorities need RabbitMQ 4.0 or later"))
		return
	}
	s.channels[mailbox%len(s.channels)].send(ctx, mailbox, body, rabbitPriorities[priority], done)
}

func (s *rabbitSender) Close() error {
	for _, conn := range s.conns {
		conn.Close()
	}
	return nil
}

// rabbitChannel is a channel whose messages are confirmed.
type rabbitChannel struct {
	channel *amqp.Channel
	sending sync.Mutex // held while a message is sent, because tags follow the order of sending

	mu      sync.Mutex
	waiting map[uint64]func(error)
	last    uint64 // delivery tag
}

func newRabbitChannel(conn *amqp.Connection) (*rabbitChannel, error) {
	channel, err := conn.Channel()
	if err == nil {
		err = channel.Confirm(false)
	}
	if err != nil {
		return nil, err
	}
	c := &rabbitChannel{channel: channel, waiting: map[uint64]func(error){}}
	confirmed := channel.NotifyPublish(make(chan amqp.Confirmation, 1<<12))
	go func() {
		for m := range confirmed {
			if m.Ack {
				c.answer(m.DeliveryTag, nil)
			} else {
				c.answer(m.DeliveryTag, errRefused)
			}
		}
	}()
	return c, nil
}

var errRefused = errors.New("the broker did not confirm a message")

func (c *rabbitChannel) send(ctx context.Context, mailbox int, body []byte, priority uint8, done func(error)) {
	c.sending.Lock()
	defer c.sending.Unlock()
	c.mu.Lock()
	c.last++
	tag := c.last
	c.waiting[tag] = done
	c.mu.Unlock()
	err := c.channel.PublishWithContext(ctx, "", queue(mailbox), false, false,
		amqp.Publishing{DeliveryMode: amqp.Persistent, Priority: priority, Body: body})
	if err != nil {
		c.answer(tag, err)
	}
}

func (c *rabbitChannel) answer(tag uint64, err error) {
	c.mu.Lock()
	done := c.waiting[tag]
	delete(c.waiting, tag)
	c.mu.Unlock()
	if done != nil {
		done(err)
	}
}

// rabbitReceivers is how many receivers share a connection at most: a server allows 2,047 channels on one.
const rabbitReceivers = 2000

// Receiver returns a receiver on a connection to the node that leads its queue. Receivers share as many connections as
// SealMQ's do, or more if there would be more than rabbitReceivers on one.
func (t *rabbitTarget) Receiver(_ context.Context, mailbox int) (bench.Receiver, error) {
	at := mailbox % len(t.urls)
	if mailbox < receiverConnections || mailbox/len(t.urls)%rabbitReceivers == 0 {
		conn, err := amqp.Dial(t.urls[at])
		if err != nil {
			return nil, err
		}
		t.opened = append(t.opened, conn)
		t.receivers[at] = conn
	}
	channel, err := t.receivers[at].Channel()
	if err != nil {
		return nil, err
	}
	if err := channel.Qos(rabbitPrefetch, 0, false); err != nil {
		return nil, err
	}
	deliveries, err := channel.Consume(queue(mailbox), "", false, false, false, false, nil)
	return &rabbitReceiver{channel, deliveries}, err
}

// rabbitPrefetch is the largest prefetch that quorum queues allow.
const rabbitPrefetch = 2000

type rabbitReceiver struct {
	channel    *amqp.Channel
	deliveries <-chan amqp.Delivery
}

type rabbitMessage struct{ amqp.Delivery }

func (m rabbitMessage) Body() []byte { return m.Delivery.Body }

func (r *rabbitReceiver) Receive(ctx context.Context, most int) ([]bench.Received, error) {
	return gather(ctx, r.deliveries, most, func(d amqp.Delivery) bench.Received { return rabbitMessage{d} })
}

// Ack acknowledges all messages up to the last of these with one frame. The broker does not confirm acks.
func (r *rabbitReceiver) Ack(_ context.Context, messages []bench.Received) error {
	return messages[len(messages)-1].(rabbitMessage).Delivery.Ack(true)
}

func (r *rabbitReceiver) Close() error { return r.channel.Close() }
