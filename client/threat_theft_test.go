package client

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ed25519"
	"crypto/hpke"
	"crypto/sha256"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

// The tests in this file check what the threat model says about stolen keys.

// A capture is a stored message, with all that a node knows about it. Its methods follow docs/reference/formats.md
// instead of calling package envelope, because a thief skips the checks of that package.
type capture struct {
	f             *fakeCluster
	box           *fakeBox
	item          *wire.DeliverItem
	init          []byte
	sender, owner [32]byte
}

// captureNewest returns the newest message of a mailbox.
func (f *fakeCluster) captureNewest(t *testing.T, mailbox string, sender *Client) *capture {
	c := &capture{f: f, sender: sender.opts.Identity.PublicKey(), owner: f.recordOf(t, mailbox).Owner().Key}
	f.change(func() {
		c.box = f.boxes[mailbox]
		c.item = &c.box.messages[len(c.box.messages)-1].item
		c.init = c.box.sessions[c.item.Header.Session]
	})
	return c
}

func gcmOf(key []byte) cipher.AEAD {
	return surely(cipher.NewGCMWithRandomNonce(surely(aes.NewCipher(key))))
}

// deriveCipher returns the cipher of the message's session, provided that key is the right one.
func (c *capture) deriveCipher(key keystore.Key) cipher.AEAD {
	const seedBytes, clearBytes, encBytes = 32, 20, 1120
	file, h := key.Marshal(), surely(envelope.ParseSessionHeader(c.init))
	seed := file[len(file)-sha256.Size-seedBytes:][:seedBytes]
	info := codec.PAE("sealmq/session/v1", []byte{h.Suite}, c.box.id[:], []byte(c.box.name), h.KeyID[:], c.owner[:])
	recipient := surely(hpke.NewRecipient(c.init[clearBytes:][:encBytes],
		surely(hpke.MLKEM768X25519().NewPrivateKey(seed)), hpke.HKDFSHA256(), hpke.ExportOnly(), info))
	context := codec.PAE("sealmq/msg-key/v1", c.item.Header.Session[:], c.sender[:])
	return gcmOf(surely(recipient.Export(string(context), 32)))
}

func (c *capture) additionalData() []byte {
	return codec.PAE("sealmq/m/v1", c.box.id[:], wire.AppendClearHeader(nil, &c.item.Header))
}

func (c *capture) decryptWith(key keystore.Key) ([]byte, error) {
	own, _ := c.item.Header.CutShared(c.item.Sealed)
	return c.deriveCipher(key).Open(nil, nil, own, c.additionalData())
}

func (c *capture) replaceContent(key keystore.Key, content []byte) {
	c.f.change(func() { c.item.Sealed = c.deriveCipher(key).Seal(nil, nil, content, c.additionalData()) })
}

// stealEpochKeys returns the private keys of a mailbox, oldest first.
func stealEpochKeys(t *testing.T, owner *Client, mailbox string) []keystore.Key {
	return surely(surely(owner.mailbox(mailbox)).reader(t.Context())).keys.Keys
}

func raiseAmount(content []byte) []byte {
	return bytes.Replace(content, []byte("pay 10"), []byte("pay 99"), 1)
}

func wantUnopened(t *testing.T, c *Client, mailbox string, code Code) {
	t.Helper()
	if got, err := c.Receive(t.Context(), mailbox); len(got) > 0 || !errs.Is(err, code) {
		t.Fatalf("%d messages, %v; want %s", len(got), err, code)
	}
}

func TestStolenEpochKeyOpensOnlyItsEpoch(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mustCreate(t, bob, "other")
		stolen := stealEpochKeys(t, bob, "box")[0]
		opens := func(mailbox string) bool {
			mustSend(t, alice, mailbox, "secret")
			content, _ := f.captureNewest(t, mailbox, alice).decryptWith(stolen)
			return bytes.Contains(content, []byte("secret"))
		}
		if !opens("box") {
			t.Fatal("the key does not open a message of its own epoch")
		}
		if opens("other") {
			t.Error("the key opens a message of another mailbox")
		}
		time.Sleep(8 * day)
		if opens("box") {
			t.Error("the key opens a message of the next epoch")
		}
	})
}

func TestStolenEpochKeyForgesNoSignedMessage(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mustCreate(t, bob, "signed", Signed())
		forge := func(mailbox string, stripSignature bool) {
			stolen := stealEpochKeys(t, bob, mailbox)[0]
			mustSend(t, alice, mailbox, "pay 10")
			c := f.captureNewest(t, mailbox, alice)
			content := raiseAmount(surely(c.decryptWith(stolen)))
			if stripSignature {
				f.change(func() { c.item.Header.Flags &^= wire.HeaderSigned })
				content = append(content[ed25519.SignatureSize:], make([]byte, ed25519.SignatureSize)...)
			}
			c.replaceContent(stolen, content)
		}
		forge("box", false)
		receiveBody(t, bob, "pay 99") // The forgery works where no signature is required.
		for _, stripSignature := range []bool{false, true} {
			forge("signed", stripSignature)
			wantUnopened(t, bob, "signed", CodeBadSeal)
		}
	})
}

// The thief has the whole keyring and the owner's certificate, and the node stores whatever it publishes.
func TestStolenEpochKeyIsNoIdentity(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mustCreate(t, alice, "hers")
		mustSend(t, alice, "box", "this pins bob")
		thief := newIdentity(t, "bob")
		mustSend(t, connect(t, f.optionsFor("bob", thief, bob.opts.KeyStore)), "hers", "from bob")
		wantUnopened(t, alice, "hers", CodeKeyChanged)

		known := surely(bob.mailbox("box")).cachedView()
		next := mailboxkeys.NextRecord("box", known, known.Record.Epochs, time.Now(), known.Record.Policy)
		f.show(t, next, thief)
		wantUnsent(t, f.restarted(t, alice), "box", CodeKeyChanged)

		// This record names the true owner, and has the thief's signature.
		forged, signed := surely(next.Sign(bob.opts.Identity)), surely(next.Sign(thief))
		copy(forged[len(forged)-ed25519.SignatureSize:], signed[len(signed)-ed25519.SignatureSize:])
		f.change(func() { f.boxes["box"].record = forged })
		wantUnsent(t, f.restarted(t, alice), "box", CodeBadSeal)
	})
}

func TestRecipientCannotForgeAFanout(t *testing.T) {
	f := newFake(t, 1)
	f.change(func() { f.opens = OpensShared })
	alice, bob := pair(t, f)
	eve := f.client(t, "eve")
	mustCreate(t, eve, "eves")
	for range 2 {
		surely(alice.Fanout(t.Context(), []string{"box", "eves"}, []byte("pay 10")))
	}
	receiveBody(t, bob, "pay 10")

	// In her own part, eve finds the key of the body in front of its hash.
	evesPart := surely(f.captureNewest(t, "eves", alice).decryptWith(stealEpochKeys(t, eve, "eves")[0]))
	victim := f.captureNewest(t, "box", alice).item
	own, shared := victim.Header.CutShared(victim.Sealed)
	hash := sha256.Sum256(shared)
	before, _, _ := bytes.Cut(evesPart, hash[:])
	aead, label := gcmOf(before[len(before)-32:]), codec.PAE("sealmq/shared-body/v1")
	forged := aead.Seal(nil, nil, raiseAmount(surely(aead.Open(nil, nil, shared, label))), label)
	f.change(func() { victim.Sealed = slices.Concat(own, forged) })
	wantUnopened(t, bob, "box", CodeBadSeal)
}

// wantUnreadable checks that a thief opens nothing in "box", although the node hands it the keyring and the messages,
// and even names it as the owner. The true owner then receives "secret".
func wantUnreadable(t *testing.T, f *fakeCluster, owner *Client, startThief func() *Client) {
	t.Helper()
	honest, known := f.backup(), surely(owner.mailbox("box")).cachedView()
	for _, key := range stealEpochKeys(t, owner, "box") {
		if ring := honest["box"].ring; len(ring) == 0 || bytes.Contains(ring, key.Marshal()) {
			t.Fatal("the node has no keyring, or one that is not sealed")
		}
	}
	for _, asOwner := range []bool{false, true} {
		thief := startThief()
		f.change(func() { f.boxes["box"].anyEpoch = true })
		if asOwner {
			record := mailboxkeys.NextRecord("box", known, known.Record.Epochs, time.Now(), known.Record.Policy)
			f.show(t, record, thief.opts.Identity)
			f.change(func() { f.boxes["box"].owner = thief.Principal() })
		}
		got, err := thief.Receive(t.Context(), "box")
		if len(got) > 0 || !errs.Is(err, CodeNoKey) && !errs.Is(err, CodeBadSeal) {
			t.Errorf("as the owner: %v: %d messages, %v", asOwner, len(got), err)
		}
		thief.Close()
		f.replace(honest, f.incarn)
	}
	receiveBody(t, owner, "secret")
}

func TestStolenCertificateNeitherOpensNorSeals(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		thiefOf := func(victim *Client) *Client {
			o := f.options(t, victim.Principal())
			o.Certificate = victim.opts.Certificate
			return connect(t, o)
		}
		exchange(t, alice, bob)
		mustSend(t, alice, "box", "secret")
		wantUnreadable(t, f, bob, func() *Client { return thiefOf(bob) })
		wantRefused(t, thiefOf(alice), bob)
	})
}

func TestStolenSenderKeyOpensNothingItSent(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mustSend(t, alice, "box", "secret")
		wantUnreadable(t, f, bob, func() *Client { return f.host(t, alice.opts.Identity) })
	})
}

func TestStolenOrganisationKeyOpensNothing(t *testing.T) {
	withSigned(t, func(t *testing.T, f *fakeCluster, p *signedPair) {
		mustSend(t, p.start(p.alice), "box", "secret")
		thief := newIdentity(t, "bob")
		p.name(thief, year)
		wantUnreadable(t, f, p.bob, func() *Client { return p.start(thief) })
	})
}
