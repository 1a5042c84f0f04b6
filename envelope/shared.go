package envelope

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"github.com/sealmq/sealmq/internal/codec"
)

// Shared is a body with its options, sealed once for many mailboxes under a separate key. Each mailbox also gets a
// per-mailbox part, which is a message in the session with that mailbox. The part contains the key and the hash of the
// sealed body. Every recipient has the key, so the hash is what prevents one recipient from forging a body for the
// others.
type Shared struct {
	sealed []byte
	key    hidden[*sharedKey]
}

// sharedKey is the key of a shared body, and then its SHA-256.
type sharedKey [keyBytes + sha256.Size]byte

// aead returns AES-256-GCM under the key of a shared body.
func (k *sharedKey) aead() (cipher.AEAD, error) {
	block, err := aes.NewCipher(k[:keyBytes])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Share seals a body and its options for use with [SendSession.SealShared]. The result is always padded.
func Share(body []byte, options Options) (*Shared, error) {
	m := Message{Form: FormPadded, Body: body, Options: options}
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("sealing: %w", err)
	}
	key := new(sharedKey)
	rand.Read(key[:keyBytes])
	aead, err := key.aead()
	if err != nil {
		return nil, fmt.Errorf("sealing: %w", err)
	}
	_, size := m.plaintextLen(0)
	inside := m.appendPlaintext(make([]byte, 0, size+Overhead), 0)[:size]
	sealed := aead.Seal(inside[:0], nil, inside, codec.PAE(labelShared))
	sum := sha256.Sum256(sealed)
	copy(key[keyBytes:], sum[:])
	return &Shared{sealed, hide(key)}, nil
}

// Sealed returns the sealed body. The caller must not modify it.
func (s *Shared) Sealed() []byte { return s.sealed }

// SealShared is like [SendSession.Seal], but seals the per-mailbox part of a message with a [Shared] body. If form
// includes a signature, the signature also covers the shared body. The part also has [Options.InboxTag], because that
// differs between mailboxes.
func (s *SendSession) SealShared(dst, header []byte, form Form, shared *Shared, inboxTag [16]byte) ([]byte, error) {
	return s.Seal(dst, header, Message{Form: form, Options: Options{shared: shared.key(), InboxTag: inboxTag}})
}

// OpenShared is like [ReceiveSession.OpenInto] for a message with a [Shared] body. own is the per-mailbox part, and
// shared is the sealed body. dst must not overlap the other arguments.
func (s *ReceiveSession) OpenShared(o *Opened, dst, header, own, shared []byte, form Form) error {
	err := s.sealer.open(o, nil, header, own, form)
	if err == nil {
		err = o.openShared(dst, shared)
	}
	if err != nil {
		*o = Opened{}
		return fmt.Errorf("opening a message: %w", err)
	}
	return nil
}

// errOnlyOwnPart keeps an own part from passing for a message with an empty body.
var errOnlyOwnPart = fmt.Errorf("%w: the message was delivered without its shared body", ErrUnsupported)

// openShared replaces the content of an own part with that of its shared body.
func (o *Opened) openShared(dst, sealed []byte) error {
	key := o.shared
	switch {
	case len(sealed) > MaxSealedBytes:
		return fmt.Errorf("shared body: %w", ErrTooLarge)
	case key == nil || len(o.Body) > 0:
		return badSeal("message is not the per-mailbox part of a fan-out message")
	case sha256.Sum256(sealed) != [sha256.Size]byte(key[keyBytes:]):
		return badSeal("shared body does not match the hash that the sender sealed")
	}
	aead, err := key.aead()
	if err != nil {
		return err
	}
	opened, err := aead.Open(dst, nil, sealed, codec.PAE(labelShared))
	if err != nil {
		return badSeal("shared body")
	}
	content, inside := Opened{Form: FormPadded}, opened[len(dst):]
	if err := content.readPlaintext(inside, len(inside)); err != nil {
		return err
	}
	if content.Sequence != 0 || content.shared != nil {
		return badSeal("malformed content of the shared body")
	}
	content.InboxTag = o.InboxTag
	o.Body, o.Options = content.Body, content.Options
	return nil
}
