package envelope

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"strings"
	"testing"
)

// cheap lets tests try many passphrases.
func cheap(t *testing.T) {
	before := defaultArgon2
	defaultArgon2 = argon2Params{8, 1, 1}
	t.Cleanup(func() { defaultArgon2 = before })
}

func TestSealedIdentity(t *testing.T) {
	cheap(t)
	id, err := NewIdentity("billing")
	if err != nil {
		t.Fatal(err)
	}
	passphrase := []byte("four words are enough")
	sealed, err := id.MarshalSealed(passphrase)
	if err != nil {
		t.Fatal(err)
	}
	if again, _ := id.MarshalSealed(passphrase); bytes.Equal(again, sealed) {
		t.Error("two files are equal: the salt or the nonce is not random")
	}
	if bytes.Contains(sealed, id.secret().key.Seed()) {
		t.Error("the seed is in the clear")
	}
	back, err := ParseSealedIdentity(sealed, passphrase)
	if err != nil || !bytes.Equal(back.Marshal(), id.Marshal()) {
		t.Fatalf("came back as %v, %v", back, err)
	}
	name, key, is, err := PublicIdentity(sealed)
	if name != "billing" || key != id.PublicKey() || !is || err != nil {
		t.Errorf("its public part: %s %x %v %v", name, key, is, err)
	}
	name, key, is, err = PublicIdentity(id.Marshal())
	if name != "billing" || key != id.PublicKey() || is || err != nil {
		t.Errorf("the public part of a plain one: %s %x %v %v", name, key, is, err)
	}
	if _, err := ParseSealedIdentity(sealed, []byte("four words are enougH")); !errors.Is(err, ErrPassphrase) {
		t.Errorf("another passphrase: %v", err)
	}
	if _, err := ParseIdentity(sealed); !errors.Is(err, ErrUnsupported) {
		t.Errorf("read as a plain one: %v", err)
	}
	if _, err := ParseSealedIdentity(id.Marshal(), passphrase); !errors.Is(err, ErrUnsupported) {
		t.Errorf("a plain one: %v", err)
	}
}

// No changed byte goes unnoticed, and none makes the program take much memory or time.
func TestSealedIdentityChanged(t *testing.T) {
	cheap(t)
	id, _ := NewIdentity("b")
	passphrase := []byte("four words are enough")
	sealed, err := id.MarshalSealed(passphrase)
	if err != nil {
		t.Fatal(err)
	}
	cost := bytes.Index(sealed, id.public[:]) + len(id.public)
	for i := range sealed {
		b := bytes.Clone(sealed)
		b[i] ^= 0x80
		if i >= cost && i < cost+9 { // the highest bit of these numbers is beyond the limits, others may be within
			if _, err := parseSealedIdentity(b); (i-cost)%4 == 0 && !errors.Is(err, ErrUnsupported) {
				t.Errorf("byte %d, a cost: %v", i, err)
			}
			continue
		}
		if _, err := ParseSealedIdentity(b, passphrase); err == nil {
			t.Errorf("byte %d may change", i)
		}
	}
	for n := range sealed {
		if _, err := ParseSealedIdentity(sealed[:n], passphrase); err == nil {
			t.Errorf("%d bytes are enough", n)
		}
	}
}

// A file that an earlier build made opens for ever.
func TestSealedIdentityGolden(t *testing.T) {
	text, err := os.ReadFile("testdata/identity_sealed.hex")
	if err != nil {
		t.Fatal(err)
	}
	b, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	want, _ := newIdentity("billing", bytes.Repeat([]byte{7}, 32))
	id, err := ParseSealedIdentity(b, []byte("correct horse battery staple"))
	if err != nil || !bytes.Equal(id.Marshal(), want.Marshal()) {
		t.Errorf("%v, %v", id, err)
	}
}
