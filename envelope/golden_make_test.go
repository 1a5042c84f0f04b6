package envelope

import (
	"bytes"
	"crypto/ed25519"
	"crypto/fips140"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// makeGolden makes the vectors. It draws all random bytes in a fixed order, so the same seed gives the same file. New
// vectors must draw theirs last.
func makeGolden(t *testing.T) *golden {
	g := &golden{About: "Vectors of the formats of package envelope, version 1. Bytes are hex, times " +
		"unix milliseconds. Everything is valid at now_ms.", NowMillis: testNow.UnixMilli(), Name: "team.orders-eu_1"}
	p := &parties{now: testNow}
	p.mailbox = [16]byte{0xc0, 0xff, 0xee, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13}
	g.Mailbox = p.mailbox[:]
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var err error
	p.sender, err = NewIdentity("billing")
	must(err)
	p.owner, err = NewIdentity("warehouse.eu")
	must(err)
	g.Sender, g.Owner = makeGoldenIdentity(p.sender), makeGoldenIdentity(p.owner)

	week := 7 * 24 * time.Hour
	var epochs []EpochPublic
	var previous [32]byte
	for i := range 2 {
		from := testNow.Add(time.Duration(i) * week)
		key, err := GenerateEpochKey(uint32(7+i), from, from.Add(week))
		must(err)
		id := key.ID()
		g.EpochKeys = append(g.EpochKeys, goldenEpoch{key.Marshal(), key.Number(), id[:], key.Public().Key})
		epochs = append(epochs, key.Public())
		if i == 0 {
			p.key = key
		}
		p.record = &KeyRecord{MailboxID: p.mailbox, Name: g.Name, Version: uint64(i + 1), Previous: previous,
			NotAfter: testNow.Add(MaxValidity), Policy: PolicySealed, Epochs: epochs}
		b, err := p.record.Sign(p.owner)
		must(err)
		previous = p.record.Hash()
		chosen, err := p.record.Choose(testNow)
		must(err)
		g.Records = append(g.Records, goldenRecord{b, bytes.Clone(previous[:]), chosen.Number})
	}

	s, err := OpenSession(p.sender, p.record, 7, testNow)
	must(err)
	s.now = func() time.Time { return testNow }
	id := s.ID()
	g.Session = goldenSession{s.Init(), id[:], s.Epoch()}
	makeGoldenMessages(t, g, s)
	for _, key := range []string{"order-17", ""} {
		id := p.sender.KeyedID(p.mailbox, key)
		body := []byte("body of " + key)
		tag := p.sender.BodyTag(p.mailbox, id, body)
		g.Keyed = append(g.Keyed, goldenKeyed{key, id[:], body, tag[:]})
	}
	lengths := []int{0, 1, 63, 64, 65, 100, 128, 129, 255, 256, 257, 1000, 1024, 1025, 4097, 65535, 1 << 20, 1<<20 + 1}
	for _, n := range lengths {
		g.Padded = append(g.Padded, [2]int{n, PaddedLen(n)})
	}
	makeGoldenBad(g, s)
	makeGoldenWeakKeys(g)
	makeGoldenBadRecords(t, g, p)
	makeGoldenBadLives(t, g, p)
	g.HPKE = makeGoldenHPKE(t, g, p)
	return g
}

func makeGoldenIdentity(i *Identity) goldenIdentity {
	public := i.PublicKey()
	return goldenIdentity{i.Name(), i.Marshal(), public[:], i.Fingerprint(), i.StatementAt(testNow)}
}

func makeGoldenMessages(t *testing.T, g *golden, s *SendSession) {
	all := Options{
		ContentType:  "text/plain; charset=utf-8",
		Sent:         testNow,
		Correlation:  []byte{0, 1, 2},
		ReplyTo:      "billing.inbox",
		TraceContext: bytes.Repeat([]byte{0xab}, 26),
	}
	for i, m := range []Message{
		{Body: nil},
		{Body: []byte("hello")},
		{Body: []byte("hello"), Form: FormPadded},
		{Body: []byte("hello"), Form: FormSigned},
		{Body: bytes.Repeat([]byte("0123456789"), 30), Form: FormSigned | FormPadded, Options: all},
		{Body: []byte{0}, Options: Options{Sent: testNow}, Form: FormPadded},
	} {
		if i == 4 {
			s.next.Store(300) // a sequence number of two bytes
		}
		header := bytes.Clone(testHeader)
		header[3] = byte(m.Form)
		header[43] = byte(i)
		sequence := s.next.Load()
		sealed, err := s.Seal(nil, header, m)
		if err != nil {
			t.Fatal(err)
		}
		v := goldenMessage{
			Header: header, Signed: m.Form&FormSigned != 0, Padded: m.Form&FormPadded != 0, Sealed: sealed,
			Sequence: sequence, Body: m.Body, ContentType: m.ContentType, Correlation: m.Correlation,
			ReplyTo: m.ReplyTo, TraceContext: m.TraceContext,
		}
		if !m.Sent.IsZero() {
			v.SentMillis = m.Sent.UnixMilli()
		}
		g.Messages = append(g.Messages, v)
	}
}

// makeGoldenBad damages good bytes, and seals content that no honest sender writes.
func makeGoldenBad(g *golden, s *SendSession) {
	change := func(b []byte, at int, xor byte) hexed {
		b = bytes.Clone(b)
		b[at] ^= xor
		return b
	}
	add := func(what, kind, class string, b []byte) {
		g.Bad = append(g.Bad, goldenBad{What: what, Kind: kind, Bytes: b, Error: class})
	}
	add("version 0", "identity", "unsupported", change(g.Sender.Private, 0, 1))
	add("seed changed", "identity", "malformed", change(g.Sender.Private, 45, 1))
	add("an epoch key", "identity", "malformed", g.EpochKeys[0].Private)
	add("an identity", "epoch_key", "malformed", g.Sender.Private)
	add("seed changed", "epoch_key", "malformed", change(g.EpochKeys[0].Private, 50, 1))
	add("version 2", "statement", "unsupported", change(g.Sender.Statement, 0, 3))
	add("unknown flag", "statement", "unsupported", change(g.Sender.Statement, 2, 2))
	add("subject changed", "statement", "signature", change(g.Sender.Statement, 44, 1))
	add("signature changed", "statement", "signature", change(g.Sender.Statement, len(g.Sender.Statement)-1, 1))
	add("one byte more", "statement", "malformed", append(bytes.Clone(g.Sender.Statement), 0))
	add("unknown policy", "key_record", "unsupported", change(g.Records[1].Bytes, 2, 0x80))
	add("unknown suite", "key_record", "unsupported", change(g.Records[1].Bytes, 64+len(g.Name)+1+4, 3))
	add("public key changed", "key_record", "signature", change(g.Records[1].Bytes, 200, 1))
	add("cut", "key_record", "malformed", g.Records[1].Bytes[:len(g.Records[1].Bytes)-1])
	add("unknown suite", "session", "unsupported", change(g.Session.Init, 1, 3))
	add("unknown flag", "session", "unsupported", change(g.Session.Init, 3, 1))
	add("another key id", "session", "no_key", change(g.Session.Init, 12, 1))
	add("not-after changed", "session", "bad_seal", change(g.Session.Init, 7, 1))
	add("enc changed", "session", "bad_seal", change(g.Session.Init, 100, 1))
	add("tag changed", "session", "bad_seal", change(g.Session.Init, len(g.Session.Init)-1, 1))

	good := g.Messages[2]
	addMessage := func(what, class string, f Form, header, sealed []byte) {
		g.Bad = append(g.Bad, goldenBad{What: what, Kind: "message", Bytes: sealed, Header: header,
			Signed: f&FormSigned != 0, Padded: f&FormPadded != 0, Error: class})
	}
	addMessage("header changed", "bad_seal", FormPadded, change(good.Header, 30, 1), good.Sealed)
	addMessage("ciphertext changed", "bad_seal", FormPadded, good.Header, change(good.Sealed, 20, 1))
	addMessage("read as not padded", "bad_seal", 0, good.Header, good.Sealed)
	addMessage("read as signed", "bad_seal", FormSigned|FormPadded, good.Header, good.Sealed)
	inside := func(what, class string, f Form, b []byte) {
		addMessage(what, class, f, testHeader, s.sealer.sealInside(testHeader, b))
	}
	long := codec.AppendUvarint(nil, MaxSessionMessages)
	pad := make([]byte, 64)
	dirty := append([]byte{0, 0, 1, 'x'}, pad[4:]...)
	dirty[63] = 1
	inside("sequence at the limit", "bad_seal", 0, append(long, 0, 0))
	inside("sequence not minimal", "bad_seal", 0, []byte{0x80, 0, 0, 0})
	inside("body cut", "bad_seal", 0, []byte{0, 0, 2, 'x'})
	inside("a byte after the body", "bad_seal", 0, []byte{0, 0, 1, 'x', 0})
	inside("padding not zero", "bad_seal", FormPadded, dirty)
	inside("padding too short", "bad_seal", FormPadded, append([]byte{0, 0, 1, 'x'}, pad[5:]...))
	inside("padding too long", "bad_seal", FormPadded, append([]byte{0, 0, 1, 'x'}, pad...))
	inside("unknown critical option", "unsupported", 0, []byte{0, 1, 0x80 | 9, 1, 'v', 1, 'x'})
	inside("options out of order", "bad_seal", 0, []byte{0, 2, 3, 1, 'c', 1, 1, 't', 1, 'x'})
	inside("an option twice", "bad_seal", 0, []byte{0, 2, 3, 1, 'c', 3, 1, 'd', 1, 'x'})
	inside("an empty option", "bad_seal", 0, []byte{0, 1, 3, 0, 1, 'x'})
	inside("no signature", "bad_seal", FormSigned, []byte{0, 0, 1, 'x'})
	inside("nothing", "bad_seal", 0, nil)
}

// makeGoldenWeakKeys makes statements of keys of small order, with both signs.
func makeGoldenWeakKeys(g *golden) {
	for i, y := range []string{"0", "1", "26e8...fc05", "c717...037a", "p-1", "p", "p+1"} {
		key := smallOrder[i]
		add := func(what string) {
			g.Bad = append(g.Bad, goldenBad{What: "key of small order, y = " + y + what, Kind: "statement",
				Bytes: weakStatement(key, g.Sender.Name), Error: "weak_key"})
		}
		add("")
		key[31] |= 0x80
		add(", sign bit set")
	}
}

// weakStatement returns a statement of a key of small order whose signature verifies, although nobody has made it: R is
// the neutral element and S is zero. Such a signature verifies for at least one text in eight, so the function extends
// the statement's validity until it does.
func weakStatement(key [32]byte, subject string) []byte {
	signature := make([]byte, signatureBytes)
	signature[0] = 1
	signer := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)) // its signature is replaced
	from := toMinutes(testNow)
	for life := uint32(60); life <= maxValidityMinutes; life++ {
		b := rawStatement(signer, 0, from, from+life, key[:], subject, nil, 0)
		body := b[:len(b)-signatureBytes]
		if verify(key, signature, labelStatement, body) {
			return append(body, signature...)
		}
	}
	panic("not a key of small order")
}

// makeGoldenBadRecords makes records that are well formed and signed by their owner, but are not the expected ones.
func makeGoldenBadRecords(t *testing.T, g *golden, p *parties) {
	add := func(what, kind, class string, version uint64, previous [32]byte, name string) (hash [32]byte) {
		k := &KeyRecord{MailboxID: p.mailbox, Name: name, Version: version, Previous: previous,
			NotAfter: p.record.NotAfter, Policy: PolicySealed, Epochs: []EpochPublic{p.key.Public()}}
		b, err := k.Sign(p.owner)
		if err != nil {
			t.Fatal(err)
		}
		g.Bad = append(g.Bad, goldenBad{What: what, Kind: kind, Bytes: b, Error: class})
		return k.Hash()
	}
	add("another mailbox's name", "key_record", "wrong_name", 3, p.record.Hash(), "team.orders-eu_2")
	g.Bad = append(g.Bad, goldenBad{What: "an older version", Kind: "later_key_record", Bytes: g.Records[0].Bytes,
		Error: "rollback"})
	fork := add("a fork: the same version, other bytes", "later_key_record", "rollback", 2, p.record.Previous, g.Name)
	add("a fork: the next version, after another record", "later_key_record", "rollback", 3, fork, g.Name)
}

// makeGoldenBadLives makes sessions whose only fault is their not-after, which is a minute too late or too early.
func makeGoldenBadLives(t *testing.T, g *golden, p *parties) {
	to := binding{p.mailbox, g.Name, p.owner.PublicKey()}
	add := func(what string, life uint32) {
		header := SessionHeader{Suite: SuiteXWing, NotAfter: fromMinutes(toMinutes(testNow) + life),
			Epoch: p.key.Number(), KeyID: p.key.ID()}
		enc, exports, err := encapsulate(p.key.Public().Key, to.hpkeInfo(header))
		if err != nil {
			t.Fatal(err)
		}
		init, err := sealInit(p.sender, to, header, enc, exports, testNow)
		if err != nil {
			t.Fatal(err)
		}
		g.Bad = append(g.Bad, goldenBad{What: what, Kind: "session", Bytes: init, Error: "bad_seal"})
	}
	add("longer than 24 hours", 24*60+1)
	add("over when it was created", 0)
}

// makeGoldenHPKE returns the inputs and results of the session's key agreement. The exports are k_init and k_msg.
func makeGoldenHPKE(t *testing.T, g *golden, p *parties) hpkeVector {
	in, err := parseSessionInit(g.Session.Init)
	if err != nil {
		t.Fatal(err)
	}
	seed, err := p.key.key().Bytes()
	if err != nil {
		t.Fatal(err)
	}
	info := binding{p.mailbox, g.Name, p.owner.PublicKey()}.hpkeInfo(in.SessionHeader)
	exports, err := decapsulate(p.key.key(), in.enc, info)
	if err != nil {
		t.Fatal(err)
	}
	v := hpkeVector{KEM: 0x647a, KDF: 0x0001, AEAD: 0xffff, Info: info, SkRm: seed, PkRm: p.key.Public().Key,
		Enc: in.enc}
	fips140.WithoutEnforcement(func() { v.SharedSecret = xwingDecapsulate(t, seed, in.enc) })
	schedule := hpkeSchedule{kem: v.KEM, kdf: v.KDF, aead: v.AEAD}
	schedule.derive(v.SharedSecret, info)
	v.ExporterSecret = schedule.exporterSecret
	for _, context := range [][]byte{
		codec.PAE(labelInitKey), codec.PAE(labelMessageKey, g.Session.ID, g.Sender.Public),
	} {
		value, err := exports.Export(string(context), keyBytes)
		if err != nil {
			t.Fatal(err)
		}
		v.Exports = append(v.Exports, hpkeExport{context, keyBytes, value})
	}
	return v
}
