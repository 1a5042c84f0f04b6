package envelope

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
)

const halfYear = 183 * 24 * time.Hour

func mustExtend(t *testing.T, owner *Identity, k *KeyRecord, lasts time.Duration) []byte {
	t.Helper()
	signed, err := owner.ExtendRecord(k, lasts)
	if err != nil {
		t.Fatal(err)
	}
	return signed
}

// The vector is checked against the package, and against the table of docs/reference/formats.md.
func TestExtensionVector(t *testing.T) {
	text, err := os.ReadFile("testdata/extension.hex")
	if err != nil {
		t.Fatal(err)
	}
	want, _ := hex.DecodeString(strings.TrimSpace(string(text)))
	owner, err := newIdentity("owner", bytes.Repeat([]byte{1}, ed25519.SeedSize))
	if err != nil {
		t.Fatal(err)
	}
	k := &KeyRecord{
		MailboxID: [16]byte{1}, NotAfter: fromMinutes(30_000_000), hash: [32]byte(bytes.Repeat([]byte{7}, 32)),
		owner: new(Statement),
	}
	if got := mustExtend(t, owner, k, halfYear); !bytes.Equal(got, want) {
		t.Fatalf("got %x, want %x", got, want)
	}
	key, body := owner.PublicKey(), append(codec.AppendU32([]byte{1}, 30_000_000+(183-30)*24*60), k.hash[:]...)
	if !bytes.Equal(want[:37], body) ||
		!ed25519.Verify(key[:], codec.PAE("sealmq/key-extension/v1", k.MailboxID[:], body), want[37:]) {
		t.Error("the vector is not as documented")
	}
}

func TestExtensionKeepsARecordUsable(t *testing.T) {
	p := newParties(t, testNow, 0)
	k, late := p.record, testNow.Add(100*24*time.Hour)
	_, err := OpenSession(p.sender, k, 1, late)
	wantError(t, "without an extension", err, ErrExpired)

	notAfter, end := k.NotAfter, k.Signed().Add(halfYear)
	if err := k.Extend(mustExtend(t, p.owner, k, halfYear)); err != nil {
		t.Fatal(err)
	}
	if !k.NotAfter.Equal(notAfter) || !k.UsableUntil().Equal(end) || !k.WithoutKeys().UsableUntil().Equal(end) {
		t.Errorf("the record expires at %v and is usable until %v", k.NotAfter, k.UsableUntil())
	}
	for _, p.now = range []time.Time{late, end.Add(-2 * time.Minute)} {
		if _, err := k.Choose(p.now); err != nil {
			t.Error(err)
		}
		s := p.open(t)
		header, err := ParseSessionHeader(s.Init())
		if p.mustAccept(t, s.Init()); err != nil || !header.NotAfter.After(p.now) || header.NotAfter.After(end) {
			t.Errorf("a session of %v ends at %v: %v", p.now, header.NotAfter, err)
		}
	}
	_, err = OpenSession(p.sender, k, 1, end.Add(time.Hour))
	wantError(t, "a session after the extension", err, ErrExpired)
	_, err = k.Choose(end.Add(time.Hour))
	wantError(t, "an epoch after the extension", err, ErrExpired)
}

func TestBadExtensionsChangeNothing(t *testing.T) {
	p := newParties(t, testNow, 0)
	k := p.record
	otherRecord, otherMailbox := k.WithoutKeys(), k.WithoutKeys()
	otherRecord.hash[0]++
	otherMailbox.MailboxID[0]++
	until := func(lasts time.Duration) []byte {
		b := lineage.Extension{Until: toMinutes(k.Signed().Add(lasts)), Record: k.Hash()}.Append(nil)
		return append(b, p.owner.sign(labelExtension, k.MailboxID[:], b)...)
	}
	good := mustExtend(t, p.owner, k, MaxLife)
	wantError(t, "another record", k.Extend(mustExtend(t, p.owner, otherRecord, halfYear)), ErrRollback)
	wantError(t, "another mailbox", k.Extend(mustExtend(t, p.owner, otherMailbox, halfYear)), ErrSignature)
	wantError(t, "another key", k.Extend(mustExtend(t, p.sender, k, halfYear)), ErrSignature)
	wantError(t, "too long", k.Extend(until(MaxLife+time.Minute)), ErrTooLarge)
	wantError(t, "an unverified record", new(KeyRecord).Extend(good), ErrNotVerified)
	eachChange(good, func(what string, changed []byte) {
		if k.Extend(changed) == nil {
			t.Errorf("%s: accepted", what)
		}
	})
	if err := k.Extend(until(time.Hour)); err != nil || !k.UsableUntil().Equal(k.NotAfter) {
		t.Errorf("the record is usable until %v, want %v: %v", k.UsableUntil(), k.NotAfter, err)
	}
	if err := k.Extend(good); err != nil {
		t.Errorf("the longest extension: %v", err)
	}
	for _, wrong := range []time.Duration{0, MaxValidity, MaxLife + time.Minute} {
		if _, err := p.owner.ExtendRecord(k, wrong); err == nil {
			t.Errorf("%v was signed", wrong)
		}
	}
}

// Nodes read the expiry of a key record without this package.
func TestNodesReadTheSameExpiry(t *testing.T) {
	p := newParties(t, testNow, 0)
	record, err := p.record.Sign(p.owner)
	if err != nil {
		t.Fatal(err)
	}
	if got := fromMinutes(lineage.RecordExpiry(record)); !got.Equal(p.record.NotAfter) {
		t.Errorf("nodes read %v, want %v", got, p.record.NotAfter)
	}
	for _, bad := range [][]byte{nil, record[:126], append([]byte{2}, record[1:]...)} {
		if got := lineage.RecordExpiry(bad); got != 0 {
			t.Errorf("%d bytes that are no record expire at %d", len(bad), got)
		}
	}
}
