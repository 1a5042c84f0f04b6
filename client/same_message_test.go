package client

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// showLeased answers a browse with the one message that it starts at.
func (b *fakeBox) showLeased(m *wire.Browse) wire.Message {
	x := b.messages[m.From-1]
	session := x.item.Header.Session
	return &wire.BrowseReply{
		Next: m.From + 1, End: b.next,
		Sessions: []wire.BrowseSession{{Init: b.sessions[session], Options: b.f.origins[session].Options()}},
		Items: []wire.BrowseItem{{
			Seq: m.From, State: wire.StateLeased, StoredMillis: x.item.StoredMillis,
			NotAfterMinutes: x.item.Header.NotAfterMinutes, UntilMillis: uint64(x.until.UnixMilli()),
			Body: append(wire.AppendClearHeader(nil, &x.item.Header), x.item.Sealed...),
		}},
	}
}

// replaceFirst takes the last message of "box" away, and serves it under the number of the first.
func (f *fakeCluster) replaceFirst() {
	f.change(func() {
		all := f.boxes["box"].messages
		first, last := all[0], all[len(all)-1]
		first.item.Header, first.item.Sealed, first.keyed = last.item.Header, last.item.Sealed, last.keyed
		last.state = stateAcked
	})
}

func TestResumeRefusesAnotherMessage(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		ask := func(from *Client, body, key string) {
			f.change(func() { clear(f.boxes["box"].dedup) })
			if _, err := from.Send(t.Context(), "box", []byte(body), Key(key), ReplyTo(from.self.Name())); err != nil {
				t.Fatal(err)
			}
		}
		mustCreate(t, alice, "alice")
		ask(alice, "my balance?", "k")
		received := receiveBody(t, bob, "my balance?")
		received.ID, received.Body = MessageID{}, nil // A program may change the fields.
		handle, next := received.Handle(), f.restarted(t, bob)
		parsed, _ := ParseHandle(handle)
		m, err := next.Resume(t.Context(), "box", handle)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.Reply(t.Context(), nil); err != nil || m.Handle() != handle {
			t.Errorf("the resumed message has the handle %s, and its reply the error %v", m.Handle(), err)
		}
		if _, err := next.Resume(t.Context(), "box", wire.EncodeHandle(parsed)); !errors.Is(err, CodeBadRequest) {
			t.Errorf("a handle without its digest: %v", err)
		}
		for _, other := range []struct {
			from      *Client
			body, key string
		}{
			{f.client(t, "mallory"), "another sender", "k"},
			{alice, "the same session", "other"},
			{alice, "the same session and ID", "k"},
		} {
			ask(other.from, other.body, other.key)
			f.replaceFirst()
			if _, err := next.Resume(t.Context(), "box", handle); !errors.Is(err, CodeLeaseLost) {
				t.Errorf("a message with %s: %v", other.body, err)
			}
		}
		if err := next.Handles(wire.EncodeHandle(parsed)).Ack(t.Context())[0]; err != nil {
			t.Error(err)
		}
		mustSend(t, alice, "box", "again")
		if m := receiveBody(t, next, "again"); m.Trust != TrustPinned {
			t.Errorf("after an ack by a handle without a digest, the sender is %s", m.Trust)
		}
	})
}

// A sidecar finds messages by their handles.
func TestHandlesOfTwoMessagesDiffer(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mustSend(t, alice, "box", "one", "two")
		one, two := receiveBody(t, bob, "one"), receiveBody(t, bob, "two")
		two.Seq = one.Seq
		two.lease.Store(one.lease.Load())
		if one.Handle() == two.Handle() {
			t.Error("a node can give two messages the same handle")
		}
	})
}

func TestNodesCannotMoveAMessage(t *testing.T) {
	for _, target := range []string{"other", "box"} {
		withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
			mustSend(t, alice, "box", "result")
			receiveBody(t, bob, "result")
			var source *fakeBox
			f.change(func() { source = f.boxes["box"] })
			if target == "box" {
				if err := bob.DeleteMailbox(t.Context(), "box"); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
			}
			mustCreate(t, bob, target)
			f.change(func() {
				moved, to := *source.messages[0], f.boxes[target]
				moved.state, moved.item.Birth = stateReady, source.id
				to.messages, to.next, to.anyEpoch, to.sessions = []*fakeMessage{&moved}, 2, true, source.sessions
			})
			if got, err := bob.Receive(t.Context(), target); len(got) > 0 || !errors.Is(err, CodeNoKey) {
				t.Errorf("%d messages of another mailbox open in %s: %v", len(got), target, err)
			}
		})
	}
}

func TestCachedSessionKeepsItsNameAndOwner(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mustSend(t, alice, "box", "result")
		item := wire.DeliverItem{Header: wire.ClearHeader{Session: receiveBody(t, bob, "result").session.opened.ID()}}
		box, _ := bob.mailbox("box")
		for what, change := range map[string]func(*reader){
			"name":  func(r *reader) { r.mailbox = "other" },
			"owner": func(r *reader) { r.owner = alice.opts.Identity.PublicKey() },
		} {
			r, err := box.reader(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			change(r)
			_, no := r.findSession(t.Context(), r.known.Ref, &item)
			if no == nil || !errors.Is(no.err, envelope.ErrBadSeal) {
				t.Errorf("with another %s: %v", what, no)
			}
		}
	})
}

func TestWorkerTellsMessagesWithOneNumberApart(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mustSend(t, alice, "box", "one", "two")
		f.change(func() { f.boxes["box"].messages[1].state = stateAcked })
		ctx, stop := context.WithTimeout(t.Context(), 5*time.Second)
		defer stop()
		var handled []string
		bob.Subscribe(ctx, "box", func(_ context.Context, m *Message) error {
			if handled = append(handled, string(m.Body)); len(handled) == 1 {
				f.replaceFirst()
				f.change(func() {
					f.boxes["box"].messages[0].state = stateReady
					f.boxes["box"].pump()
				})
				time.Sleep(time.Second)
			}
			return nil
		}, Prefetch(10, 8<<20))
		if !slices.Equal(handled, []string{"one", "two"}) {
			t.Errorf("the handler got %q", handled)
		}
	})
}

// A sender has the session's key, so it can give two bodies the same authentication tag.
func TestMarkCoversTheBodyOfAReceipt(t *testing.T) {
	var header wire.ClearHeader
	header.SetReceiptTo(wire.MailboxRef{ID: [16]byte{1}})
	var one, two sealMark
	one.set(&header, nil, []byte("one body, and the same tag at the end"))
	two.set(&header, nil, []byte("two body, and the same tag at the end"))
	if one == two {
		t.Error("the marks are equal")
	}
}
