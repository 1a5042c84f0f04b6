package envelope

import (
	"fmt"

	"github.com/sealmq/sealmq/internal/codec"
)

const consentVersion = 1

// SignReceiptConsent returns the owner's signed statement that its receivers shall sign receipts for the messages in a
// mailbox. A [Receipt] is evidence against its signer, so receivers require this statement and do not sign because a
// node tells them to. The statement includes the name, because an owner may have only a node's word for the id.
func (i *Identity) SignReceiptConsent(mailbox string, mailboxID [16]byte) []byte {
	b := []byte{consentVersion}
	return append(b, i.sign(labelReceiptConsent, []byte(mailbox), mailboxID[:], b)...)
}

// VerifyReceiptConsent verifies the result of [Identity.SignReceiptConsent] against the owner's public key.
func VerifyReceiptConsent(signed []byte, owner [32]byte, mailbox string, mailboxID [16]byte) error {
	r := codec.NewReader(signed)
	if version := r.U8(); r.Err() == nil && version != consentVersion {
		return fmt.Errorf("consent to receipts: %w: version %d", ErrUnsupported, version)
	}
	signature := r.Take(signatureBytes)
	if err := r.Done(); err != nil {
		return malformed("consent to receipts", err)
	}
	if !verify(owner, signature, labelReceiptConsent, []byte(mailbox), mailboxID[:], signed[:1]) {
		return fmt.Errorf("consent to receipts: %w", ErrSignature)
	}
	return nil
}
