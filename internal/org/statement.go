// Package org defines what an organisation signs: that a name has an identity key, and that a name may own some
// mailboxes. Nodes store these statements, and clients verify them against the organisation's public key, so that no
// node can put its own key in the place of another.
//
// The package reads no files and no clock, and decrypts nothing, so nodes may import it.
package org

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

const (
	version = 1
	// MaxLifetime is the longest time for which a statement is valid.
	MaxLifetime = 400 * 24 * time.Hour
	// lastMillis bounds the times in a statement to the year 9999.
	lastMillis = 253402300799999

	labelStatement = "sealmq/org-statement/v1"
	labelSuccessor = "sealmq/org-successor/v1"
)

// Kind says what a statement asserts.
type Kind uint8

// The kinds of statements.
const (
	Name  Kind = 1 // Subject has the identity key Key
	Title Kind = 2 // whoever matches Subject may own the mailboxes that match Resource
)

// Signer is the public key of an organisation.
type Signer struct {
	Key [32]byte
	// Endorsement is the signature with which the organisation's previous key has named Key as its successor, or nil.
	Endorsement []byte
}

// Endorse returns the signer for the key that replaces former.
func Endorse(former crypto.Signer, next [32]byte) (Signer, error) {
	endorsement, err := former.Sign(nil, codec.PAE(labelSuccessor, next[:]), crypto.Hash(0))
	return Signer{next, endorsement}, err
}

// SpeaksFor reports whether s is the key root, or its direct successor.
func (s Signer) SpeaksFor(root [32]byte) bool {
	return s.Key == root || s.Endorsement != nil &&
		ed25519.Verify(root[:], codec.PAE(labelSuccessor, s.Key[:]), s.Endorsement)
}

func (s Signer) append(dst []byte) []byte {
	return codec.AppendBytes8(append(dst, s.Key[:]...), s.Endorsement)
}

func readSigner(r *codec.Reader) Signer {
	s := Signer{Key: r.Array32()}
	switch b := r.Bytes8(); len(b) {
	case 0:
	case ed25519.SignatureSize:
		s.Endorsement = bytes.Clone(b)
	default:
		r.Fail(errors.New("the endorsement is not a signature"))
	}
	return s
}

// Statement is a signed name or a title. Its times have a precision of milliseconds.
type Statement struct {
	Kind     Kind
	Subject  string   // a name; in a title, it may be a pattern
	Key      [32]byte // of a name
	Resource string   // of a title: a mailbox, a pattern or [wire.OwnName]

	Since         time.Time // when the organisation first said this; renewals keep it
	Issued, Until time.Time

	Signer    Signer
	signature [ed25519.SignatureSize]byte

	// Ended is zero except in a past statement; see [Statement.MarshalPast]. It is not signed.
	Ended time.Time
}

// Sign signs s with the private key of s.Signer. It fails if [Parse] would refuse the result.
func (s *Statement) Sign(key crypto.Signer) error {
	signature, err := key.Sign(nil, s.signed(), crypto.Hash(0))
	if err != nil {
		return err
	}
	s.signature = [ed25519.SignatureSize]byte(signature)
	parsed, err := Parse(s.Marshal())
	if err == nil {
		*s = *parsed
	}
	return err
}

func (s *Statement) signed() []byte { return codec.PAE(labelStatement, s.appendBody(nil)) }

func (s *Statement) appendBody(dst []byte) []byte {
	dst = codec.AppendBytes8(s.appendTimes(append(dst, version, byte(s.Kind))), []byte(s.Subject))
	if s.Kind == Name {
		dst = append(dst, s.Key[:]...)
	} else {
		dst = codec.AppendBytes8(dst, []byte(s.Resource))
	}
	return s.Signer.append(dst)
}

func (s *Statement) appendTimes(dst []byte) []byte {
	return appendTime(appendTime(appendTime(dst, s.Since), s.Issued), s.Until)
}

// Marshal returns the encoded statement with its signature.
func (s *Statement) Marshal() []byte { return append(s.appendBody(nil), s.signature[:]...) }

// Parse parses a statement and checks its form, but not its signature.
func Parse(b []byte) (*Statement, error) {
	r := codec.NewReader(b)
	if v := r.U8(); r.Err() == nil && v != version {
		return nil, fmt.Errorf("the statement has the unknown version %d", v)
	}
	s := &Statement{Kind: Kind(r.U8()), Since: readTime(&r), Issued: readTime(&r), Until: readTime(&r)}
	if s.Subject = string(r.Bytes8()); s.Kind == Name {
		s.Key = r.Array32()
	} else {
		s.Resource = string(r.Bytes8())
	}
	s.Signer = readSigner(&r)
	copy(s.signature[:], r.Take(ed25519.SignatureSize))
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("the statement is malformed: %w", err)
	}
	return s, s.check()
}

func (s *Statement) check() error {
	switch {
	case s.Kind != Name && s.Kind != Title:
		return fmt.Errorf("the statement has the unknown kind %d", s.Kind)
	case wire.CheckPrincipal(s.Subject) != nil, strings.Contains(s.Subject, "/"), s.Kind == Name && s.ForMany():
		return fmt.Errorf("%+.80q is not the name of a service", s.Subject)
	case s.Kind == Title && s.Resource != wire.OwnName && wire.CheckPattern(s.Resource) != nil:
		return fmt.Errorf("%+.80q is neither a mailbox name nor a pattern", s.Resource)
	case s.Kind == Title && s.Resource == wire.OwnName && strings.HasSuffix(s.Subject, ">"):
		return fmt.Errorf("a title for %s cannot have a subject that ends in >", wire.OwnName)
	case s.Since.IsZero(), !s.Until.After(s.Issued), s.Until.Sub(s.Issued) > MaxLifetime:
		return errors.New("the statement must be valid for at most 400 days")
	}
	return nil
}

// Genuine reports whether the statement's own signer has signed it. That says nothing about who the signer is.
func (s *Statement) Genuine() bool {
	return ed25519.Verify(s.Signer.Key[:], s.signed(), s.signature[:])
}

// From reports whether the organisation with the key root has signed the statement. It may have expired.
func (s *Statement) From(root [32]byte) bool { return s.Signer.SpeaksFor(root) && s.Genuine() }

// ForMany reports whether the subject is a pattern.
func (s *Statement) ForMany() bool { return strings.ContainsAny(s.Subject, "*>") }

// About reports whether a name is the subject, or matches it.
func (s *Statement) About(name string) bool {
	return s.Subject == name || s.ForMany() && wire.Matches(s.Subject, name)
}

// Entitles reports whether s is a title that lets a name own a mailbox.
func (s *Statement) Entitles(name, mailbox string) bool {
	return s.Kind == Title && s.About(name) && wire.Covers(s.Resource, name, mailbox)
}

// SaysSame reports whether two statements differ at most in their times and signers.
func (s *Statement) SaysSame(other *Statement) bool {
	return s.Kind == other.Kind && s.Subject == other.Subject && s.Key == other.Key && s.Resource == other.Resource
}

// Due reports whether a third of the statement's lifetime has passed, as for certificates.
func (s *Statement) Due(now time.Time) bool {
	return now.After(s.Issued.Add(s.Until.Sub(s.Issued) / 3))
}

func appendTime(dst []byte, t time.Time) []byte {
	return codec.AppendUvarint(dst, uint64(max(t.UnixMilli(), 0)))
}

// readTime returns the zero time for 0.
func readTime(r *codec.Reader) time.Time {
	millis := r.Uvarint()
	if millis > lastMillis {
		r.Fail(codec.ErrLimit)
	}
	if millis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(millis)).UTC()
}
