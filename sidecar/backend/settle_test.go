package backend

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/wire"
)

// receipts returns a mailbox of billing for receipts, signed or not.
func (b bench) receipts() string {
	b.Helper()
	spec := client.MailboxSpec{Name: "billing.receipts", Settings: []client.Setting{
		client.OpensSetting(client.OpensReceipts),
	}}
	_, err := b.billing.EnsureMailboxes(b.Context(), spec)
	b.ok(err)
	return spec.Name
}

// signed checks that the next receipt is a signed one for a body.
func (b bench) signed(receipts, body string) {
	b.Helper()
	got, err := b.billing.ReceiveReceipts(b.Context(), receipts, client.Wait(harness.Patience))
	if b.ok(err, got[0].Ack(b.Context())); got[0].Proof == nil {
		b.Fatal("the receipt is not signed")
	}
	b.ok(got[0].Proof.VerifyBody(strings.NewReader(body)))
}

func (b bench) read(handle string) string {
	b.Helper()
	body, err := b.Open(b.Context(), handle)
	b.ok(err)
	defer body.Close()
	content, err := io.ReadAll(body)
	if b.ok(err); int64(len(content)) != body.Size {
		b.Errorf("read %d of %d bytes", len(content), body.Size)
	}
	return string(content)
}

func TestHandles(t *testing.T) {
	b := newBench(t, clienttest.Options{})
	receipts, signs := b.receipts(), client.SignedReceiptsSetting(true)
	_, err := b.billing.CreateMailbox(t.Context(), "billing.replies")
	b.ok(err)

	for name, next := range map[string]func(bench) bench{
		"running": func(b bench) bench { return b }, "restarted": func(b bench) bench { return b.as("shop") },
	} {
		b.run(name, func(b bench, box string) {
			b.post(box, "question", client.ReceiptTo(receipts), client.ReplyTo("billing.replies"),
				client.Correlation([]byte("17")))
			handle := b.take(box, "question", 1)
			b = next(b)
			if body := b.read(handle); body != "question" {
				b.Errorf("the body is %q", body)
			}
			_, to, err := b.Reply(b.Context(), handle, []byte("answer"))
			b.ok(err)
			replies, err := b.billing.Receive(b.Context(), to)
			if b.ok(err, replies[0].Ack(b.Context())); string(replies[0].Correlation) != "17" {
				b.Errorf("the reply is %+v", replies[0])
			}
			b.ok(b.Extend(b.Context(), 2*time.Hour, handle)...)
			b.cluster.Advance(90 * time.Minute) // beyond the first lease
			results := b.Ack(b.Context(), "nonsense", handle)
			b.fails(client.CodeBadRequest, results[0])
			b.ok(results[1])
			b.signed(receipts, "question")
			b.ok(b.Ack(b.Context(), handle)...) // a retry after a lost answer
			_, _, err = b.Reply(b.Context(), handle, nil)
			b.fails(client.CodeLeaseLost, err)
		}, signs)

		b.run(name+".large", func(b bench, box string) {
			body := strings.Repeat("large", 250_000)
			_, err := b.billing.SendReader(b.Context(), box, strings.NewReader(body), client.ReceiptTo(receipts))
			b.ok(err)
			stale := b.take(box, "", 1)
			b.ok(b.Nack(b.Context(), []string{stale}, "")...)
			handle := b.take(box, "", 2)
			b = next(b)
			_, err = b.Open(b.Context(), stale)
			if b.fails(client.CodeLeaseLost, err); b.read(handle) != body {
				b.Error("the body differs")
			}
			b.ok(b.Ack(b.Context(), handle)...)
			b.signed(receipts, body)
		}, signs, client.OpensSetting(client.OpensLarge))

		b.run(name+".cause", func(b bench, box string) {
			b.post(box, "poison")
			handle := b.take(box, "poison", 1)
			b.ok(next(b).Nack(b.Context(), []string{handle}, "no such order", client.Final())...)
			dead, err := client.Collect(b.Client().Peek(b.Context(), client.PeekFilter{Mailbox: box}))
			if b.ok(err); dead[0].State != client.StateDead || dead[0].LastError.Text != "no such order" {
				b.Errorf("got %+v", dead[0])
			}
		})
	}

	// A node that returns another message under a number has the same effect as these handles.
	b.run("swapped", func(b bench, box string) {
		var shorts, digests [2]string
		for i := range shorts {
			b.post(box, "question", client.ReceiptTo(receipts), client.ReplyTo("billing.replies"))
			shorts[i], digests[i] = wire.CutHandle(b.take(box, "question", 1))
		}
		handle := wire.JoinHandle(shorts[0], digests[1])
		_, err := b.Open(b.Context(), handle)
		b.fails(client.CodeLeaseLost, err)
		_, _, err = b.Reply(b.Context(), handle, nil)
		b.fails(client.CodeLeaseLost, err)
		b.ok(b.Ack(b.Context(), handle)...)
		got, err := b.billing.ReceiveReceipts(b.Context(), receipts, client.Wait(harness.Patience))
		if b.ok(err, got[0].Ack(b.Context())); got[0].Proof != nil {
			b.Error("a receipt was signed for another message")
		}
		b.ok(b.Ack(b.Context(), wire.JoinHandle(shorts[1], digests[1]))...)
		b.signed(receipts, "question")
	}, signs)

	b.run("foreign", func(b bench, box string) {
		b.post(box, "private")
		handle := b.take(box, "private", 1)
		other := b.as("mallory")
		_, opening := other.Open(b.Context(), handle)
		_, _, replying := other.Reply(b.Context(), handle, nil)
		_, receiving := other.Receive(b.Context(), box, Poll{})
		for i, err := range []error{
			opening, replying, receiving, other.Ack(b.Context(), handle)[0], other.Extend(b.Context(), 0, handle)[0],
			other.Nack(b.Context(), []string{handle}, "cause")[0],
		} {
			if err == nil {
				b.Errorf("call %d has succeeded", i)
			} else if i >= 3 && !strings.Contains(err.Error(), "the handle belongs to another service") {
				b.Errorf("call %d: %v", i, err)
			}
		}
		b.ok(b.Ack(b.Context(), handle)...)
	})

	b.run("restored", func(b bench, box string) {
		b.post(box, "body")
		short, digest := wire.CutHandle(b.take(box, "body", 1))
		h, err := client.ParseHandle(short)
		b.ok(err)
		h.Incarnation++
		_, err = b.Open(b.Context(), wire.JoinHandle(wire.EncodeHandle(h), digest))
		b.fails(client.CodeLeaseLost, err)
		b.fails(client.CodeLeaseLost, b.Ack(b.Context(), wire.EncodeHandle(h))[0])
	})

	b.run("pins", func(b bench, box string) {
		_, err := b.cluster.Client("newcomer").Send(b.Context(), box, nil)
		b.ok(err)
		handle := b.take(box, "", 1)
		b = b.as("shop")
		b.ok(b.Ack(b.Context(), handle)...)
		_, err = b.cluster.Client("newcomer").Send(b.Context(), box, nil)
		b.ok(err)
		d, err := b.Receive(b.Context(), box, Poll{})
		if b.ok(err); d.Messages[0].Trust != client.TrustPinned {
			b.Error("an ack after a restart has not pinned the sender")
		}
	})
}

func TestWhatIsRememberedIsBounded(t *testing.T) {
	var l leases
	var pool senderPool
	l.init()
	m := new(client.Message)
	for i := range 2 * rememberedMessages {
		l.put([]string{fmt.Sprint(i)}, []*client.Message{m})
	}
	for i := range 2 * max(idleSenders, rememberedNames) {
		var id [16]byte
		copy(id[:], fmt.Sprint(i))
		l.namesOf(nil, map[[16]byte]string{id: ""})
		pool.put(fmt.Sprint(i/2), nil)
	}
	messages := len(l.young) + len(l.old)
	if messages > rememberedMessages || len(l.names) > rememberedNames || len(pool.idle) > idleSenders/2 {
		t.Errorf("%d messages, %d names, senders for %d mailboxes", messages, len(l.names), len(pool.idle))
	}
	m.Correlation = bytes.Repeat([]byte{1}, 1<<10)[:1]
	if detach(m); cap(m.Correlation) > 16 {
		t.Error("a remembered message keeps its body alive")
	}
}
