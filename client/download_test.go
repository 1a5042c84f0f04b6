package client

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

func TestNodesCannotChangeALargeBody(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	type piece struct{ init, body []byte }
	id := func(content string) (id [16]byte) { copy(id[:], content); return id }
	// seal makes the piece with the last letter of content.
	seal := func(c *Client, upload byte, content string) piece {
		box, _ := c.mailbox("box")
		session, err := box.awaitSession(t.Context(), time.Now().UnixNano())
		if err != nil {
			t.Fatal(err)
		}
		n := len(content) - 1
		p := &Pending{body: []byte(content[n:]), keyed: true, extra: &sendOptions{piece: true}}
		p.header.ID = id(content)
		p.header.SetLink(wire.Link{Piece: true, Upload: [16]byte{upload}, Index: uint32(n), Previous: id(content[:n])})
		if err := (&sealer{c: c}).seal(p, session, time.Now()); err != nil {
			t.Fatal(err)
		}
		return piece{session.Init(), append(wire.AppendClearHeader(nil, &p.header), p.sealed...)}
	}
	box, _ := bob.mailbox("box")
	r, err := box.reader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	link := wire.Link{Upload: [16]byte{1}, Index: 3, Previous: id("abc")}
	open := func(size int64, pieces ...piece) *pieceReader {
		body := largeBody{*r, link, size, alice.opts.Identity.PublicKey()}
		return body.newReader(func(i uint32) ([]byte, []byte, error) { return pieces[i].init, pieces[i].body, nil })
	}
	a, b, c := seal(alice, 1, "a"), seal(alice, 1, "ab"), seal(alice, 1, "abc")
	whole := open(3, a, b, c)
	if got, err := io.ReadAll(whole); err != nil || string(got) != "abc" {
		t.Fatalf("%q, %v", got, err)
	}
	flipped := piece{b.init, slices.Clone(b.body)}
	flipped.body[len(b.body)-20] ^= 1
	for what, body := range map[string]*pieceReader{
		"dropped":                   open(3, a, c, piece{}),
		"the end dropped":           open(3, a, b, piece{}),
		"swapped":                   open(3, b, a, c),
		"repeated":                  open(3, a, b, b),
		"cut":                       open(3, a, piece{b.init, b.body[:len(b.body)-1]}, c),
		"cut to its header":         open(3, a, piece{b.init, b.body[:90]}, c),
		"flipped":                   open(3, a, flipped, c),
		"of another upload":         open(3, a, seal(alice, 2, "ab"), c),
		"of another sender":         open(3, a, seal(bob, 1, "ab"), c),
		"one of an earlier attempt": open(3, a, seal(alice, 1, "aX"), c),
		"all of an earlier attempt": open(3, a, seal(alice, 1, "aX"), seal(alice, 1, "aXc")),
		"longer than it says":       open(2, a, b, c),
		"shorter than it says":      open(4, a, b, c),
	} {
		if got, err := io.ReadAll(body); !errs.Is(err, CodeBadSeal) || strings.Contains(string(got), "c") {
			t.Errorf("%s: %q, %v", what, got, err)
		}
	}
	var item wire.DeliverItem
	item.Header, item.Sealed, _ = wire.CutClearHeader(a.body)
	r.large = true
	if no := r.unseal(new(Message), whole.session, &item, time.Now()); no == nil || no.err.Code != CodeBadSeal {
		t.Errorf("a piece that is delivered as a message: %+v", no)
	}
}

func TestOpenBodyKeepsItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		alice, bob := pair(t, newFake(t, 1))
		mustSend(t, alice, "box", "x")
		got, err := bob.Receive(t.Context(), "box")
		if err != nil {
			t.Fatal(err)
		}
		got[0].large = &largeBody{}
		body := got[0].Open(t.Context())
		for want := range 2 {
			time.Sleep(3 * time.Minute)
			if again, err := bob.Receive(t.Context(), "box"); err != nil || len(again) != want {
				t.Fatalf("%d messages, want %d: %v", len(again), want, err)
			}
			body.Close()
		}
	})
}

func TestMessageThatLacksAPieceIsDead(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	mustSend(t, alice, "box", "x")
	got, err := bob.Receive(t.Context(), "box")
	if err != nil {
		t.Fatal(err)
	}
	err = readWithoutPiece(t.Context(), got[0])
	if state, _, _ := f.state("box", 1); !errs.Is(err, CodeBadSeal) || state != stateDead {
		t.Errorf("%v, and the state %d", err, state)
	}
}

func TestWorkTellsOfAMessageThatLacksAPiece(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("x")
		verdicts := make(chan Verdict, 1)
		w.work(readWithoutPiece, Observe(Hooks{End: func(h Handled) { verdicts <- h.Verdict }}))
		if v, dead := <-verdicts, w.told(EventDead); v != VerdictNeverAgain || len(dead) != 1 ||
			!errors.Is(dead[0].Err, CodeBadSeal) {
			t.Errorf("%s, %v", v, dead)
		}
	})
}

// readWithoutPiece reads m as a large message whose piece the node does not find.
func readWithoutPiece(ctx context.Context, m *Message) error {
	m.large = &largeBody{link: wire.Link{Index: 1}}
	body := m.Open(ctx).(*download)
	defer body.Close()
	body.ahead = append(body.ahead, make(chan fetchedPiece, 1))
	body.ahead[0] <- fetchedPiece{err: errs.FromCode(wire.CodeNotFound, 0, "")}
	_, err := io.ReadAll(body)
	return err
}

func TestBodyThatIsNeverClosedEndsWithItsHandler(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("x")
		w.work(func(_ context.Context, m *Message) error {
			m.large = &largeBody{}
			m.Open(context.Background())
			return nil
		})
		time.Sleep(2 * time.Minute)
		if n := len(taken[*wire.Extend](w.f)); n > 0 {
			t.Errorf("%d extensions of a message that is done", n)
		}
	})
}
