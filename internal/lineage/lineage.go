// Package lineage verifies the facts about identity keys that nodes and clients must agree on: which key replaced
// which, which key signed a key record, and when that expires. It holds no private keys and decrypts nothing, so nodes
// may import it. It does not read the clock.
package lineage

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	version = 1
	// MaxSteps is the maximum number of key changes that an identity can prove. Older changes are dropped.
	MaxSteps = 8
	// MaxBytes is the length of the longest lineage.
	MaxBytes = 3 + 255 + MaxSteps*stepBytes

	stepBytes = 32 + 32 + 4 + 2*ed25519.SignatureSize

	labelStep = "sealmq/successor/v1"
	// LabelKeyRecord is the label under which key records are signed.
	LabelKeyRecord = "sealmq/key-record/v1"
	// LabelTTL is the label under which a TTL above 14 days is signed.
	LabelTTL = "sealmq/life/v1"
)

// Lineage lists the changes of an identity's key, the oldest first. The zero value has none.
type Lineage struct {
	Name  string
	Steps []Step
}

// Step is one key change. Both keys sign it, so that no key can falsely claim to succeed or precede another.
type Step struct {
	From, To     [32]byte
	Minute       uint32 // unix minutes, by the signers' clock
	ByFrom, ByTo [ed25519.SignatureSize]byte
}

// Signed returns what both keys sign.
func (s *Step) Signed(name string) []byte {
	return codec.PAE(labelStep, []byte(name), s.From[:], s.To[:], codec.AppendU32(nil, s.Minute))
}

// Marshal returns the bytes of the newest MaxSteps steps.
func (l Lineage) Marshal() []byte {
	steps := l.Steps[max(0, len(l.Steps)-MaxSteps):]
	b := append(codec.AppendBytes8([]byte{version}, []byte(l.Name)), byte(len(steps)))
	for _, s := range steps {
		b = codec.AppendU32(append(append(b, s.From[:]...), s.To[:]...), s.Minute)
		b = append(append(b, s.ByFrom[:]...), s.ByTo[:]...)
	}
	return b
}

var errInvalid = errors.New("not a lineage of this key")

// Verify parses a lineage, and checks that its signed steps lead to key without a gap or a cycle.
func Verify(b []byte, key [32]byte) (Lineage, error) {
	place := &verified[key[0]]
	last := place.Load()
	if last == nil || last.key != key || !bytes.Equal(last.encoded, b) {
		l, err := verifySteps(b, key)
		if err != nil {
			return l, err
		}
		last = &verifiedLineage{key, bytes.Clone(b), l}
		place.Store(last)
	}
	return Lineage{Name: last.lineage.Name, Steps: slices.Clone(last.lineage.Steps)}, nil
}

// verified has the last valid lineage for each value of a key's first byte. All mailboxes of an owner show the same
// lineage, and each of its steps has two signatures.
var verified [256]atomic.Pointer[verifiedLineage]

type verifiedLineage struct {
	key     [32]byte
	encoded []byte
	lineage Lineage
}

func verifySteps(b []byte, key [32]byte) (Lineage, error) {
	r := codec.NewReader(b)
	v, l, n := r.U8(), Lineage{Name: string(r.Bytes8())}, int(r.U8())
	if r.Err() != nil || v != version || n == 0 || n > MaxSteps || r.Len() != n*stepBytes {
		return Lineage{}, errInvalid
	}
	for i := range n {
		s := Step{r.Array32(), r.Array32(), r.U32(), [64]byte(r.Take(64)), [64]byte(r.Take(64))}
		l.Steps = append(l.Steps, s)
		signed := s.Signed(l.Name)
		if i > 0 && s.From != l.Steps[i-1].To || i == n-1 && s.To != key || l.Since(s.To) != nil ||
			!ed25519.Verify(s.From[:], signed, s.ByFrom[:]) || !ed25519.Verify(s.To[:], signed, s.ByTo[:]) {
			return Lineage{}, errInvalid
		}
	}
	return l, nil
}

// NameOf returns the name that a lineage claims, and verifies nothing.
func NameOf(b []byte) string {
	r := codec.NewReader(b)
	r.U8()
	return string(r.Bytes8())
}

// Since returns the steps from a former key to the current one, or nil if the key is not a former key.
func (l Lineage) Since(former [32]byte) []Step {
	if i := slices.IndexFunc(l.Steps, func(s Step) bool { return s.From == former }); i >= 0 {
		return l.Steps[i:]
	}
	return nil
}

// Replaced returns when the first key of some consecutive steps was replaced, in Unix minutes. That is the earliest of
// their times, because whoever has stolen a former key can sign steps with any time in front of it.
func Replaced(steps []Step) uint32 {
	return slices.MinFunc(steps, func(a, b Step) int { return cmp.Compare(a.Minute, b.Minute) }).Minute
}

// SignedRecord reports whether key signed a key record. It does not validate the record's contents.
func SignedRecord(key [32]byte, record []byte) bool {
	body := len(record) - ed25519.SignatureSize
	return body > 0 && ed25519.Verify(key[:], codec.PAE(LabelKeyRecord, record[:body]), record[body:])
}

// SignedTTL reports whether a key has signed the statement of a TTL for a mailbox.
func SignedTTL(key [32]byte, mailbox [16]byte, signed []byte) bool {
	body := len(signed) - ed25519.SignatureSize
	return body > 0 && ed25519.Verify(key[:], codec.PAE(LabelTTL, mailbox[:], signed[:body]), signed[body:])
}
