package client

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// The tests in this file check what the threat model says about a compromised node and about the network.

func TestClientRefusesWeakerTLS(t *testing.T) {
	for name, weaken := range map[string]func(*tls.Config){
		"nothing":   func(*tls.Config) {},
		"TLS 1.2":   func(c *tls.Config) { c.MinVersion, c.MaxVersion = tls.VersionTLS12, tls.VersionTLS12 },
		"no ML-KEM": func(c *tls.Config) { c.CurvePreferences = []tls.CurveID{tls.X25519, tls.CurveP256} },
	} {
		withPair(t, func(t *testing.T, f *fakeCluster, _, _ *Client) {
			node := f.nodes["n1"]
			node.config = node.config.Clone()
			weaken(node.config)
			c, err := Connect(t.Context(), f.options(t, "carol"))
			if (err == nil) != (name == "nothing") {
				t.Errorf("%s: %v", name, err)
			}
			c.Close()
		})
	}
}

// sawText reports whether any request has contained a text.
func (f *fakeCluster) sawText(text string) bool {
	return slices.ContainsFunc(taken[wire.Message](f), func(m wire.Message) bool {
		return bytes.Contains(wire.AppendFrame(nil, 1, m), []byte(text))
	})
}

func TestNodesSeeNoPlaintext(t *testing.T) {
	withReceipts(t, func(p receiptParties) {
		ctx := p.Context()
		surely(p.alice.Send(ctx, "box", []byte("secret"), Header("secret", "secret"), ContentType("text/secret"),
			Correlation([]byte("secret")), Key("secret"), ReceiptTo("receipts")))
		succeeds(p.T, receiveBody(p.T, p.bob, "secret").Ack(ctx))
		if len(taken[*wire.AckReceipts](p.f)) != 1 || !p.f.sawText("receipts") {
			p.Fatal("no receipt was signed, or the search does not even find a mailbox's name")
		}
		for _, text := range []string{"secret", "-----BEGIN", signedAckType} {
			if p.f.sawText(text) {
				p.Errorf("the node has seen %q", text)
			}
		}
	})
}

func TestNoWayOfSendingSealsToAFalseOwner(t *testing.T) {
	for _, name := range []string{"bob", "mallory"} {
		withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
			f.change(func() { f.opens = OpensAll })
			mustSend(t, alice, "box", "this pins bob")
			f.usurp(t, bob, "box", newIdentity(t, name))
			ctx, large := t.Context(), strings.NewReader(strings.Repeat("x", 2*wire.BodyBytes))
			_, single := f.restarted(t, alice).Send(ctx, "box", nil)
			_, batched := f.restarted(t, alice).Sender("box").Send(ctx, nil).Wait(ctx)
			_, inPieces := f.restarted(t, alice).SendReader(ctx, "box", large)
			_, shared := f.restarted(t, alice).Fanout(ctx, []string{"box"}, nil)
			time.Sleep(day)
			_, withoutRestart := alice.Send(ctx, "box", nil)
			for i, err := range []error{single, batched, inPieces, shared, withoutRestart} {
				if !errs.Is(err, CodeKeyChanged) {
					t.Errorf("%s, send %d: %v", name, i, err)
				}
			}
			if len(taken[*wire.Send](f)) != 1 || len(taken[*wire.Fanout](f)) != 0 {
				t.Errorf("something was sealed to %s", name)
			}
		})
	}
}

// showStored makes the node answer peeks and replays with one message of "box", and with a last error unless it is nil.
func (f *fakeCluster) showStored(seq uint64, last *wire.LastError) {
	reply := &wire.BrowseReply{Next: seq + 1, End: seq + 1}
	f.change(func() {
		box := f.boxes["box"]
		stored := box.messages[seq-1].item
		session := stored.Header.Session
		reply.Sessions = []wire.BrowseSession{{Init: box.sessions[session], Options: f.origins[session].Options()}}
		reply.Items = []wire.BrowseItem{{
			Seq: seq, State: wire.StateReady, StoredMillis: stored.StoredMillis,
			NotAfterMinutes: stored.Header.NotAfterMinutes,
			Body:            append(wire.AppendClearHeader(nil, &stored.Header), stored.Sealed...),
		}}
	})
	if last != nil {
		reply.Items[0].SetLastError(last)
	}
	f.onRequest(func(r *fakeRequest) (what fault) {
		if r.t == wire.TypeBrowse {
			what.forged = reply
		}
		return what
	})
}

func TestNoWayOfReadingShowsAFalseSender(t *testing.T) {
	check := func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		ctx := t.Context()
		mustSend(t, f.host(t, newIdentity(t, "alice")), "box", "forged")
		forged := surely(alice.Send(ctx, "box", []byte("genuine"))).Seq - 1
		f.showStored(forged, nil)
		for way, m := range map[string]*StoredMessage{
			"peek":   surely(Collect(bob.Peek(ctx, PeekFilter{Mailbox: "box"})))[0],
			"replay": surely(Collect(bob.Replay(ctx, "box", ReplayOptions{})))[0],
		} {
			if m.Message != nil || !errs.Is(m.Err, CodeKeyChanged) {
				t.Errorf("%s: %v", way, m.Err)
			}
		}
		handled := make(chan string, 2)
		stop := subscribe(t, bob, func(_ context.Context, m *Message) error {
			handled <- string(m.Body)
			return nil
		})
		time.Sleep(time.Second)
		stop()
		if len(handled) != 1 || <-handled != "genuine" {
			t.Error("the subscription has not handled exactly the genuine message")
		}
		time.Sleep(refusedDelay)
		wantUnopened(t, bob, "box", CodeKeyChanged)
	}
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		exchange(t, alice, bob)
		check(t, f, alice, bob)
	})
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) { check(t, f, p.start(p.alice), p.bob) })
}

func TestNodesCannotReadOrForgeALastError(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		const text = "card declined"
		mustSend(t, alice, "box", "fails", "in the same session")
		mustSend(t, f.client(t, "carol"), "box", "in another session")
		succeeds(t, receiveBody(t, bob, "fails").Nack(t.Context(), Fail(402), Cause(errors.New(text))))
		if f.sawText(text) {
			t.Error("the node has seen the text")
		}
		peek := func(seq uint64, code uint32, sealed []byte) *LastError {
			f.showStored(seq, &wire.LastError{Code: code, Sealed: sealed})
			return surely(Collect(bob.Peek(t.Context(), PeekFilter{Mailbox: "box"})))[0].LastError
		}
		sealed := taken[*wire.Nack](f)[0].Detail
		if got := peek(1, 402, sealed); got.Text != text {
			t.Fatalf("the genuine error is %+v", got)
		}
		changed := bytes.Clone(sealed)
		changed[len(changed)/2] ^= 1
		for lie, got := range map[string]*LastError{
			"another message": peek(2, 402, sealed),
			"another session": peek(3, 402, sealed),
			"another code":    peek(1, 403, sealed),
			"a changed text":  peek(1, 402, changed),
			"a plain text":    peek(1, 402, []byte(text)),
		} {
			if got.Text != "" || !errs.Is(got.Err, CodeBadSeal) {
				t.Errorf("%s: %+v", lie, got)
			}
		}
	})
}

// The labels fit the key record, because the node has forged both.
func TestLabelsOfAFalseOwnerAreRefused(t *testing.T) {
	for _, name := range []string{"bob", "mallory"} {
		withLabels(t, func(p labelParties) {
			mustSend(p.T, p.alice, "box", "this pins bob")
			forger := newIdentity(p.T, name)
			p.f.usurp(p.T, p.bob, "box", forger)
			p.serve(p.forge(forger, "box"))
			p.refuses(p.alice, CodeKeyChanged)
			p.refuses(p.f.restarted(p.T, p.alice), CodeKeyChanged)
			p.reads(p.f.client(p, "carol"), "thief") // She has no pin.
		})
	}
}

func TestNodesTimeDatesNoRecordAhead(t *testing.T) {
	for _, skew := range []time.Duration{20 * time.Minute, day, 100 * day} {
		withPair(t, func(t *testing.T, f *fakeCluster, _, bob *Client) {
			time.Sleep(8 * day)
			f.setSkew(skew)
			f.keepOn(t, bob, 0)
			if r := f.recordOf(t, "box"); r.Version == 1 || r.Signed().After(time.Now()) {
				t.Errorf("%v ahead: record %d is dated %v", skew, r.Version, r.Signed())
			}
		})
	}
}

// offerRenewal returns a connection on which a node hands out a certificate.
func (f *fakeCluster) offerRenewal(certificate []byte) net.Conn {
	near, far := net.Pipe()
	config := f.nodes["n1"].config.Clone()
	config.NextProtos = []string{wire.RenewalALPN}
	f.running.Go(func() {
		defer far.Close()
		conn := tls.Server(far, config)
		if _, request, _, err := wire.NewFrameReader(conn).Next(); err == nil {
			conn.Write(wire.AppendFrame(nil, request, &wire.CertificateGetReply{Certificate: certificate}))
		}
	})
	return near
}

func TestRenewedCertificateKeepsNamesEnforced(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		forger, other := newIdentity(t, "bob"), newSigner(t, f)
		other.Enforced = p.Enforced
		other.name(forger, year)
		other.title("bob", "box", year)
		f.usurp(t, p.bob, "box", forger)
		for name, units := range map[string][]string{
			"the same rules":       {p.Unit()},
			"no organisation":      nil,
			"no enforcement":       {(&org.Membership{Signer: p.Signer}).Unit()},
			"another organisation": {other.Unit()},
		} {
			var offering atomic.Bool
			var events func(EventKind) int
			alice := p.start(p.alice, func(o *Options) {
				now, key := time.Now(), o.Certificate.PrivateKey.(*ecdsa.PrivateKey)
				renewed := f.ca.Sign(key, "svc/alice", now, now.AddDate(11, 0, 0), units...)
				events = watched(o)
				o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					if offering.Load() {
						return f.offerRenewal(renewed), nil
					}
					return f.dial(ctx, address)
				}
			})
			offering.Store(true)
			time.Sleep(day + time.Minute) // A client asks for a renewal once a day.
			offering.Store(false)
			if adopted := events(EventCertificateRenewed) > 0; adopted != (name == "the same rules") {
				t.Errorf("%s: the client has adopted the certificate: %v", name, adopted)
			}
			wantUnsealed(t, f, alice, "box", "is not the key that the organisation has signed")
			alice.Close()
		}
	})
}
