package envelope

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"
	"unicode/utf16"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
)

const receiptBody = "the results of 23 November"

// receiptBy returns a receipt with a fixed salt.
func receiptBy(t testing.TB, signer *Identity, at time.Time) *Receipt {
	t.Helper()
	h := newBodyHash(bytes.Repeat([]byte{0x5a}, receiptSaltBytes))
	h.Write([]byte(receiptBody))
	r, err := signer.SignReceipt(Receipt{
		Cluster: [16]byte{0xc1}, Mailbox: "billing.inbox", MailboxID: [16]byte{0xb0}, MessageID: [16]byte{0x1d},
		Sender: "lab", SenderKey: identityFromSeed(t, "lab", 9).public, At: at,
	}, h)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func mustParseReceipt(t testing.TB, file []byte) *Receipt {
	t.Helper()
	r, err := ParseReceipt(file)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

type receiptVectors struct {
	Fingerprints []string `json:"fingerprints"`
	Body         string   `json:"body"`
	File         string   `json:"file"`
	MailboxID    hexed    `json:"mailbox_id"`
	Consent      hexed    `json:"consent"`
}

// The vectors are checked against the package, and against the tables of docs/reference/formats.md.
func TestReceiptGolden(t *testing.T) {
	const path = "testdata/receipt.json"
	ids := generations(2)
	r := receiptBy(t, ids[1], rekeyedAt.Add(time.Hour))
	fresh, _ := json.MarshalIndent(receiptVectors{
		[]string{ids[0].Fingerprint(), ids[1].Fingerprint()}, receiptBody, string(r.Marshal()), r.MailboxID[:],
		ids[1].SignReceiptConsent(r.Mailbox, r.MailboxID),
	}, "", "  ")
	if _, err := os.Stat(path); *update && err != nil {
		os.WriteFile(path, append(fresh, '\n'), 0o644)
	}
	stored, err := os.ReadFile(path)
	var v receiptVectors
	if err != nil || json.Unmarshal(stored, &v) != nil || !bytes.Equal(bytes.TrimSpace(stored), fresh) {
		t.Fatalf("the vectors are not reproduced: %v", err)
	}
	pae := codec.PAE
	digest := func(b []byte) []byte { return new(sha256.Sum256(b))[:] }
	signed, rest := pem.Decode([]byte(v.File))
	keys, rest := pem.Decode(rest)
	salt, _ := pem.Decode(rest)
	sender := identityFromSeed(t, "lab", 9).public
	at := binary.BigEndian.AppendUint64(nil, uint64(rekeyedAt.Add(time.Hour).UnixMilli()))
	fields := slices.Concat([]byte{1}, r.Cluster[:], r.MailboxID[:], r.MessageID[:], at,
		binary.BigEndian.AppendUint64(nil, uint64(len(v.Body))),
		digest(append(pae("sealmq/receipt-body/v1", salt.Bytes), v.Body...)),
		digest(pae("sealmq/receipt-salt/v1", salt.Bytes)), sender[:], ids[1].public[:],
		[]byte("\x0dbilling.inbox\x03lab\x07billing"))
	signature, ok := bytes.CutPrefix(signed.Bytes, fields)
	if !ok || !ed25519.Verify(ids[1].public[:], pae("sealmq/receipt/v1", fields), signature) ||
		!bytes.Equal(keys.Bytes, slices.Concat(ids[1].public[:], ids[1].Lineage())) {
		t.Error("the receipt does not have the documented format")
	}
	consent := pae("sealmq/receipt-consent/v1", []byte("billing.inbox"), v.MailboxID, []byte{1})
	if !ed25519.Verify(ids[1].public[:], consent, v.Consent[1:]) {
		t.Error("the consent does not have the documented format")
	}
	parsed := mustParseReceipt(t, []byte(v.File))
	if !bytes.Equal(parsed.appendFields(nil), fields) || parsed.VerifyBody(strings.NewReader(v.Body)) != nil {
		t.Errorf("parsed %+v", parsed)
	}
}

func TestReceiptSigner(t *testing.T) {
	ids, namesake := generations(4), identityFromSeed(t, "billing", 77)
	r := mustParseReceipt(t, receiptBy(t, ids[1], rekeyedAt).Marshal())
	updated, err := r.WithLineage(ids[3].Lineage(), ids[3].public)
	if err != nil {
		t.Fatal(err)
	}
	updated = mustParseReceipt(t, updated.Marshal())
	if !r.KeyReplaced().IsZero() || !updated.KeyReplaced().Equal(rekeyedAt) {
		t.Errorf("replaced at %v and %v", r.KeyReplaced(), updated.KeyReplaced())
	}
	late, _ := receiptBy(t, ids[1], rekeyedAt.Add(25*time.Hour)).WithLineage(ids[3].Lineage(), ids[3].public)
	own := ids[1].Fingerprint()
	for i, c := range []struct {
		receipt     *Receipt
		fingerprint string
		want        error
	}{
		{r, own, nil},
		{r, " " + strings.ToUpper(strings.ReplaceAll(own, "-", " ")) + "\r\n", nil},
		{r, ids[0].Fingerprint(), nil},
		{r, ids[2].Fingerprint(), ErrIdentityMismatch},
		{r, namesake.Fingerprint(), ErrIdentityMismatch},
		{r, "", ErrMalformed},
		{r, own[:34], ErrMalformed},
		{r, own[:20] + "!" + own[21:], ErrMalformed},
		{updated, ids[0].Fingerprint(), nil},
		{updated, ids[2].Fingerprint(), nil},
		{updated, ids[3].Fingerprint(), nil},
		{late, ids[2].Fingerprint(), ErrExpired},
		{late, ids[3].Fingerprint(), ErrExpired},
		{&Receipt{RecipientKey: ids[1].public}, own, ErrSignature},
	} {
		if err := c.receipt.VerifySigner(c.fingerprint); !errors.Is(err, c.want) {
			t.Errorf("case %d: %v, want %v", i, err, c.want)
		}
	}

	// A forger cannot borrow the recipient's lineage.
	forged := receiptBy(t, namesake, rekeyedAt)
	_, err = forged.WithLineage(ids[3].Lineage(), ids[3].public)
	wantError(t, "a foreign lineage", err, ErrIdentityMismatch)
	forged.keys = updated.keys
	_, err = ParseReceipt(forged.Marshal())
	wantError(t, "a file with a foreign lineage", err, ErrMalformed)
}

// Whoever has stolen a former key can put a key of its own in front of it, with any date.
func TestForgedPredecessorCannotSignLate(t *testing.T) {
	ids, late := generations(2), rekeyedAt.AddDate(1, 0, 0)
	forger, stolen := identityFromSeed(t, "billing", 77), generations(1)[0]
	if err := stolen.Succeed(forger, late); err != nil {
		t.Fatal(err)
	}
	forged, _ := lineage.Verify(stolen.Lineage(), stolen.public)
	genuine, _ := lineage.Verify(ids[1].Lineage(), ids[1].public)
	forged.Steps = append(forged.Steps, genuine.Steps...)
	r, err := receiptBy(t, forger, late).WithLineage(forged.Marshal(), ids[1].public)
	if err != nil {
		t.Fatal(err)
	}
	wantError(t, "the current fingerprint", mustParseReceipt(t, r.Marshal()).VerifySigner(ids[1].Fingerprint()),
		ErrExpired)
}

func TestReceiptBody(t *testing.T) {
	id := generations(1)[0]
	r := receiptBy(t, id, rekeyedAt)
	for _, other := range []string{"", receiptBody[1:], receiptBody + "\n", strings.ToUpper(receiptBody)} {
		wantError(t, other, r.VerifyBody(strings.NewReader(other)), ErrWrongBody)
	}
	wantError(t, "a read error", r.VerifyBody(iotest.ErrReader(os.ErrClosed)), os.ErrClosed)
	redacted := mustParseReceipt(t, r.WithoutSalt().Marshal())
	wantError(t, "no salt", redacted.VerifyBody(strings.NewReader(receiptBody)), ErrNoSalt)
	if redacted.VerifySigner(id.Fingerprint()) != nil || r.VerifyBody(strings.NewReader(receiptBody)) != nil {
		t.Error("removing the salt has damaged a receipt")
	}
	if a, b := NewBodyHash(), NewBodyHash(); bytes.Equal(a.sum.Sum(nil), b.sum.Sum(nil)) {
		t.Error("two hashes have the same salt")
	}
}

func TestDamagedReceipt(t *testing.T) {
	ids := generations(2)
	file := receiptBy(t, ids[1], rekeyedAt).Marshal()
	for i := range file {
		changed := bytes.Clone(file)
		if changed[i] ^= 1; file[i] != '\n' && i%3 == 0 {
			if _, err := ParseReceipt(changed); err == nil {
				t.Errorf("a change at byte %d is not found", i)
			}
		}
		rest := bytes.TrimSpace(file[i:])
		whole := len(rest) == 0 || bytes.HasPrefix(rest, []byte("-----BEGIN"))
		if _, err := ParseReceipt(file[:i]); err == nil && !whole {
			t.Errorf("the file is accepted if it ends at byte %d", i)
		}
	}
	for _, bad := range []string{"Paid in full.\n" + string(file), string(file) + "x", string(file) + string(file),
		string(file) + strings.Repeat(" ", MaxReceiptBytes)} {
		_, err := ParseReceipt([]byte(bad))
		wantError(t, "more text", err, ErrMalformed)
	}
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(string(file))) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	lines := func(end string) string { return strings.ReplaceAll(string(file), "\n", end) }
	for _, same := range []string{lines("\r\n"), lines(" "), lines("\n\n    "), "\ufeff" + string(file), string(wide)} {
		if !bytes.Equal(mustParseReceipt(t, []byte(same)).Marshal(), file) {
			t.Errorf("%q is read as another receipt", same)
		}
	}
}

func TestReceiptConsent(t *testing.T) {
	ids, box := generations(2), [16]byte{1}
	signed := ids[0].SignReceiptConsent("box", box)
	if err := VerifyReceiptConsent(signed, ids[0].public, "box", box); err != nil {
		t.Fatal(err)
	}
	wantError(t, "another key", VerifyReceiptConsent(signed, ids[1].public, "box", box), ErrSignature)
	wantError(t, "another mailbox", VerifyReceiptConsent(signed, ids[0].public, "box", [16]byte{2}), ErrSignature)
	wantError(t, "another name", VerifyReceiptConsent(signed, ids[0].public, "other", box), ErrSignature)
	eachChange(signed, func(what string, changed []byte) {
		if VerifyReceiptConsent(changed, ids[0].public, "box", box) == nil {
			t.Errorf("%s: accepted", what)
		}
	})
}

// FuzzParseReceipt fuzzes files, and the signed fields with a signature that fits.
func FuzzParseReceipt(f *testing.F) {
	id := generations(2)[1]
	r := receiptBy(f, id, rekeyedAt)
	f.Add(r.Marshal())
	f.Add(r.appendFields(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		signed := &Receipt{signed: append(bytes.Clone(b), id.sign(labelReceipt, b)...)}
		for _, file := range [][]byte{b, signed.Marshal()} {
			r, err := ParseReceipt(file)
			if err != nil {
				wantClass(t, err, ErrMalformed, ErrUnsupported, ErrWeakKey, ErrSignature)
			} else if !bytes.HasPrefix(r.signed, r.appendFields(nil)) ||
				!bytes.Equal(mustParseReceipt(t, r.Marshal()).Marshal(), r.Marshal()) {
				t.Fatal("another encoding of the same receipt")
			}
		}
	})
}
