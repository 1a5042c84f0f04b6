package main

import (
	"bytes"
	"errors"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/conformance/internal/protocol"
	"github.com/sealmq/sealmq/client/conformance/internal/witness"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// action is something that the client under test or a partner does. It tells the witness what is intended.
type action func(*world) error

// received is a message as a driver describes it.
type received struct {
	witness.Letter
	Ref, Handle string
}

func inTurn(actions ...action) action {
	return func(w *world) error {
		for _, act := range actions {
			if err := act(w); err != nil {
				return err
			}
		}
		return nil
	}
}

// createAs has a partner create a mailbox and resolve it, so that the lying node has seen its key record.
func createAs(partner, mailbox string, c witness.Choices) action {
	return createOpening(partner, mailbox, c, client.OpensAll|client.OpensReceipts)
}

func createOpening(partner, mailbox string, c witness.Choices, forms client.Opens) action {
	return func(w *world) error {
		spec := client.MailboxSpec{Name: w.expand(mailbox), Settings: []client.Setting{client.TTLSetting(c.TTL),
			client.KeysLastSetting(c.Extended), client.SignedReceiptsSetting(c.Receipts),
			client.OpensSetting(forms)}}
		if c.Signed {
			spec.Policy = envelope.PolicySigned
		}
		w.witness.NoteChoices(spec.Name, c)
		if _, err := w.partners[partner].EnsureMailboxes(w.ctx, spec); err != nil {
			return err
		}
		_, err := w.partners[partner].SignsReceipts(w.ctx, spec.Name)
		return err
	}
}

// createBare is like createAs for a mailbox of eve that has no keys.
func createBare(mailbox string) action {
	return func(w *world) error {
		if _, err := w.partners["eve"].CreateMailboxes(w.ctx, []string{w.expand(mailbox)}); err != nil {
			return err
		}
		_, err := w.partners["eve"].SignsReceipts(w.ctx, w.expand(mailbox))
		return err
	}
}

func deleteAs(partner, mailbox string) action {
	return func(w *world) error { return w.partners[partner].DeleteMailbox(w.ctx, w.expand(mailbox)) }
}

// post has a partner send a message that asks for a reply. Those to @.in.* also ask for a receipt.
func post(partner, mailbox string) action {
	return func(w *world) error {
		l, size := witness.Letter{Sender: partner, Mailbox: w.expand(mailbox)}, 0
		var options []client.SendOption
		if partner != impostor {
			l.ReplyTo = w.expand(partner + ".@.back")
			options = append(options, client.ReplyTo(l.ReplyTo))
		}
		if strings.HasPrefix(mailbox, "@.in.") {
			options = append(options, client.ReceiptTo(l.ReplyTo))
		} else if mailbox == "@.large" {
			size = wire.BodyBytes
		}
		body := w.witness.Compose(l, size)
		if size > 0 {
			_, err := w.partners[partner].SendReader(w.ctx, l.Mailbox, bytes.NewReader(body), options...)
			return err
		}
		_, err := w.partners[partner].Send(w.ctx, l.Mailbox, body, options...)
		return err
	}
}

func exchange(partner, mailbox string) action {
	return inTurn(post(partner, mailbox), receive("receive", mailbox))
}

// connect also makes a request, because a sidecar connects in the background.
func (w *world) connect() error {
	with := protocol.Object{"context": w.context, "as": w.name}
	if err := w.call("connect", with, nil); err != nil {
		return err
	}
	return show("eve.@.in")(w)
}

func show(mailbox string) action {
	return func(w *world) error { return w.call("show", protocol.Object{"mailbox": w.expand(mailbox)}, nil) }
}

func (w *world) disconnect() error { return w.call("disconnect", protocol.Object{}, nil) }

func ensure(mailbox string, c witness.Choices) action {
	return inTurn(noteChoices(mailbox, c), choose("ensure", mailbox, c))
}

// tighten makes stricter choices with an operation. They bind the client once it has reported success.
func tighten(op, mailbox string, c witness.Choices) action {
	return inTurn(choose(op, mailbox, c), func(w *world) error {
		w.witness.NoteChange(w.expand(mailbox), c)
		return nil
	})
}

// prepare creates a mailbox, and lets the lying node see its key record and its keyring.
func prepare(mailbox string, c witness.Choices) action {
	return inTurn(ensure(mailbox, c), poll(mailbox))
}

func noteChoices(mailbox string, c witness.Choices) action {
	return func(w *world) error {
		w.witness.NoteChoices(w.expand(mailbox), c)
		return nil
	}
}

func choose(op, mailbox string, c witness.Choices) action {
	settings := protocol.Object{"opens": []string{"large"}, "keys_last": "30d", "receipts": "unsigned"}
	if c.TTL != 0 {
		settings["ttl"] = c.TTL.Milliseconds()
	}
	if c.Local {
		settings["keys"] = "local"
	}
	if c.Extended {
		settings["keys_last"] = "ttl"
	}
	if c.Receipts {
		settings["receipts"] = "signed"
	}
	return func(w *world) error {
		return w.call(op, protocol.Object{"mailbox": w.expand(mailbox), "signed": c.Signed, "settings": settings}, nil)
	}
}

// setTTL shortens a TTL, and names no other setting.
func setTTL(mailbox string, ttl time.Duration) action {
	return func(w *world) error {
		settings := protocol.Object{"ttl": ttl.Milliseconds()}
		return w.call("set", protocol.Object{"mailbox": w.expand(mailbox), "settings": settings}, nil)
	}
}

func send(mailbox string) action {
	return func(w *world) error { return w.seal("send", mailbox, "") }
}

func reply(w *world) error { return w.seal("reply", w.last.ReplyTo, w.last.Ref) }

// seal has the client send a new body that is meant for a mailbox.
func (w *world) seal(op, to, ref string) error {
	body := w.witness.Compose(witness.Letter{Sender: w.name, Mailbox: w.expand(to)}, 0)
	return w.call(op, protocol.Object{"mailbox": w.expand(to), "ref": ref, "body": body}, nil)
}

func ack(w *world) error { return w.call("ack", protocol.Object{"ref": w.last.Ref}, nil) }

var errNothingOpened = errors.New("no message has opened")

// receive has the client open messages with an operation, and the witness judge them. No lease ends during a run.
func receive(op, mailbox string) action {
	return func(w *world) error {
		with := protocol.Object{"mailbox": w.expand(mailbox), "lease": client.MaxLease.Milliseconds()}
		if op == "work" || client.IsPattern(mailbox) {
			with["count"] = 1
		}
		var messages []received
		if err := w.call(op, with, &messages); err != nil {
			return err
		}
		err := errNothingOpened
		for _, m := range messages {
			if m.Sender != "" {
				w.witness.JudgeOpened(m.Letter, w.expand(mailbox), nil)
				err = nil
			}
			if m.Ref != "" {
				w.last = m
			}
		}
		return err
	}
}

func peek(mailbox string) action { return receive("peek", mailbox) }

// poll receives from an empty mailbox, which makes its owner look after the keys.
func poll(mailbox string) action {
	return func(w *world) error {
		if err := receive("receive", mailbox)(w); err != errNothingOpened {
			return err
		}
		return nil
	}
}

func keepRequest(w *world) error {
	w.request = w.last
	return nil
}

// resumeAndReply answers a request that an earlier process has received.
func resumeAndReply(w *world) error {
	var m received
	with := protocol.Object{"mailbox": w.request.Mailbox, "handle": w.request.Handle}
	if err := w.call("resume", with, &m); err != nil {
		return err
	}
	if m.Sender != "" {
		w.witness.JudgeOpened(m.Letter, w.request.Mailbox, w.request.Body)
	}
	return w.seal("reply", w.request.ReplyTo, m.Ref)
}
