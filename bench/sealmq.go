package bench

import (
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"path/filepath"
	"strconv"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// SealMQ is a [Target]: a cluster behind a context. The client seals every message end to end and opens it again, and
// both are part of the measured time.
type SealMQ struct {
	Connect client.Options // with a context and an identity
	// SendAs are the options of the senders, if they are another identity than the mailboxes' owner.
	SendAs *client.Options
	// Keys is a directory for the mailboxes' private keys. Thousands of throwaway keys are created, and each is synced.
	// An in-memory directory speeds up the preparation without affecting the measurements. If it is empty,
	// the clients keep their keys as Connect says.
	Keys string
	// SealAgain makes the client seal every message once more, to see what that costs.
	SealAgain bool

	owners []*client.Client
	names  []string
}

var _ Target = (*SealMQ)(nil)

// owners is how many clients share the mailboxes. Each has a key store of its own.
const owners = 4

// sealmqMailbox returns the name of a mailbox. Its second part is the number of its owner.
func sealmqMailbox(number int) string {
	return spreadName(fmt.Sprintf("bench.%d.%d", number%owners, number), number)
}

// spreadName returns a name that begins with stem. The name decides which group a mailbox is in. With random names, a
// few mailboxes could all be in one group, and many would be spread evenly. So these names are chosen to spread even a
// few mailboxes with consecutive numbers evenly.
func spreadName(stem string, number int) string {
	const parts = 16
	want := int(bits.Reverse64(uint64(number)) >> 60) // in 0 to 15: 0, 8, 4, 12, 2 and so on (van der Corput)
	name := stem
	for try := 1; int(wire.SlotOf(name))*parts/wire.Slots != want; try++ {
		name = fmt.Sprint(stem, ".", try)
	}
	return name
}

// Open creates mailboxes whose names begin with "bench.". They belong to the identity that the load runs as.
func (s *SealMQ) Open(ctx context.Context, mailboxes int) error {
	made := len(s.names)
	for i := made; i < mailboxes; i++ {
		s.names = append(s.names, sealmqMailbox(i))
	}
	for i := len(s.owners); i < owners; i++ {
		o := s.Connect
		o.Quiet = true // Reports would disturb the progress line.
		if s.Keys != "" {
			var err error
			if o.KeyStore, err = client.OpenKeyStore(filepath.Join(s.Keys, strconv.Itoa(i))); err != nil {
				return err
			}
		}
		c, err := client.Connect(ctx, o)
		if err != nil {
			return err
		}
		s.owners = append(s.owners, c)
	}
	for first := made; first < made+len(s.owners); first++ {
		var specs []client.MailboxSpec
		for i := first; i < mailboxes; i += len(s.owners) {
			specs = append(specs, client.MailboxSpec{Name: s.names[i]})
		}
		if _, err := s.owner(first).EnsureMailboxes(ctx, specs...); err != nil {
			return fmt.Errorf("creating mailboxes: %w", err)
		}
	}
	return nil
}

// owner returns the client that has the keys of a mailbox.
func (s *SealMQ) owner(mailbox int) *client.Client { return s.owners[mailbox%len(s.owners)] }

// Close closes the connections that Open made.
func (s *SealMQ) Close() error {
	for _, c := range s.owners {
		c.Close()
	}
	s.owners, s.names = nil, nil
	return nil
}

// Sender returns a sender that has its own client, with a [client.Sender] for each mailbox.
func (s *SealMQ) Sender(ctx context.Context) (Sender, error) {
	c, err := client.Connect(ctx, *cmp.Or(s.SendAs, &s.Connect))
	if err != nil {
		return nil, err
	}
	out := &sealmqSender{client: c, boxes: make([]*client.Sender, len(s.names))}
	if s.SealAgain {
		if out.again, err = newSealAgain(); err != nil {
			return nil, err
		}
	}
	for i, name := range s.names {
		out.boxes[i] = c.Sender(name)
	}
	return out, nil
}

type sealmqSender struct {
	client *client.Client
	boxes  []*client.Sender
	again  *sealAgain // nil unless wanted
}

func (s *sealmqSender) Send(ctx context.Context, mailbox int, body []byte, key string, done func(error)) {
	if s.again != nil {
		if err := s.again.do(body); err != nil {
			done(err)
			return
		}
	}
	then := client.Then(func(_ client.Sent, err error) { done(err) })
	if key == "" {
		s.boxes[mailbox].Send(ctx, body, then)
	} else {
		s.boxes[mailbox].Send(ctx, body, then, client.Key(key))
	}
}

func (s *sealmqSender) SendOrdered(
	ctx context.Context, mailbox int, body []byte, key, orderKey string, done func(error),
) {
	s.sendWith(ctx, mailbox, body, key, client.OrderKey(orderKey), done)
}

func (s *sealmqSender) SendPriority(
	ctx context.Context, mailbox int, body []byte, key string, priority int, done func(error),
) {
	s.sendWith(ctx, mailbox, body, key, client.WithPriority(priorities[priority]), done)
}

func (s *sealmqSender) sendWith(
	ctx context.Context, mailbox int, body []byte, key string, option client.SendOption, done func(error),
) {
	then := client.Then(func(_ client.Sent, err error) { done(err) })
	if key == "" {
		s.boxes[mailbox].Send(ctx, body, then, option)
	} else {
		s.boxes[mailbox].Send(ctx, body, then, option, client.Key(key))
	}
}

func (s *sealmqSender) Close() error { return s.client.Close() }

// Receiver returns a receiver that pulls from one mailbox, through the client that has its keys.
func (s *SealMQ) Receiver(_ context.Context, mailbox int) (Receiver, error) {
	return &sealmqReceiver{client: s.owner(mailbox), name: s.names[mailbox]}, nil
}

type sealmqReceiver struct {
	client  *client.Client
	name    string
	options []client.ReceiveOption
}

type sealmqMessage struct{ *client.Message }

func (m sealmqMessage) Body() []byte { return m.Message.Body }

func (r *sealmqReceiver) Receive(ctx context.Context, most int) ([]Received, error) {
	options := append([]client.ReceiveOption{client.Max(most), client.Wait(10 * time.Second)}, r.options...)
	messages, err := r.client.Receive(ctx, r.name, options...)
	if err != nil {
		return nil, err
	}
	out := make([]Received, len(messages))
	for i, m := range messages {
		out[i] = sealmqMessage{m}
	}
	return out, nil
}

func (r *sealmqReceiver) Ack(ctx context.Context, messages []Received) error {
	all := make([]*client.Message, len(messages))
	for i, m := range messages {
		all[i] = m.(sealmqMessage).Message
	}
	for _, err := range r.client.AckAll(ctx, all...) {
		if err != nil {
			return err
		}
	}
	return nil
}

// Close does nothing: the connection belongs to the target.
func (r *sealmqReceiver) Close() error { return nil }
