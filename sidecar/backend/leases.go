package backend

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
)

const (
	// rememberedMessages and rememberedNames bound the two caches of [leases].
	rememberedMessages = 32768
	rememberedNames    = 4096
	// resumesAtOnce is how many messages are read back from the cluster at a time.
	resumesAtOnce = 8
)

// leases finds the message of a handle. A handle alone is enough to settle a message, but not to sign its receipt, to
// reply to it or to read its body. Messages that were handed out are therefore remembered, without their bodies, until
// they are settled. Any other message is read back from the cluster.
type leases struct {
	mu         sync.Mutex
	young, old map[string]*client.Message // by handle; old is dropped when young is full
	jobs       map[string]*client.Message // by handle; a [Worker] has these, and they keep their bodies
	names      map[[16]byte]string        // of mailboxes, by ID; "" if the identity has no such mailbox

	listing  chan struct{} // held while the mailboxes are listed
	resuming chan struct{}
}

func (l *leases) init() {
	l.young, l.names = map[string]*client.Message{}, map[[16]byte]string{}
	l.jobs = map[string]*client.Message{}
	l.listing, l.resuming = make(chan struct{}, 1), make(chan struct{}, resumesAtOnce)
}

func (l *leases) put(handles []string, messages []*client.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, handle := range handles {
		if len(l.young) >= rememberedMessages/2 {
			l.young, l.old = map[string]*client.Message{}, l.young
		}
		l.young[handle] = messages[i]
	}
}

// get returns the message of each handle, or nil for one that is not remembered.
func (l *leases) get(handles ...string) []*client.Message {
	messages := make([]*client.Message, len(handles))
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, handle := range handles {
		messages[i] = cmp.Or(l.jobs[handle], l.young[handle], l.old[handle])
	}
	return messages
}

func (l *leases) putJob(handle string, m *client.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.jobs[handle] = m
}

func (l *leases) removeJob(handle string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.jobs, handle)
}

// getJobs returns the message of each handle, or nil for one that no worker has.
func (l *leases) getJobs(handles []string) []*client.Message {
	messages := make([]*client.Message, len(handles))
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, handle := range handles {
		messages[i] = l.jobs[handle]
	}
	return messages
}

// settled forgets the messages whose leases have ended, according to the results of an ack or a nack.
func (l *leases) settled(handles []string, results []error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, handle := range handles {
		if e := asError(results[i]); e == nil || e.Code == client.CodeLeaseLost || e.Code == client.CodeMailboxGone {
			delete(l.young, handle)
			delete(l.old, handle)
		}
	}
}

// notSettled forgets messages, and returns the handles of those that were still remembered.
func (l *leases) notSettled(handles []string) (left []string) {
	for i, m := range l.get(handles...) {
		if m != nil {
			left = append(left, handles[i])
		}
	}
	l.settled(left, make([]error, len(left)))
	return left
}

// hold waits for a place in a channel that is used as a semaphore.
func hold(ctx context.Context, places chan struct{}) (release func(), err error) {
	select {
	case places <- struct{}{}:
		return func() { <-places }, nil
	case <-ctx.Done():
		return nil, temporary(client.CodeTimeout, context.Cause(ctx), "the message of the handle was not found in time",
			"Check the cluster with: sealmq status")
	}
}

// mailboxesOf returns the name of the mailbox of each handle. The name is "" if the handle is invalid, or if the
// identity cannot see its mailbox. A handle has only the mailbox's ID, so a new one costs a listing.
func (c *connection) mailboxesOf(ctx context.Context, handles ...string) ([]string, error) {
	names, unknown := c.leases.namesOf(handles, nil)
	if len(unknown) == 0 {
		return names, nil
	}
	release, err := hold(ctx, c.leases.listing)
	if err != nil {
		return names, err
	}
	defer release()
	if names, unknown = c.leases.namesOf(handles, nil); len(unknown) == 0 { // another request has just listed them
		return names, nil
	}
	left := len(unknown)
	for box, err := range c.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil {
			return names, err
		}
		if _, wanted := unknown[box.ID]; wanted {
			if unknown[box.ID], left = box.Name, left-1; left == 0 {
				break
			}
		}
	}
	names, _ = c.leases.namesOf(handles, unknown)
	return names, nil
}

// namesOf remembers the names in learned, and then looks up the mailbox of each handle. unknown has the IDs that it
// does not find.
func (l *leases) namesOf(handles []string, learned map[[16]byte]string) (names []string, unknown map[[16]byte]string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	names, unknown = make([]string, len(handles)), map[[16]byte]string{}
	maps.Copy(l.names, learned)
	for i, text := range handles {
		if h, err := client.ParseHandle(text); err == nil {
			var known bool
			if names[i], known = l.names[h.Mailbox.ID]; !known {
				unknown[h.Mailbox.ID] = ""
			}
		}
	}
	if len(l.names) > rememberedNames {
		clear(l.names)
	}
	return names, unknown
}

// resume reads the message of a handle back from the cluster, and calls use with it. The body is outside the memory
// budget, so use must drop it or reserve memory for it.
func (c *connection) resume(ctx context.Context, handle string, use func(*client.Message) error) error {
	if _, err := client.ParseHandle(handle); err != nil {
		return err
	}
	var mailbox string
	if m := c.leases.get(handle)[0]; m != nil {
		mailbox = m.Mailbox
	} else if names, err := c.mailboxesOf(ctx, handle); err != nil {
		return err
	} else if mailbox = names[0]; mailbox == "" {
		return failure(client.CodeLeaseLost, nil, "the handle is not for a mailbox of this identity",
			"Use the handle with the sidecar of the identity that received the message")
	}
	release, err := hold(ctx, c.leases.resuming)
	if err != nil {
		return err
	}
	defer release()
	m, err := c.Resume(ctx, mailbox, handle)
	if err != nil {
		return err
	}
	return use(m)
}

// message returns the message of a handle, without its body.
func (c *connection) message(ctx context.Context, handle string) (m *client.Message, err error) {
	if m = c.leases.get(handle)[0]; m != nil {
		return m, nil
	}
	err = c.resume(ctx, handle, func(resumed *client.Message) error {
		m = resumed
		detach(m)
		dropBody(m)
		return nil
	})
	return m, err
}

// FindByHandle returns a message whose lease may have ended, without its body; see [client.Client.FindByHandle].
func (b *Backend) FindByHandle(ctx context.Context, mailbox, handle string) (*client.Message, error) {
	ctx, cancel := b.limitSettling(ctx)
	defer cancel()
	release, err := hold(ctx, b.conn.leases.resuming)
	if err != nil {
		return nil, err
	}
	defer release()
	m, err := b.conn.FindByHandle(ctx, mailbox, handle)
	if err != nil {
		return nil, err
	}
	detach(m)
	dropBody(m)
	return m, nil
}

// Retake makes the handle of a message from [Backend.FindByHandle] valid for d; see [client.Message.Retake].
func (b *Backend) Retake(ctx context.Context, m *client.Message, handle string, d time.Duration) error {
	ctx, cancel := b.limitSettling(ctx)
	defer cancel()
	err := m.Retake(ctx, d)
	if err == nil {
		b.conn.leases.put([]string{handle}, []*client.Message{m})
	}
	return err
}

// detach copies the fields that a reply needs, because they share their memory with the body.
func detach(m *client.Message) { m.Correlation = append([]byte(nil), m.Correlation...) }

// dropBody removes the plaintext that settling a message and replying to it do not need.
func dropBody(m *client.Message) {
	if m.Headers, m.TraceContext = nil, nil; m.Body != nil { // the download of a large message may be reading Body
		m.Body = nil
	}
}
