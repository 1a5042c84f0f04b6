package backend

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
)

// Ack acknowledges messages, and returns one error for each handle. It signs the receipts that their senders have asked
// for, as [client.Message.Ack] does. An ack that fails in an outage is repeated in the background.
func (b *Backend) Ack(ctx context.Context, handles ...string) []error {
	ctx, cancel := b.limitSettling(ctx)
	defer cancel()
	messages := b.conn.leases.get(handles...)
	if slices.Contains(messages, nil) {
		b.resumeForReceipts(ctx, handles, messages)
	}
	results := settle(handles, messages,
		func(texts []string) []error { return b.conn.Handles(texts...).Ack(ctx) },
		func(known []*client.Message) []error { return b.conn.AckAll(ctx, known...) })
	b.conn.leases.settled(handles, results)
	b.owed.noteResults(handles, results)
	count(b.metrics.acked, results...)
	return results
}

// resumeForReceipts fills in the missing messages of mailboxes that sign receipts. It leaves half of the time for the
// ack, which goes ahead in any case: the cluster's own receipt then takes the place of the signed one.
func (b *Backend) resumeForReceipts(ctx context.Context, handles []string,
	messages []*client.Message) {
	ctx, cancel := context.WithTimeout(ctx, b.cfg.Timeout/2)
	defer cancel()
	names, _ := b.conn.mailboxesOf(ctx, handles...)
	signs := map[string]bool{"": false}
	var resumes sync.WaitGroup
	for i, name := range names {
		if messages[i] != nil {
			continue
		}
		if _, asked := signs[name]; !asked {
			signs[name], _ = b.conn.SignsReceipts(ctx, name)
		}
		if signs[name] {
			resumes.Go(func() { messages[i], _ = b.conn.message(ctx, handles[i]) })
		}
	}
	resumes.Wait()
}

// settle applies one verdict to the handles whose messages are nil, and then to the other messages. It returns the
// results in the order of the handles.
func settle(handles []string, messages []*client.Message,
	byHandle func([]string) []error, byMessage func([]*client.Message) []error) []error {
	if !slices.Contains(messages, nil) {
		return byMessage(messages)
	}
	var texts []string
	var known []*client.Message
	for i, m := range messages {
		if m == nil {
			texts = append(texts, handles[i])
		} else {
			known = append(known, m)
		}
	}
	ofTexts, ofKnown := byHandle(texts), byMessage(known)
	results := make([]error, len(handles))
	for i, m := range messages {
		if m == nil {
			results[i], ofTexts = ofUnknownHandle(ofTexts[0]), ofTexts[1:]
		} else {
			results[i], ofKnown = ofKnown[0], ofKnown[1:]
		}
	}
	return results
}

// concurrently returns a function that calls do for many messages at once, so that their verdicts share a request.
func concurrently(do func(*client.Message) error) func([]*client.Message) []error {
	return func(messages []*client.Message) []error {
		results := make([]error, len(messages))
		var calls sync.WaitGroup
		for i, m := range messages {
			calls.Go(func() { results[i] = do(m) })
		}
		calls.Wait()
		return results
	}
}

// Nack returns messages to their mailboxes, and returns one error for each handle. cause, unless it is empty, is stored
// as the last error of each message; see [client.Cause]. A cause that cannot be stored does not prevent the nack.
func (b *Backend) Nack(ctx context.Context, handles []string, cause string, opts ...client.NackOption) []error {
	ctx, cancel := b.limitSettling(ctx)
	defer cancel()
	// A worker must see the nack of its job, or it would go on with the job's ordering key.
	messages, withCause := b.conn.leases.getJobs(handles), opts
	if cause != "" {
		b.resumeAll(ctx, handles, messages)
		withCause = append(slices.Clip(opts), client.Cause(errors.New(cause)))
	}
	results := settle(handles, messages,
		func(texts []string) []error { return b.conn.Handles(texts...).Nack(ctx, opts...) },
		concurrently(func(m *client.Message) error { return m.Nack(ctx, withCause...) }))
	b.conn.leases.settled(handles, results)
	count(b.metrics.nacked, results...)
	return results
}

// resumeAll reads the missing messages back from the cluster, as far as it can in half of the time. The remembered
// messages will not do: the client's event for a dead letter reads the body, which [Delivery.Done] may be removing.
func (b *Backend) resumeAll(ctx context.Context, handles []string, messages []*client.Message) {
	ctx, cancel := context.WithTimeout(ctx, b.cfg.Timeout/2)
	defer cancel()
	var resumes sync.WaitGroup
	for i, handle := range handles {
		if messages[i] != nil {
			continue
		}
		resumes.Go(func() {
			_ = b.conn.resume(ctx, handle, func(m *client.Message) error { // the nack reports an invalid handle
				detach(m)
				dropBody(m)
				messages[i] = m
				return nil
			})
		})
	}
	resumes.Wait()
}

// Extend makes leases expire d from now, and returns one error for each handle.
func (b *Backend) Extend(ctx context.Context, d time.Duration, handles ...string) []error {
	ctx, cancel := b.limitSettling(ctx)
	defer cancel()
	// A remembered message must learn its new lease, which limits the time for signing its receipt.
	return settle(handles, b.conn.leases.get(handles...),
		func(texts []string) []error { return b.conn.Handles(texts...).Extend(ctx, d) },
		concurrently(func(m *client.Message) error { return m.Extend(ctx, d) }))
}

// Reply replies to a message that is not settled yet, and returns the mailbox of the reply.
func (b *Backend) Reply(ctx context.Context, handle string, body []byte, opts ...client.SendOption,
) (sent client.Sent, mailbox string, err error) {
	ctx, cancel := b.Request(ctx)
	defer cancel()
	m, err := b.conn.message(ctx, handle)
	if err != nil {
		return sent, "", err
	}
	sent, err = m.Reply(ctx, body, failFast(opts)...)
	count(b.metrics.sent, err)
	return sent, m.ReplyTo, err
}
