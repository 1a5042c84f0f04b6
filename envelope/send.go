package envelope

import (
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// SendSession seals messages from one identity for one key epoch of a mailbox. It is safe for concurrent use. Never
// store or copy a SendSession. A new process must open new sessions.
type SendSession struct {
	// The fields that every message needs come first, together, because with many sessions little of each is in the
	// processor's caches.
	next         atomic.Uint64 // sequence number of the next message
	notAfterUnix int64
	now          func() time.Time
	sealer       sealer
	policy       Policy
	id           [16]byte
	header       SessionHeader

	init    []byte
	renewAt time.Time
}

// OpenSession opens a session to a mailbox for [DefaultSessionLifetime]. [KeyRecord.Verify] must have accepted rec.
// epoch is the number of one of the record's epochs, normally the one that [KeyRecord.Choose] returns.
func OpenSession(id *Identity, rec *KeyRecord, epoch uint32, now time.Time) (*SendSession, error) {
	return OpenSessionFor(id, rec, epoch, now, DefaultSessionLifetime)
}

// OpenSessionFor is like [OpenSession] with a custom lifetime of at most [MaxSessionLifetime]. The session expires no
// later than the record.
func OpenSessionFor(id *Identity, rec *KeyRecord, epoch uint32, now time.Time, lifetime time.Duration,
) (*SendSession, error) {
	s := new(SendSession)
	if err := s.Open(id, rec, epoch, now, lifetime); err != nil {
		return nil, err
	}
	return s, nil
}

// Open is like [OpenSessionFor], for callers that embed a session in a larger struct. s must be a zero SendSession, and
// must not be used after an error.
func (s *SendSession) Open(id *Identity, rec *KeyRecord, epoch uint32, now time.Time, lifetime time.Duration) error {
	if err := s.open(id, rec, epoch, now, lifetime); err != nil {
		return fmt.Errorf("opening a session: %w", err)
	}
	return nil
}

// open starts a session to the epoch with the given number in a verified key record. It performs the key agreement,
// builds the signed session header and derives the message key.
func (s *SendSession) open(id *Identity, rec *KeyRecord, number uint32, now time.Time, lifetime time.Duration) error {
	if err := rec.checkVerified(now); err != nil {
		return err
	}
	epoch, err := rec.Epoch(number)
	if err != nil {
		return err
	}
	s.header, err = newSessionHeader(rec, epoch, now, lifetime)
	if err != nil {
		return err
	}
	to := binding{rec.MailboxID, rec.Name, rec.owner.Key}
	enc, exports, err := encapsulate(epoch.Key, to.hpkeInfo(s.header))
	if err != nil {
		return err
	}
	s.policy, s.notAfterUnix, s.now = rec.Policy, s.header.NotAfter.Unix(), time.Now
	s.init, err = sealInit(id, to, s.header, enc, exports, now)
	if err != nil {
		return err
	}
	s.id = SessionID(rec.MailboxID, s.init)
	s.sealer, err = newSealer(exports, rec.MailboxID, s.id, id.public)
	if err != nil {
		return err
	}
	s.sealer.signer = id
	s.renewAt = pickRenewalTime(now, s.header.NotAfter)
	return nil
}

// newSessionHeader returns the clear part of a session header. The session expires after lifetime, or with the key
// record if that is earlier, rounded down to a minute.
func newSessionHeader(rec *KeyRecord, epoch EpochPublic, now time.Time, lifetime time.Duration) (SessionHeader, error) {
	if lifetime <= 0 || lifetime > MaxSessionLifetime {
		return SessionHeader{}, fmt.Errorf("session lifetime of %v: %w", lifetime, ErrTooLarge)
	}
	end := now.Add(lifetime)
	if until := rec.UsableUntil(); until.Before(end) {
		end = until
	}
	end = fromMinutes(toMinutes(end))
	if !end.After(now) {
		return SessionHeader{}, &RecordError{ErrExpired}
	}
	return SessionHeader{Suite: epoch.Suite, NotAfter: end, Epoch: epoch.Number, KeyID: epoch.ID()}, nil
}

// sealInit returns the session's header, which holds the sender's signed statement, sealed to the owner.
func sealInit(id *Identity, to binding, header SessionHeader, enc []byte, exports exporter, now time.Time,
) ([]byte, error) {
	aead, err := exportAEAD(exports, labelInitKey)
	if err != nil {
		return nil, err
	}
	statement := id.StatementAt(now)
	init := make([]byte, 0, sessionClearBytes+len(enc)+2+Overhead+minSessionSealed+len(statement))
	init = append(header.append(init), enc...)
	clear := init[:sessionClearBytes:sessionClearBytes]

	created := codec.AppendU64(nil, uint64(now.UnixMilli()))
	inside := append(append([]byte(nil), created...), statement...)
	inside = append(inside,
		id.sign(labelSessionSig, to.signedFields(clear, enc, sha256.Sum256(statement), created)...)...)
	init = codec.AppendU16(init, uint16(Overhead+len(inside)))
	return aead.Seal(init, nil, inside, to.initAAD(clear, enc)), nil
}

// pickRenewalTime draws a moment in the last tenth of a session's life, so that sessions opened together are not
// renewed together.
func pickRenewalTime(now, notAfter time.Time) time.Time {
	life := notAfter.Sub(now)
	var random [8]byte
	rand.Read(random[:])
	part := float64(binary.BigEndian.Uint64(random[:])>>11) / (1 << 53) // in [0, 1)
	return notAfter.Add(-time.Duration(float64(life) / 10 * part))
}

// Init returns a copy of the session header. A receiver needs the header to open any message of the session.
func (s *SendSession) Init() []byte { return append([]byte(nil), s.init...) }

// ID returns the session's id.
func (s *SendSession) ID() [16]byte { return s.id }

// Epoch returns the number of the epoch whose key the session is sealed to.
func (s *SendSession) Epoch() uint32 { return s.header.Epoch }

// KeyID returns the id of the key that the session is sealed to.
func (s *SendSession) KeyID() [8]byte { return s.header.KeyID }

// Policy returns the policy in the key record that the session was opened with.
func (s *SendSession) Policy() Policy { return s.policy }

// NotAfter returns the session's expiry time. From then on, Seal fails with [ErrSessionExhausted].
func (s *SendSession) NotAfter() time.Time { return s.header.NotAfter }

// RenewAt returns the time at which to open the next session. It is a random time in the last tenth of this session's
// lifetime, so that sessions that were opened together are not renewed together. This session remains usable until
// NotAfter.
func (s *SendSession) RenewAt() time.Time { return s.renewAt }

// Remaining returns how many more messages the session may seal.
func (s *SendSession) Remaining() int {
	return MaxSessionMessages - int(min(s.next.Load(), MaxSessionMessages))
}

// Seal encrypts msg and appends the result to dst. header must be the exact bytes of the clear header, and must specify
// msg.Form, because the receiver reads the form from the header. The spare capacity of dst must not overlap header or
// msg.
func (s *SendSession) Seal(dst, header []byte, msg Message) ([]byte, error) {
	if missing := s.policy.Form() &^ msg.Form; missing != 0 {
		return dst, fmt.Errorf("sealing: %w", ErrPolicy)
	}
	if err := msg.check(); err != nil {
		return dst, fmt.Errorf("sealing: %w", err)
	}
	if s.now().Unix() >= s.notAfterUnix {
		return dst, fmt.Errorf("sealing: %w", ErrSessionExhausted)
	}
	sequence := s.next.Add(1) - 1
	if sequence >= MaxSessionMessages {
		return dst, fmt.Errorf("sealing: %w", ErrSessionExhausted)
	}
	return s.sealer.seal(dst, header, sequence, &msg), nil
}

// sealer holds what sealing and opening messages of a session share.
type sealer struct {
	aead      hidden[cipher.AEAD] // under k_msg
	mailboxID [16]byte
	sender    [32]byte
	signer    *Identity // nil on the receiving side
}

// newSealer derives a session's message key from the HPKE exporter, bound to the session id and the sender's key.
func newSealer(e exporter, mailboxID, sessionID [16]byte, sender [32]byte) (sealer, error) {
	aead, err := exportAEAD(e, labelMessageKey, sessionID[:], sender[:])
	return sealer{aead: hide(aead), mailboxID: mailboxID, sender: sender}, err
}

// Format prints the session's id for every verb.
func (s *SendSession) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "envelope.SendSession(%x)", s.id) }
