// Package signing signs with keys that stay in a hardware security module (HSM) or a key management service (KMS). It
// reaches them through the operator's signing program, whose interface is in docs/operating/hsm.md.
//
// The package maintains these invariants:
//
//   - Only the environment names the program. A key file does not, so a replaced recovery kit cannot run code.
//   - Every signature is verified before it is returned.
//   - Every failure of the program is an [Error], which wraps nothing. No caller can take it for a missing key file.
package signing

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"regexp"

	"github.com/sealmq/sealmq/internal/codec"
)

// Algorithm is the type of a key, as the program is told it.
type Algorithm string

// The algorithms of the CAs and of the organisation.
const (
	P256    Algorithm = "p256"    // signs a SHA-256 digest
	Ed25519 Algorithm = "ed25519" // signs a whole message
)

// AlgorithmOf returns the algorithm of a public key, or "" if it has another one.
func AlgorithmOf(public crypto.PublicKey) Algorithm {
	switch public := public.(type) {
	case ed25519.PublicKey:
		return Ed25519
	case *ecdsa.PublicKey:
		if public.Curve == elliptic.P256() {
			return P256
		}
	}
	return ""
}

// BlockType is the type of the PEM block that stands in for the private key in a key file.
const BlockType = "SEALMQ EXTERNAL KEY"

const (
	nameHeader = "Name"
	labelProbe = "sealmq/key-probe/v1"
)

// A name becomes an argument of the program, and may come from a file, so it can be neither an option nor a path.
var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`)

// CheckName returns an error unless a key may have the name.
func CheckName(name string) error {
	if !validName.MatchString(name) {
		return errors.New("the name of a key has up to 63 letters, digits, - and _, and begins with a letter or digit")
	}
	return nil
}

// Key is a [crypto.Signer] whose private key only the signing program can use.
type Key struct {
	name   string
	public crypto.PublicKey
}

// Fetch asks the program for the key with a name, and checks that it can sign with it.
func Fetch(name string, algorithm Algorithm) (*Key, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	public, err := askPublicKey(name, algorithm)
	if err != nil {
		return nil, err
	}
	k := &Key{name, public}
	return k, k.signProbe()
}

// Parse returns the key that a block of the type [BlockType] names. It does not run the program.
func Parse(block *pem.Block) (*Key, error) {
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil || AlgorithmOf(public) == "" {
		return nil, errors.New("the public key is damaged")
	}
	name := block.Headers[nameHeader]
	return &Key{name, public}, CheckName(name)
}

// MarshalBlock returns the content of the key's file: its name and its public key.
func (k *Key) MarshalBlock() (*pem.Block, error) {
	der, err := x509.MarshalPKIXPublicKey(k.public)
	return &pem.Block{Type: BlockType, Headers: map[string]string{nameHeader: k.name}, Bytes: der}, err
}

// NameOf returns the name that the signing program has for a key, or "" if the private key is in memory.
func NameOf(key crypto.Signer) string {
	if k, is := key.(*Key); is {
		return k.name
	}
	return ""
}

// HasPublicKey reports whether a key has the given public key.
func HasPublicKey(key crypto.Signer, public crypto.PublicKey) bool {
	own, is := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return is && own.Equal(public)
}

// Public returns the public key.
func (k *Key) Public() crypto.PublicKey { return k.public }

// Sign has the program sign a SHA-256 digest with a P-256 key, or a message with an Ed25519 key.
func (k *Key) Sign(_ io.Reader, data []byte, _ crypto.SignerOpts) ([]byte, error) {
	input := append(base64.StdEncoding.AppendEncode(nil, data), '\n')
	answer, err := runProgram(input, "sign", k.name, AlgorithmOf(k.public))
	if err != nil {
		return nil, err
	}
	if signature := k.findValidSignature(data, answer); signature != nil {
		noteProven(k)
		return signature, nil
	}
	if err := k.comparePublicKey(); err != nil { // This is the likeliest cause.
		return nil, err
	}
	return nil, &Error{Wrong, k.name, "it returned a signature that is not valid"}
}

// findValidSignature returns the signature in the program's answer in Go's form, or nil if it is not valid.
func (k *Key) findValidSignature(data, answer []byte) []byte {
	signature, err := base64.StdEncoding.AppendDecode(nil, answer)
	if err != nil {
		return nil
	}
	switch public := k.public.(type) {
	case ed25519.PublicKey:
		if ed25519.Verify(public, data, signature) {
			return signature
		}
	case *ecdsa.PublicKey:
		for _, der := range [][]byte{signature, convertToDER(signature)} {
			if ecdsa.VerifyASN1(public, data, der) {
				return der
			}
		}
	}
	return nil
}

// convertToDER encodes an ECDSA signature that consists of its two numbers, as PKCS #11 returns it. It returns nil for
// one of another length.
func convertToDER(raw []byte) []byte {
	const half = 32
	if len(raw) != 2*half {
		return nil
	}
	der, _ := asn1.Marshal([]*big.Int{new(big.Int).SetBytes(raw[:half]), new(big.Int).SetBytes(raw[half:])})
	return der
}

// comparePublicKey returns an error unless the program still has this key under its name.
func (k *Key) comparePublicKey() error {
	public, err := askPublicKey(k.name, AlgorithmOf(k.public))
	if err == nil && !HasPublicKey(k, public) {
		return &Error{Wrong, k.name, "it has another key under that name"}
	}
	return err
}

// signProbe signs a random text whose label keeps it from being a certificate or a statement.
func (k *Key) signProbe() error {
	data := codec.PAE(labelProbe, []byte(rand.Text()))
	if AlgorithmOf(k.public) == P256 {
		digest := sha256.Sum256(data)
		data = digest[:]
	}
	_, err := k.Sign(nil, data, nil)
	return err
}

// Probe returns an error if a key is external, and the program does not have it or cannot sign with it. A command calls
// it before its first change. A key that has just signed is not probed again, so a batch pays for one probe.
func Probe(key crypto.Signer) error {
	k, is := key.(*Key)
	if !is || wasJustProven(k) {
		return nil
	}
	if err := k.comparePublicKey(); err != nil {
		return err
	}
	return k.signProbe()
}
