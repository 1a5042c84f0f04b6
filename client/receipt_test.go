package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// These tests cover nodes and recipients that lie. Package clienttest tests receipts on a real cluster.

// receiptParties are alice, who owns the mailbox "receipts", and bob, who owns "box" and has agreed to sign receipts.
type receiptParties struct {
	*testing.T
	f          *fakeCluster
	alice, bob *Client
}

func withReceipts(t *testing.T, test func(receiptParties)) {
	synctest.Test(t, func(t *testing.T) {
		p := receiptParties{T: t, f: newFake(t, 1)}
		p.f.opens = OpensReceipts
		p.alice, p.bob = pair(t, p.f)
		mustCreate(t, p.alice, "receipts")
		p.change("box", func(b *fakeBox) { b.consent = p.bob.opts.Identity.SignReceiptConsent("box", b.id) })
		test(p)
	})
}

// change modifies a mailbox, and waits until receivers ask for it again.
func (p receiptParties) change(mailbox string, edit func(*fakeBox)) {
	p.f.mu.Lock()
	edit(p.f.boxes[mailbox])
	p.f.mu.Unlock()
	time.Sleep(lifeFresh)
}

// deliver has bob receive and acknowledge a message from alice, and reports whether he has signed a receipt.
func (p receiptParties) deliver() (signed bool) {
	p.Helper()
	before := len(taken[*wire.AckReceipts](p.f))
	if _, err := p.alice.Send(p.Context(), "box", []byte("x"), ReceiptTo("receipts")); err != nil {
		p.Fatal(err)
	}
	messages, err := p.bob.Receive(p.Context(), "box")
	if err != nil || len(messages) != 1 {
		p.Fatalf("%d messages, %v", len(messages), err)
	}
	if err := messages[0].Ack(p.Context()); err != nil {
		p.Fatal(err)
	}
	return len(taken[*wire.AckReceipts](p.f)) > before
}

func TestNodesCannotMakeAClientSign(t *testing.T) {
	withReceipts(t, func(p receiptParties) {
		id, own := p.f.boxes["box"].id, p.bob.opts.Identity
		namesake, _ := envelope.NewIdentity("bob")
		for i, c := range []struct {
			consent []byte
			signs   bool
		}{
			{own.SignReceiptConsent("box", id), true},
			{nil, false},
			{namesake.SignReceiptConsent("box", id), false},
			{own.SignReceiptConsent("box", [16]byte{1}), false},
			{[]byte{1}, false},
			{own.SignReceiptConsent("box", id), true},
		} {
			p.change("box", func(b *fakeBox) { b.consent = c.consent })
			if said, err := p.alice.SignsReceipts(p.Context(), "box"); p.deliver() != c.signs || said != c.signs {
				p.Errorf("case %d: want signed=%v; SignsReceipts: %v, %v", i, c.signs, said, err)
			}
		}
	})
}

// When the owner turns signing on for one mailbox, a node says that it has no keys yet, and the id of another one.
func TestConsentCannotBeMovedToAnotherMailbox(t *testing.T) {
	withReceipts(t, func(p receiptParties) {
		mustCreate(p, p.bob, "other")
		id := p.f.boxes["other"].id
		p.change("other", func(b *fakeBox) { b.id, b.record, b.version = p.f.boxes["box"].id, nil, 0 })
		p.bob.SetMailbox(p.Context(), "other", SignedReceiptsSetting(true))
		p.change("other", func(b *fakeBox) { b.id = id })
		sets := taken[*wire.MailboxSet](p.f)
		consent := sets[len(sets)-1].ReceiptConsent()
		if p.change("box", func(b *fakeBox) { b.consent = consent }); consent == nil || p.deliver() {
			p.Errorf("the consent %x counts for another mailbox", consent)
		}
	})
}

func TestReceiptIsSealedOnlyToTheSender(t *testing.T) {
	withReceipts(t, func(p receiptParties) {
		mustCreate(p, p.alice, "other")
		mallory := p.f.client(p, "mallory")
		mustCreate(p, mallory, "decoy")
		// This record has the right mailbox id, but not the sender's key.
		decoy := *p.f.boxes["decoy"]
		record, _ := envelope.ParseKeyRecord(decoy.record)
		record.MailboxID, record.Name, decoy.id = p.f.boxes["receipts"].id, "receipts", p.f.boxes["receipts"].id
		decoy.record, _ = record.Sign(mallory.opts.Identity)
		for _, shown := range []*fakeBox{&decoy, p.f.boxes["other"], nil} {
			p.change("receipts", func(b *fakeBox) { b.decoy = shown })
			if signed := p.deliver(); signed != (shown == nil) {
				p.Errorf("signed: %v", signed)
			}
		}
	})
}

func TestReceiptNeverPreventsAnAck(t *testing.T) {
	withReceipts(t, func(p receiptParties) {
		refuse := func(request wire.Type, code wire.Code) {
			p.f.onRequest(func(r *fakeRequest) (f fault) {
				if r.t == request {
					f.failure = refuseWith(code)
				}
				return f
			})
		}
		refuse(wire.TypeReceiptResolve, wire.CodeUnavailable)
		began := time.Now()
		for range 5 {
			p.deliver()
		}
		if took := time.Since(began); took < signWithin/2 || took > signWithin+time.Second {
			p.Errorf("the acks took %v", took)
		}
		time.Sleep(signWithin)
		refuse(wire.TypeAckReceipts, wire.CodeBadRequest)
		p.deliver()
		if n := len(taken[*wire.Ack](p.f)); n != 6 || len(taken[*wire.ReceiptResolve](p.f)) != 1 {
			p.Errorf("%d plain acks", n)
		}
		if p.f.onRequest(nil); !p.deliver() {
			p.Error("signing does not resume")
		}
	})
}

// A subscription acknowledges a message again if it comes back under a new lease while its ack is under way.
func TestRepeatedAckKeepsItsReceipt(t *testing.T) {
	withReceipts(t, func(p receiptParties) {
		p.alice.Send(p.Context(), "box", []byte("x"), ReceiptTo("receipts"))
		first, handled := true, 0
		p.f.onRequest(func(r *fakeRequest) (f fault) {
			if r.t == wire.TypeAckReceipts && first {
				first = false
				time.Sleep(1500 * time.Millisecond)
			}
			return f
		})
		ctx, stop := context.WithTimeout(p.Context(), 5*time.Second)
		defer stop()
		p.bob.Subscribe(ctx, "box", func(context.Context, *Message) error { handled++; return nil }, Lease(time.Second))
		if plain, with := taken[*wire.Ack](p.f), taken[*wire.AckReceipts](p.f); handled != 1 || len(plain) > 0 ||
			len(with) != 2 || with[0].Lease == with[1].Lease {
			p.Errorf("handled %d times, with %d plain acks and %d with a receipt", handled, len(plain), len(with))
		}
	})
}

func TestForgedReceiptIsRefused(t *testing.T) {
	withReceipts(t, func(p receiptParties) {
		mallory := p.f.client(p, "mallory")
		mustCreate(p, mallory, "her.own")
		facts := envelope.Receipt{Mailbox: "box", Sender: "alice", SenderKey: p.alice.opts.Identity.PublicKey(),
			At: time.Now()}
		signed := func(by *Client, edit func(*envelope.Receipt)) []byte {
			r := facts
			edit(&r)
			proof, _ := by.opts.Identity.SignReceipt(r, envelope.NewBodyHash())
			return proof.Marshal()
		}
		same := func(*envelope.Receipt) {}
		namesake := &Client{}
		namesake.opts.Identity, _ = envelope.NewIdentity("bob")
		check := func(what string, from *Client, file []byte, want Code) {
			p.Helper()
			if _, err := from.Send(p.Context(), "receipts", file, ContentType(signedAckType)); err != nil {
				p.Fatal(err)
			}
			got, err := p.alice.ReceiveReceipts(p.Context(), "receipts")
			if want == "" && (len(got) != 1 || got[0].Proof == nil || got[0].Ack(p.Context()) != nil) ||
				want != "" && (len(got) > 0 || !errors.Is(err, want)) {
				p.Errorf("%s: %d receipts, %v", what, len(got), err)
			}
		}
		check("before the owner is pinned", mallory, signed(mallory, same), CodeKeyChanged)
		check("after the owner is pinned", mallory, signed(mallory, same), CodeKeyChanged)
		check("no mailbox", mallory, signed(mallory, func(r *envelope.Receipt) { r.Mailbox = "x" }), CodeKeyChanged)
		check("a path", mallory, signed(mallory, func(r *envelope.Receipt) { r.Mailbox = "../x" }), CodeKeyChanged)
		check("a namesake's signature", mallory, signed(namesake, same), CodeBadSeal)
		check("another sender", p.bob, signed(p.bob, func(r *envelope.Receipt) { r.SenderKey[0]++ }), CodeBadSeal)
		check("truncated", p.bob, signed(p.bob, same)[:200], CodeBadSeal)
		check("genuine", p.bob, signed(p.bob, same), "")
		p.f.mu.Lock()
		delete(p.f.boxes, "box")
		p.f.mu.Unlock()
		time.Sleep(lifeFresh)
		check("genuine, and the mailbox is deleted", p.bob, signed(p.bob, same), "")
	})
}

func TestClustersWordIsNoMessage(t *testing.T) {
	withReceipts(t, func(p receiptParties) {
		said := wire.ClusterReceipt{Outcome: wire.ReceiptAcknowledged, Message: [16]byte{7}, Name: "box"}
		p.change("receipts", func(b *fakeBox) {
			b.store("", &wire.SendItem{Header: said.Header(1 << 31), Sealed: said.Append(nil)})
			b.anyEpoch = true
		})
		if messages, err := p.alice.Receive(p.Context(), "receipts"); len(messages) > 0 || !errors.Is(err, CodeConfig) {
			p.Fatalf("%d messages, %v", len(messages), err)
		}
		time.Sleep(refusedDelay + time.Second)
		got, err := p.alice.ReceiveReceipts(p.Context(), "receipts")
		if err != nil || len(got) != 1 || got[0].Proof != nil || got[0].ID != said.Message ||
			got[0].carrier.Body != nil || got[0].carrier.Sender != "" {
			p.Fatalf("%+v, %v", got, err)
		}
	})
}

func TestAcksWithReceiptsStayInOrder(t *testing.T) {
	var all acks
	var receipts ackReceipts
	sessions := map[rune]*sendSession{'a': {}, 'b': {}}
	for i, to := range "--aab-a" + strings.Repeat("b", receiptsPerFrame+1) {
		all = append(all, ack{seq: uint64(i + 1)})
		if to != '-' {
			receipts = receipts.with(heldKey{seq: uint64(i + 1)}, &sealedReceipt{session: sessions[to]})
		}
	}
	all = append(all, all[2], ack{lease: [8]byte{1}, seq: 3}) // the same ack twice, and under a new lease
	slices.Reverse(all)
	var got []string
	for _, g := range receipts.splitFrames(all.splitIntoFrames()) {
		n := g.acks.countMessages()
		if m, ok := g.buildRequest().(*wire.AckReceipts); ok {
			n = -len(m.Items)
		}
		got = append(got, fmt.Sprintf("%d:%d", g.acks[0].seq, n))
	}
	if want := "1:2 3:-2 5:-1 6:1 7:-1 8:-64 72:-1 3:-1"; strings.Join(got, " ") != want {
		t.Errorf("frames %v, want %s", got, want)
	}
}

const trackedVector = "01" + "07000000000000000000000000000000" + "000001a3185c5000" +
	"03626f78" + "026bff" + "0464656164"

func TestTrackedVector(t *testing.T) {
	list := []Unconfirmed{{"box", "k\xff", MessageID{7}, time.UnixMilli(1_800_000_000_000).UTC(), ReceiptDead}}
	value := marshalTracked(list)
	if got, err := parseTracked(value); err != nil || !slices.Equal(got, list) ||
		hex.EncodeToString(value[:len(value)-32]) != trackedVector {
		t.Fatalf("%x: %v, %v", value, got, err)
	}
	for i := range value {
		changed := bytes.Clone(value)
		changed[i] ^= 1
		for _, bad := range [][]byte{changed, value[:max(i, 1)]} {
			if _, err := parseTracked(bad); err == nil {
				t.Errorf("damage at byte %d is not found", i)
			}
		}
	}
}

// FuzzParseTracked fuzzes the bytes before the digest, and appends the digest that fits.
func FuzzParseTracked(f *testing.F) {
	seed, _ := hex.DecodeString(trackedVector)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		sum := sha256.Sum256(b)
		value := slices.Concat(b, sum[:])
		if list, err := parseTracked(value); err == nil && len(list) > 0 && !bytes.Equal(marshalTracked(list), value) {
			t.Fatal("another encoding of the same list")
		}
	})
}
