package envelope

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// ReceiveSession opens the messages of one session, in any order and any number of times. It is safe for concurrent
// use.
type ReceiveSession struct {
	id      [16]byte
	header  SessionHeader
	created time.Time
	sender  *Statement
	sealer  sealer

	errorKey, digestKey hidden[[keyBytes]byte]
}

// AcceptSession decrypts and verifies the session header init. mailboxID is the id of the mailbox that the messages
// were sent to. name and owner come from that mailbox's key record. keys must return the private key with the given id,
// or nil if there is none. The epoch that keys receives is not authenticated yet, and is only a hint for the lookup.
//
// The caller must check [ReceiveSession.Sender]. AcceptSession proves which key opened the session, but not that the
// sender's name belongs to that key. The sender's statement must have been valid when the session was opened, at a time
// that the sender itself reports. The statement may have expired since then, because messages can wait for weeks.
func AcceptSession(init []byte, mailboxID [16]byte, name string, owner [32]byte,
	keys func(keyID [8]byte, epoch uint32) *EpochKey) (*ReceiveSession, error) {
	s, err := acceptSession(init, binding{mailboxID, name, owner}, keys)
	if err != nil {
		return nil, fmt.Errorf("accepting a session: %w", err)
	}
	return s, nil
}

// acceptSession finds the epoch key for a session header, performs the key agreement, verifies the sender's signature
// and derives the session's keys.
func acceptSession(init []byte, to binding, keys func([8]byte, uint32) *EpochKey) (*ReceiveSession, error) {
	in, err := parseSessionInit(init)
	if err != nil {
		return nil, err
	}
	key := keys(in.KeyID, in.Epoch)
	if key == nil || key.id != in.KeyID {
		return nil, ErrNoKey
	}
	if key.public.Number != in.Epoch || key.public.Suite != in.Suite {
		return nil, badSeal("epoch does not match the key")
	}
	exports, err := decapsulate(key.key(), in.enc, to.hpkeInfo(in.SessionHeader))
	if err != nil {
		return nil, badSeal("key agreement")
	}
	s := &ReceiveSession{id: SessionID(to.mailboxID, init), header: in.SessionHeader}
	if err := s.openInit(in, to, exports); err != nil {
		return nil, err
	}
	s.sealer, err = newSealer(exports, to.mailboxID, s.id, s.sender.Key)
	if err == nil {
		s.errorKey, err = deriveOwnerKey(labelErrorKey, exports, key, s.id)
	}
	if err == nil {
		s.digestKey, err = deriveOwnerKey(labelDigestKey, exports, key, s.id)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// openInit decrypts the sealed part of a session header, verifies the sender's statement and signature and the
// session's lifetime, and stores the sender and the time of creation in s.
func (s *ReceiveSession) openInit(in sessionInit, to binding, exports exporter) error {
	aead, err := exportAEAD(exports, labelInitKey)
	if err != nil {
		return err
	}
	inside, err := aead.Open(nil, nil, in.sealed, to.initAAD(in.clear, in.enc))
	if err != nil {
		return badSeal("session")
	}
	r := codec.NewReader(inside)
	created := r.Take(8)
	statement := r.Take(r.Len() - signatureBytes)
	signature := r.Take(signatureBytes)
	if r.Done() != nil {
		return badSeal("session is too short")
	}
	s.sender, err = ParseStatement(statement)
	if err != nil {
		return invalidContentError("sender", err)
	}
	if !verify(s.sender.Key, signature, labelSessionSig,
		to.signedFields(in.clear, in.enc, sha256.Sum256(statement), created)...) {
		return badSeal("session signature")
	}
	r = codec.NewReader(created)
	s.created = time.UnixMilli(int64(r.U64())).UTC()
	if err := s.sender.Verify(s.created); err != nil {
		return invalidContentError("sender", err)
	}
	if life := s.header.NotAfter.Sub(s.created); life <= 0 || life > MaxSessionLifetime {
		return badSeal("invalid session lifetime")
	}
	return nil
}

// ID returns the session's id.
func (s *ReceiveSession) ID() [16]byte { return s.id }

// Epoch returns the number of the epoch whose key the session was sealed to.
func (s *ReceiveSession) Epoch() uint32 { return s.header.Epoch }

// Created returns the time at which the sender claims to have opened the session.
func (s *ReceiveSession) Created() time.Time { return s.created }

// NotAfter returns the session's expiry time.
func (s *ReceiveSession) NotAfter() time.Time { return s.header.NotAfter }

// Sender returns the statement of the identity that opened the session. That identity has proved that it has the
// private key for the statement. The caller must check that the name belongs to the key, for example against a pinned
// key.
func (s *ReceiveSession) Sender() *Statement { return s.sender }

// Open decrypts and verifies a message. It appends the plaintext to dst, and the returned body and options point into
// the result. header must be the exact bytes of the clear header, and form must be the form that the header specifies.
// dst must not overlap header. It must not overlap sealed either, unless it is sealed[:0].
func (s *ReceiveSession) Open(dst, header, sealed []byte, form Form) (*Opened, error) {
	o := new(Opened)
	if err := s.OpenInto(o, dst, header, sealed, form); err != nil {
		return nil, err
	}
	return o, nil
}

// OpenInto is like [ReceiveSession.Open], but stores the result in o, which the caller can reuse. After an error, o is
// empty.
func (s *ReceiveSession) OpenInto(o *Opened, dst, header, sealed []byte, form Form) error {
	err := s.sealer.open(o, dst, header, sealed, form)
	if err == nil && o.shared != nil {
		err = errOnlyOwnPart
	}
	if err != nil {
		*o = Opened{}
		return fmt.Errorf("opening a message: %w", err)
	}
	return nil
}

// Format prints the session's id for every verb.
func (s *ReceiveSession) Format(f fmt.State, _ rune) {
	fmt.Fprintf(f, "envelope.ReceiveSession(%x)", s.id)
}
