package envelope

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	// MaxErrorBytes is the maximum length of the text that [ReceiveSession.SealError] keeps.
	MaxErrorBytes = 510

	errorVersion = 1
	// errorBlock hides the exact length of a text, which could identify the error.
	errorBlock = 64
)

// deriveOwnerKey derives a session's key for errors or digests. It depends on the epoch's private key, so the sender
// cannot derive it. It also depends on the session's secret, so erasing a mailbox's session headers destroys it.
func deriveOwnerKey(label string, exports exporter, epoch *EpochKey, sessionID [16]byte,
) (hidden[[keyBytes]byte], error) {
	context := string(codec.PAE(label, sessionID[:]))
	secret, err := exports.Export(context, keyBytes)
	if err != nil {
		return nil, fmt.Errorf("exporting a key: %w", err)
	}
	defer clear(secret)
	seed := epoch.seed()
	defer clear(seed[:])
	key, err := hkdf.Key(sha256.New, seed[:], secret, context, keyBytes)
	if err != nil {
		return nil, fmt.Errorf("deriving a key: %w", err)
	}
	defer clear(key)
	return hide([keyBytes]byte(key)), nil
}

// errorAEAD returns the AES-256-GCM cipher that seals the error texts of this session's messages.
func (s *ReceiveSession) errorAEAD() (cipher.AEAD, error) {
	key := s.errorKey()
	defer clear(key[:])
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, fmt.Errorf("AES-256: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// errorAAD returns the additional data that binds a sealed error text to its message id and error code.
func errorAAD(message [16]byte, code uint32) []byte {
	return codec.PAE(labelError, message[:], codec.AppendU32(nil, code))
}

// SealError seals the text of the error with which a message of this session has failed. Only those who have the
// mailbox's keys can open the result; the message's sender cannot. message is the message's id, and code is the
// application's error code, which nodes see. Invalid UTF-8 is replaced, and the text is cut to [MaxErrorBytes].
func (s *ReceiveSession) SealError(message [16]byte, code uint32, text string) ([]byte, error) {
	aead, err := s.errorAEAD()
	if err != nil {
		return nil, err
	}
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) > MaxErrorBytes {
		text = strings.ToValidUTF8(text[:MaxErrorBytes], "")
	}
	inside := codec.AppendBytes16(nil, []byte(text))
	inside = append(inside, make([]byte, -len(inside)&(errorBlock-1))...)
	return aead.Seal([]byte{errorVersion}, nil, inside, errorAAD(message, code)), nil
}

// OpenError opens the result of [ReceiveSession.SealError] for the same message and code.
func (s *ReceiveSession) OpenError(message [16]byte, code uint32, sealed []byte) (string, error) {
	if len(sealed) == 0 {
		return "", malformed("error text", codec.ErrShort)
	}
	if sealed[0] != errorVersion {
		return "", fmt.Errorf("error text: %w: version %d", ErrUnsupported, sealed[0])
	}
	aead, err := s.errorAEAD()
	if err != nil {
		return "", err
	}
	inside, err := aead.Open(nil, nil, sealed[1:], errorAAD(message, code))
	if err != nil {
		return "", badSeal("error text")
	}
	r := codec.NewReader(inside)
	text := r.Bytes16(MaxErrorBytes)
	if r.Err() != nil || !isZero(r.Rest()) {
		return "", badSeal("malformed error text")
	}
	return string(text), nil
}
