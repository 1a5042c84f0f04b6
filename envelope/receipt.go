package envelope

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
)

const (
	receiptVersion   = 1
	receiptSaltBytes = 32

	// formerSignsFor is how long after a key was replaced its receipts still count for the successor. The hosts of an
	// identity need time to get the new key.
	formerSignsFor = 24 * time.Hour
)

// Receipt is a recipient's signed statement that it has acknowledged a message with a certain body. A third party can
// verify it without a cluster:
//
//	receipt, err := envelope.ParseReceipt(file)
//	err = receipt.VerifySigner(fingerprint) // the recipient's, from a source that you trust
//	err = receipt.VerifyBody(document)
//
// Anyone can create a key and sign a receipt under any name, so a receipt proves nothing until [Receipt.VerifySigner]
// has accepted it. Do not change the fields of a receipt that was signed or parsed.
type Receipt struct {
	Cluster   [16]byte
	Mailbox   string // the mailbox that the message was sent to
	MailboxID [16]byte
	MessageID [16]byte
	Sender    string // the name of the identity that sent the message
	SenderKey [32]byte
	At        time.Time // when the recipient acknowledged the message, by its own clock

	// [Identity.SignReceipt] sets the following fields.
	Recipient    string // the name that the signer gives itself
	RecipientKey [32]byte
	BodyBytes    int64

	bodyHash, saltHash [sha256.Size]byte
	signed             []byte // all fields above, and the signature

	// The signature does not cover these two, so that the receipt's holder can withhold the salt or add later keys.
	salt []byte
	keys lineage.Lineage // verified, and contains RecipientKey; it has no steps if the file has none
}

// BodyHash computes the salted hash of a body for [Identity.SignReceipt]. Write the whole body to it.
type BodyHash struct {
	salt []byte
	sum  hash.Hash
	size int64
}

// NewBodyHash returns a hash with a new random salt.
func NewBodyHash() *BodyHash {
	salt := make([]byte, receiptSaltBytes)
	rand.Read(salt)
	return newBodyHash(salt)
}

func newBodyHash(salt []byte) *BodyHash {
	h := &BodyHash{salt: salt, sum: sha256.New()}
	h.sum.Write(codec.PAE(labelReceiptBody, salt))
	return h
}

// Write adds the next part of the body. It never fails.
func (h *BodyHash) Write(b []byte) (int, error) {
	h.size += int64(len(b))
	return h.sum.Write(b)
}

// Size returns how many bytes have been written.
func (h *BodyHash) Size() int64 { return h.size }

func hashSalt(salt []byte) [sha256.Size]byte { return sha256.Sum256(codec.PAE(labelReceiptSalt, salt)) }

// SignReceipt returns a signed copy of r for the body that was written to body. The receipt includes the identity's
// lineage, so the fingerprints of its former keys verify it too.
func (i *Identity) SignReceipt(r Receipt, body *BodyHash) (*Receipt, error) {
	r.Recipient, r.RecipientKey = i.name, i.public
	r.BodyBytes, r.bodyHash, r.saltHash = body.size, [sha256.Size]byte(body.sum.Sum(nil)), hashSalt(body.salt)
	r.At = time.UnixMilli(r.At.UnixMilli()).UTC()
	if err := r.check(); err != nil {
		return nil, malformed("receipt", err)
	}
	fields := r.appendFields(nil)
	r.signed, r.salt = append(fields, i.sign(labelReceipt, fields)...), body.salt
	r.keys, _ = lineage.Verify(i.Lineage(), i.public) // it may have none
	return &r, nil
}

// check returns an error if the receipt's time is out of range, or if a name or the recipient's key is invalid.
func (r *Receipt) check() error {
	if r.At.UnixMilli() < 0 || r.At.Year() > 9999 {
		return errors.New("the time is out of range")
	}
	if err := checkName(r.Mailbox); err != nil {
		return err
	}
	if err := checkName(r.Sender); err != nil {
		return err
	}
	return CheckIdentity(r.Recipient, r.RecipientKey)
}

// appendFields appends the encoding of the fields that the recipient signs.
func (r *Receipt) appendFields(dst []byte) []byte {
	dst = append(dst, receiptVersion)
	dst = append(append(append(dst, r.Cluster[:]...), r.MailboxID[:]...), r.MessageID[:]...)
	dst = codec.AppendU64(codec.AppendU64(dst, uint64(r.At.UnixMilli())), uint64(r.BodyBytes))
	dst = append(append(dst, r.bodyHash[:]...), r.saltHash[:]...)
	dst = append(append(dst, r.SenderKey[:]...), r.RecipientKey[:]...)
	for _, name := range []string{r.Mailbox, r.Sender, r.Recipient} {
		dst = codec.AppendBytes8(dst, []byte(name))
	}
	return dst
}

// parseSignedReceipt reads the signed part of a receipt, and verifies that the key in it has signed it.
func parseSignedReceipt(signed []byte) (*Receipt, error) {
	in := codec.NewReader(signed)
	if v := in.U8(); in.Err() == nil && v != receiptVersion {
		return nil, fmt.Errorf("receipt: %w: version %d", ErrUnsupported, v)
	}
	r := &Receipt{Cluster: in.Array16(), MailboxID: in.Array16(), MessageID: in.Array16(), signed: signed}
	at, size := in.U64(), in.U64()
	if max(at, size) > math.MaxInt64 {
		in.Fail(codec.ErrLimit)
	}
	r.At, r.BodyBytes = time.UnixMilli(int64(at)).UTC(), int64(size)
	r.bodyHash, r.saltHash, r.SenderKey, r.RecipientKey = in.Array32(), in.Array32(), in.Array32(), in.Array32()
	r.Mailbox, r.Sender, r.Recipient = string(in.Bytes8()), string(in.Bytes8()), string(in.Bytes8())
	signature := in.Take(signatureBytes)
	if err := in.Done(); err != nil {
		return nil, malformed("receipt", err)
	}
	if err := r.check(); err != nil {
		return nil, malformed("receipt", err)
	}
	if !verify(r.RecipientKey, signature, labelReceipt, signed[:len(signed)-signatureBytes]) {
		return nil, fmt.Errorf("receipt: %w", ErrSignature)
	}
	return r, nil
}

// VerifySigner checks that the identity with the given [Fingerprint] has signed the receipt. Case, spaces and hyphens
// in fingerprint do not matter.
//
// If the identity has been rekeyed, the fingerprint may be that of any key in the receipt's lineage; see
// [Receipt.WithLineage]. The fingerprint of a later key is accepted only if the receipt is dated at most a day after
// the signing key was replaced, and the error wraps [ErrExpired] otherwise. For any other identity, the error wraps
// [ErrIdentityMismatch]. It wraps [ErrMalformed] if fingerprint is not a fingerprint.
func (r *Receipt) VerifySigner(fingerprint string) error {
	wanted := normalizeFingerprint(fingerprint)
	if len(wanted) != 32 || strings.Trim(wanted, "abcdefghijklmnopqrstuvwxyz234567") != "" {
		return malformed("fingerprint", errors.New("it must have 32 characters from a to z and 2 to 7"))
	}
	is := func(key [32]byte) bool { return normalizeFingerprint(Fingerprint(key)) == wanted }
	if r.signed == nil {
		return fmt.Errorf("receipt: %w", ErrSignature)
	}
	if is(r.RecipientKey) {
		return nil
	}
	for _, step := range r.keys.Since(r.RecipientKey) {
		if is(step.To) && r.At.After(r.KeyReplaced().Add(formerSignsFor)) {
			return fmt.Errorf("receipt: the signing key had %w", ErrExpired)
		} else if is(step.To) {
			return nil
		}
	}
	for _, step := range r.keys.Steps {
		if is(step.From) {
			return nil
		}
	}
	return fmt.Errorf("receipt: %w", ErrIdentityMismatch)
}

// normalizeFingerprint returns a fingerprint in lower case, without hyphens and white space.
func normalizeFingerprint(text string) string {
	return strings.ToLower(strings.Join(strings.Fields(strings.ReplaceAll(text, "-", " ")), ""))
}

// KeyReplaced returns when the recipient replaced the key that signed the receipt. It returns the zero time if the
// receipt's lineage does not record that, which does not prove that the key is still in use.
func (r *Receipt) KeyReplaced() time.Time {
	if later := r.keys.Since(r.RecipientKey); later != nil {
		return fromMinutes(lineage.Replaced(later))
	}
	return time.Time{}
}

// VerifyBody reads body, and checks that it is the body of the acknowledged message. The error wraps [ErrWrongBody] if
// it is not, and [ErrNoSalt] if the receipt lacks its salt. Any other error is from body.
func (r *Receipt) VerifyBody(body io.Reader) error {
	if r.salt == nil {
		return ErrNoSalt
	}
	h := newBodyHash(r.salt)
	if _, err := io.Copy(h, io.LimitReader(body, min(r.BodyBytes, math.MaxInt64-1)+1)); err != nil {
		return err
	}
	if h.size != r.BodyBytes || !bytes.Equal(h.sum.Sum(nil), r.bodyHash[:]) {
		return ErrWrongBody
	}
	return nil
}

// WithoutSalt returns a copy of the receipt that still proves the delivery, but with which nobody can verify or guess
// the body. It still reveals the body's length.
func (r *Receipt) WithoutSalt() *Receipt {
	redacted := *r
	redacted.salt = nil
	return &redacted
}

// WithLineage returns a copy of the receipt with a newer lineage of its recipient, which leads to the key current; see
// [Identity.Lineage]. The fingerprint of current then verifies the receipt. The error wraps [ErrIdentityMismatch] if
// the key that signed the receipt is not in the lineage.
func (r *Receipt) WithLineage(steps []byte, current [32]byte) (*Receipt, error) {
	keys, err := lineage.Verify(steps, current)
	if err != nil || keys.Name != r.Recipient || current != r.RecipientKey && keys.Since(r.RecipientKey) == nil {
		return nil, fmt.Errorf("lineage: %w", ErrIdentityMismatch)
	}
	updated := *r
	updated.keys = keys
	return &updated, nil
}
