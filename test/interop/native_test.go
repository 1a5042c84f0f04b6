package interop

import (
	"context"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

// The bodies that cross between the Go client and the others. The clients in other languages have their own copies.
const (
	// greeting has characters that JSON escapes, and others of two, three and four bytes.
	greeting = "Grüße, 世界 🦭 <&> \"quoted\"\\\r\n\t"
	// blob is not UTF-8, so SQS cannot carry it as it is.
	blob = "\x00\xff\xfe\x80binary"
)

// receive returns the next message in a mailbox of the Go client. The caller acknowledges it.
func receive(ctx context.Context, t *testing.T, mailbox string) *client.Message {
	t.Helper()
	for {
		messages, err := shared.native.Receive(ctx, mailbox, client.Max(1), client.Wait(10*time.Second),
			client.Lease(time.Hour), client.Large())
		if err != nil {
			t.Fatalf("the Go client got no message from %s: %v", mailbox, err)
		}
		if len(messages) > 0 {
			return messages[0]
		}
	}
}

// converse is the Go client's part of the exchange that every client has with it. The other client sends the greeting
// to go.NAME with the header lang=NAME. The Go client then sends two messages to NAME.inbox: the greeting with the
// header lang=go, and the blob.
func converse(ctx context.Context, t *testing.T, name string) {
	t.Helper()
	m := receive(ctx, t, "go."+name)
	equal(t, "the body", string(m.Body), greeting)
	equal(t, "the sender", m.Sender, name)
	equal(t, "the header lang", m.Headers["lang"], name)
	check(t, m.Ack(ctx))
	_, err := shared.native.Send(ctx, name+".inbox", []byte(greeting), client.Header("lang", "go"))
	check(t, err)
	_, err = shared.native.Send(ctx, name+".inbox", []byte(blob))
	check(t, err)
}

// drained waits until a mailbox has no messages in any state.
func drained(t *testing.T, mailbox string) {
	t.Helper()
	// Each request has its own timeout, so that a mailbox which stays full is not reported as a request that failed.
	eventually(t, mailbox+" is empty", func() bool {
		m, err := shared.admin.ShowMailbox(patient(t), mailbox)
		check(t, err)
		if m.Dead > 0 {
			t.Fatalf("%s has %d dead letters", mailbox, m.Dead)
		}
		return m.Ready+m.Leased+m.Parked+m.Behind == 0
	})
}
