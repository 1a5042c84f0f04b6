package signing

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/sys/external"
)

// behaviourVariable makes the test binary a signing program, and says how that behaves.
const behaviourVariable = "SIGNING_TEST_BEHAVIOUR"

func TestMain(m *testing.M) {
	if behaviour := os.Getenv(behaviourVariable); behaviour != "" {
		actAsProgram(behaviour, os.Args[1], Algorithm(os.Args[3]))
		return
	}
	m.Run()
}

func deriveKey(algorithm Algorithm, seed byte) crypto.Signer {
	if algorithm == Ed25519 {
		return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, 32))
	}
	key, _ := ecdsa.ParseRawPrivateKey(elliptic.P256(), bytes.Repeat([]byte{seed}, 32))
	return key
}

func actAsProgram(behaviour, verb string, algorithm Algorithm) {
	key := deriveKey(algorithm, 1)
	data, _ := io.ReadAll(base64.NewDecoder(base64.StdEncoding, os.Stdin))
	switch behaviour {
	case "hangs":
		time.Sleep(time.Minute)
	case "fails":
		fmt.Fprintln(os.Stderr, "denied for the token", strings.Repeat("secret", 5))
		os.Exit(1)
	case "floods":
		fmt.Print(strings.Repeat("A", 1<<20))
		return
	case "is silent":
		return
	case "has another key":
		key = deriveKey(algorithm, 2)
	case "has another type":
		key, _ = ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	case "signs something else":
		data = make([]byte, 32)
	}
	answer, _ := x509.MarshalPKIXPublicKey(key.Public())
	switch private, isECDSA := key.(*ecdsa.PrivateKey); {
	case verb == "public" && behaviour == "uses other forms":
		_ = pem.Encode(os.Stdout, &pem.Block{Type: "PUBLIC KEY", Bytes: answer})
		return
	case verb == "public" && behaviour == "gives a bare key" && !isECDSA:
		answer = key.Public().(ed25519.PublicKey)
	case verb == "public":
	case isECDSA && behaviour == "uses other forms":
		r, s, _ := ecdsa.Sign(rand.Reader, private, data)
		answer = append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)
	case isECDSA:
		answer, _ = ecdsa.SignASN1(rand.Reader, private, data)
	default:
		answer, _ = key.Sign(nil, data, crypto.Hash(0))
	}
	fmt.Println(base64.StdEncoding.EncodeToString(answer))
}

func useProgram(t *testing.T, behaviour string) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(Variable, self)
	t.Setenv(behaviourVariable, behaviour)
	proofs.Clear()
	findProgram = func(path string) (*external.Program, *external.UnfitError) {
		if path != self {
			return external.Find(path)
		} else if behaviour == "hangs" {
			return &external.Program{Path: path, Patience: 50 * time.Millisecond}, nil
		}
		return &external.Program{Path: path, Patience: time.Minute}, nil
	}
	t.Cleanup(func() { findProgram = external.Find })
}

func TestKeySignsAfterItWasSaved(t *testing.T) {
	for _, behaviour := range []string{"works", "uses other forms", "gives a bare key"} {
		for _, algorithm := range []Algorithm{P256, Ed25519} {
			useProgram(t, behaviour)
			fetched, err := Fetch("prod-1", algorithm)
			if err != nil {
				t.Fatal(err)
			}
			block, _ := fetched.MarshalBlock()
			block, _ = pem.Decode(pem.EncodeToMemory(block))
			key, err := Parse(block)
			if err != nil || NameOf(key) != "prod-1" {
				t.Fatal(key, err)
			}
			template := &x509.Certificate{}
			if _, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key); err != nil {
				t.Errorf("%s, %s: %v", behaviour, algorithm, err)
			}
		}
	}
}

func TestFailuresOfTheProgram(t *testing.T) {
	for behaviour, want := range map[string]Error{
		"is not set":           {Fault: Missing, Reason: "is not set"},
		"is missing":           {Fault: Missing, Reason: "does not exist"},
		"is a directory":       {Fault: Missing, Reason: "is not an executable file"},
		"hangs":                {Fault: Failed, Reason: "no response within"},
		"fails":                {Fault: Failed, Reason: `"denied for the token ..."`},
		"floods":               {Fault: Wrong, Reason: "is not a public key"},
		"is silent":            {Fault: Wrong, Reason: "is not a public key"},
		"has another key":      {Fault: Wrong, Reason: "another key"},
		"has another type":     {Fault: Wrong, Reason: "is not of the type"},
		"signs something else": {Fault: Wrong, Reason: "not valid"},
	} {
		useProgram(t, behaviour)
		paths := map[string]string{"is not set": "", "is missing": t.TempDir() + "/x", "is a directory": t.TempDir()}
		if path, found := paths[behaviour]; found {
			t.Setenv(Variable, path)
		}
		for _, algorithm := range []Algorithm{P256, Ed25519} {
			key := &Key{"prod-1", deriveKey(algorithm, 1).Public()}
			_, unsigned := key.Sign(nil, bytes.Repeat([]byte{7}, 32), nil)
			for _, err := range []error{unsigned, Probe(key)} {
				got, is := errors.AsType[*Error](err)
				if !is || got.Fault != want.Fault || !strings.Contains(got.Reason, want.Reason) ||
					errors.Is(err, fs.ErrNotExist) {
					t.Errorf("the program %s, with %s: %v", behaviour, algorithm, err)
				}
			}
		}
	}
}

func TestKeyFileCannotPassOptionsOrPaths(t *testing.T) {
	block, _ := (&Key{public: deriveKey(P256, 1).Public()}).MarshalBlock()
	for _, name := range []string{"", "--help", "../x", "a b", "a;b", "a\x1b", strings.Repeat("a", 64)} {
		block.Headers[nameHeader] = name
		if _, err := Parse(block); err == nil {
			t.Errorf("the name %q is accepted", name)
		}
	}
}
