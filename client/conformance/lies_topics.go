package main

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/conformance/internal/liar"
	"github.com/sealmq/sealmq/client/conformance/internal/protocol"
	"github.com/sealmq/sealmq/client/conformance/internal/witness"
	"github.com/sealmq/sealmq/wire"
)

// mailboxGone makes the first attempt of a copy fail, so that the client asks for the mailbox before the second one.
var mailboxGone = []liar.Lie{
	{Reply: wire.TypeSendReply, Action: liar.Refuse, Once: true},
	{Reply: wire.TypeSendManyReply, Action: liar.Refuse, Once: true},
	{Reply: wire.TypeFanoutReply, Action: liar.Refuse, Once: true},
}

// subscribeAs is like createAs for a mailbox that takes no shared bodies, so that its copies can leave early.
func subscribeAs(partner, mailbox string) action { return createOpening(partner, mailbox, plain, 0) }

// publish has the client publish a new body, and notes what it reports.
func publish(topic string) action {
	return func(w *world) error {
		body := w.witness.Compose(witness.Letter{Sender: w.name, Mailbox: w.expand(topic)}, 0)
		var result struct{ Recipients []struct{ Mailbox string } }
		err := w.call("publish", protocol.Object{"mailbox": w.expand(topic), "body": body}, &result)
		w.published = witness.Publication{Body: body}
		if e, ok := errors.AsType[*protocol.Error](err); ok {
			w.published.Code = e.Code
		}
		for _, r := range result.Recipients {
			w.published.Recipients = append(w.published.Recipients, r.Mailbox)
		}
		return err
	}
}

// subscribeAgain deletes a mailbox of bob, publishes, and creates it again. The client's recent list then lacks it.
func subscribeAgain(topic, mailbox string) action {
	return func(w *world) error {
		if err := deleteAs("bob", mailbox)(w); err != nil && !errors.Is(err, client.CodeNotFound) {
			return err
		}
		return inTurn(publish(topic), subscribeAs("bob", mailbox))(w)
	}
}

// countCopies has the witness compare the report of the last publish with what a mailbox of bob has stored. A client
// must believe what a node says about a send, so that is done only if all lies were about listings.
func countCopies(mailbox string) func(*world, liar.Call) error {
	return func(w *world, call liar.Call) error {
		messages, err := w.partners["bob"].Receive(w.ctx, w.expand(mailbox), client.Max(1000), client.Wait(0),
			client.Lease(client.MaxLease))
		for l := range call.Told {
			if l.Reply != wire.TypeMailboxListReply {
				return err
			}
		}
		if err = cmp.Or(err, w.broken); err != nil {
			return err
		}
		copies := len(slices.DeleteFunc(messages, func(m *client.Message) bool {
			return !bytes.Equal(m.Body, w.published.Body)
		}))
		w.witness.JudgeCopies(w.published, w.expand(mailbox), copies, len(call.Told) == 0)
		for l := range call.Told {
			if (l.Action == liar.Deny || l.Action == liar.Replace) && copies > 0 {
				w.earlyCopies++ // No listing has named the mailbox during this call.
			}
		}
		return nil
	}
}
