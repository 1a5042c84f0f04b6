package envelope

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	statementVersion   = 1
	flagOrganisation   = 1 << 0 // the signature is the organisation's, not the identity's own
	maxPatterns        = 16
	maxStatementBytes  = 4608
	signatureBytes     = ed25519.SignatureSize
	maxValidityMinutes = uint32(MaxValidity / time.Minute)
)

// Statement binds a public key to a name for a limited period. An identity signs its own statement. The signature
// proves that the identity has the private key, but not that the name is genuine, so callers pin the name and key on
// first use. The format also allows a signature by an organisation, which this version refuses.
type Statement struct {
	NotBefore, NotAfter time.Time
	Key                 [32]byte
	Subject             string   // the identity's name
	Patterns            []string // mailbox names that an organisation allows the subject to own; otherwise empty
	Organisation        [8]byte  // key id of the signing organisation; zero for a self-signed statement

	raw []byte
}

// ParseStatement parses a statement and checks its format, but not its signature. Call [Statement.Verify] before you
// use the statement.
func ParseStatement(b []byte) (*Statement, error) {
	s := &Statement{raw: bytes.Clone(b)}
	if err := s.decode(); err != nil {
		return nil, malformed("identity statement", err)
	}
	return s, nil
}

// decode fills the statement from its raw bytes and checks its format, but not its signature.
func (s *Statement) decode() error {
	if len(s.raw) > maxStatementBytes {
		return codec.ErrLimit
	}
	r := codec.NewReader(s.raw)
	if v := r.U8(); r.Err() == nil && v != statementVersion {
		r.Fail(fmt.Errorf("%w: version %d", ErrUnsupported, v))
	}
	flags := r.U16()
	if flags&^flagOrganisation != 0 {
		r.Fail(fmt.Errorf("%w: flags %#x", ErrUnsupported, flags))
	}
	from, until := r.U32(), r.U32()
	s.NotBefore, s.NotAfter = fromMinutes(from), fromMinutes(until)
	s.Key = r.Array32()
	s.Subject = string(r.Bytes8())
	n := int(r.U8())
	if n > maxPatterns {
		r.Fail(codec.ErrLimit)
	}
	for range n {
		s.Patterns = append(s.Patterns, string(r.Bytes8()))
		if r.Err() != nil {
			break
		}
	}
	copy(s.Organisation[:], r.Take(8))
	r.Take(signatureBytes)
	if err := r.Done(); err != nil {
		return err
	}
	if from >= until || until-from > maxValidityMinutes {
		return fmt.Errorf("a validity of %d minutes is not allowed", int64(until)-int64(from))
	}
	if (flags&flagOrganisation != 0) == isZero(s.Organisation[:]) {
		return fmt.Errorf("organisation key id does not match the flags")
	}
	return s.checkFields()
}

// checkFields returns an error if the subject or a pattern is not a valid name, or if the key is weak.
func (s *Statement) checkFields() error {
	if err := checkName(s.Subject); err != nil {
		return err
	}
	for _, p := range s.Patterns {
		if err := checkName(p); err != nil {
			return err
		}
	}
	return checkIdentityKey(s.Key)
}

// Bytes returns a copy of the encoded statement with its signature.
func (s *Statement) Bytes() []byte { return bytes.Clone(s.raw) }

// Fingerprint returns the [Fingerprint] of the statement's key.
func (s *Statement) Fingerprint() string { return Fingerprint(s.Key) }

// Verify checks that the statement is signed by its own key and is valid at now. It cannot check that the name is
// genuine: compare Subject and Key with your pinned values.
func (s *Statement) Verify(now time.Time) error {
	if s.Organisation != [8]byte{} {
		return fmt.Errorf("identity statement: %w: signed by an organisation", ErrUnsupported)
	}
	if !s.isSelfSigned() {
		return fmt.Errorf("identity statement: %w", ErrSignature)
	}
	if err := checkWindow(now, s.NotBefore, s.NotAfter); err != nil {
		return fmt.Errorf("identity statement: %w", err)
	}
	return nil
}

// lastSigned is the last statement whose signature was good. The key records of an owner's mailboxes share a few.
var lastSigned atomic.Pointer[Statement]

// isSelfSigned reports whether the statement's signature verifies under its own key. It remembers the last valid
// statement, and does not verify that one again.
func (s *Statement) isSelfSigned() bool {
	if last := lastSigned.Load(); last != nil && last.Key == s.Key && bytes.Equal(last.raw, s.raw) {
		return true
	}
	body := len(s.raw) - signatureBytes
	if body < 0 || !verify(s.Key, s.raw[body:], labelStatement, s.raw[:body]) {
		return false
	}
	lastSigned.Store(&Statement{Key: s.Key, raw: bytes.Clone(s.raw)})
	return true
}

// appendStatement appends a statement that key signs about itself.
func appendStatement(dst []byte, key ed25519.PrivateKey, subject string, from, until uint32) []byte {
	start := len(dst)
	dst = append(dst, statementVersion)
	dst = codec.AppendU16(dst, 0)
	dst = codec.AppendU32(dst, from)
	dst = codec.AppendU32(dst, until)
	dst = append(dst, key.Public().(ed25519.PublicKey)...)
	dst = codec.AppendBytes8(dst, []byte(subject))
	dst = append(dst, 0)                  // no patterns: they mean something only if an organisation signed them
	dst = append(dst, make([]byte, 8)...) // no organisation
	return append(dst, ed25519.Sign(key, codec.PAE(labelStatement, dst[start:]))...)
}
