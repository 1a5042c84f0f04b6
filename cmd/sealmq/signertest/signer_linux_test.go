package signertest

import (
	"bufio"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// complaint is what the signing program says when it fails.
const complaint = "the HSM does not answer"

// program passes each call to the test through two named pipes. It starts no other process, so a call costs little.
const program = `#!/bin/sh
read -r data
echo "$1 $2 $3 $data" >"$0.calls"
read -r answer <"$0.answers"
[ -n "$answer" ] || { echo "` + complaint + `" >&2; exit 1; }
echo "$answer"
`

// outage says which calls of one command fail. They count from 1, so the zero value fails none.
type outage struct {
	call    int
	lasting bool // all later calls fail too
}

func (o outage) String() string {
	if o.lasting {
		return fmt.Sprintf("from_%d", o.call)
	}
	return fmt.Sprintf("at_%d", o.call)
}

// signer is an HSM that has a key for every name.
type signer struct {
	path string // of the program

	mu     sync.Mutex
	outage outage
	calls  int // since the outage was set
}

// startSigner answers the calls of the program until the test ends.
func startSigner(t *testing.T) *signer {
	s := &signer{path: filepath.Join(t.TempDir(), "sign")}
	check(t, os.WriteFile(s.path, []byte(program), 0o700))
	calls, answers := openPipe(t, s.path+".calls"), openPipe(t, s.path+".answers")
	go func() {
		for lines := bufio.NewScanner(calls); lines.Scan(); {
			fmt.Fprintln(answers, base64.StdEncoding.EncodeToString(s.answerCall(lines.Text())))
		}
	}()
	return s
}

func openPipe(t *testing.T, path string) *os.File {
	check(t, syscall.Mkfifo(path, 0o600))
	pipe, err := os.OpenFile(path, os.O_RDWR, 0)
	check(t, err)
	t.Cleanup(func() { pipe.Close() })
	return pipe
}

// setOutage replaces the outage, and returns the number of calls since the last one was set.
func (s *signer) setOutage(next outage) (calls int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls, s.calls, s.outage = s.calls, 0, next
	return calls
}

// answerCall returns a public key or a signature, or nil for a call that fails.
func (s *signer) answerCall(line string) (answer []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls++
	if s.calls == s.outage.call || s.outage.lasting && s.calls > s.outage.call {
		return nil
	}
	words := strings.Split(line, " ")
	key := deriveKey(words[1], words[2])
	if words[0] == "public" {
		answer, _ = x509.MarshalPKIXPublicKey(key.Public())
		return answer
	}
	data, _ := base64.StdEncoding.DecodeString(words[3])
	hash := crypto.SHA256
	if words[2] == "ed25519" {
		hash = 0
	}
	answer, _ = key.Sign(rand.Reader, data, hash)
	return answer
}

func deriveKey(name, algorithm string) crypto.Signer {
	seed := sha256.Sum256([]byte(name))
	if algorithm == "ed25519" {
		return ed25519.NewKeyFromSeed(seed[:])
	}
	key, _ := ecdsa.ParseRawPrivateKey(elliptic.P256(), seed[:])
	return key
}
