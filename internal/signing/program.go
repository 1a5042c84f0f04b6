package signing

import (
	"crypto"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/sys/external"
)

// Variable is the environment variable with the path of the signing program.
const Variable = "SEALMQ_SIGNER"

// Fault classifies an [Error].
type Fault int

// The ways in which the signing program fails.
const (
	Missing Fault = iota // there is no program that may be run
	Failed               // it has reported an error, or has not answered in time
	Wrong                // it has answered with something else than what was asked for
)

// Error is a failure of the signing program.
type Error struct {
	Fault  Fault
	Key    string // the name of the key
	Reason string
}

func (e *Error) Error() string {
	return fmt.Sprintf("the signing program cannot sign with the key %s: %s", e.Key, e.Reason)
}

// IsFailure reports whether an error comes from the signing program.
func IsFailure(err error) bool { return errors.As(err, new(*Error)) }

// findProgram is a variable so that a test can shorten the program's patience.
var findProgram = external.Find

// runProgram runs the signing program once, and returns its output.
func runProgram(input []byte, verb, name string, algorithm Algorithm) ([]byte, error) {
	path := os.Getenv(Variable)
	if path == "" {
		return nil, &Error{Missing, name, Variable + " is not set"}
	}
	program, unfit := findProgram(path)
	if unfit != nil && errors.Is(unfit.Err, fs.ErrNotExist) {
		return nil, &Error{Missing, name, path + " does not exist"}
	} else if unfit != nil {
		return nil, &Error{Missing, name, path + " " + unfit.Reason}
	}
	answer, err := program.Run(input, verb, name, string(algorithm))
	if err != nil {
		return nil, &Error{Failed, name, err.Error()}
	}
	return answer, nil
}

// askPublicKey returns the public key that the program has under a name.
func askPublicKey(name string, algorithm Algorithm) (crypto.PublicKey, error) {
	answer, err := runProgram(nil, "public", name, algorithm)
	if err != nil {
		return nil, err
	}
	public, err := parsePublicKey(answer)
	if err != nil {
		return nil, &Error{Wrong, name, "its output is not a public key in PEM or base64"}
	}
	if AlgorithmOf(public) != algorithm {
		return nil, &Error{Wrong, name, "the key is not of the type " + string(algorithm)}
	}
	return public, nil
}

// parsePublicKey reads a SubjectPublicKeyInfo in PEM or base64, or the bare bytes of an Ed25519 key in base64.
func parsePublicKey(answer []byte) (crypto.PublicKey, error) {
	if block, _ := pem.Decode(answer); block != nil {
		return x509.ParsePKIXPublicKey(block.Bytes)
	}
	decoded, err := base64.StdEncoding.AppendDecode(nil, answer)
	if err == nil && len(decoded) == ed25519.PublicKeySize {
		return ed25519.PublicKey(decoded), nil
	}
	return x509.ParsePKIXPublicKey(decoded)
}

// provenFor is how long a valid signature stands in for a probe.
const provenFor = time.Minute

// proofs has the last [proof] for each program and name of a key.
var proofs sync.Map

// proof says when the program has returned a valid signature for a public key.
type proof struct {
	public crypto.PublicKey
	at     time.Time
}

func proofKeyOf(k *Key) [2]string { return [2]string{os.Getenv(Variable), k.name} }

func noteProven(k *Key) { proofs.Store(proofKeyOf(k), proof{k.public, time.Now()}) }

func wasJustProven(k *Key) bool {
	last, _ := proofs.Load(proofKeyOf(k))
	p, found := last.(proof)
	return found && time.Since(p.at) < provenFor && HasPublicKey(k, p.public)
}
