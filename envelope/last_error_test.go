package envelope

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

func TestErrorText(t *testing.T) {
	p := newParties(t, time.Now(), PolicySealed)
	init, id := p.open(t).Init(), [16]byte{7}
	stored := p.key.Marshal()
	worker, reader := p.mustAccept(t, init), p.mustAccept(t, init)
	if !bytes.Equal(p.key.Marshal(), stored) {
		t.Fatal("accepting a session has changed the epoch key")
	}
	long := strings.Repeat("x", MaxErrorBytes-1)
	for _, c := range []struct {
		text, want string
		size       int
	}{
		{"", "", 93}, {"card declined", "card declined", 93}, {"a\xffb", "a\uFFFDb", 93},
		{long[:62], long[:62], 93}, {long[:63], long[:63], 157}, {long + "ä", long, 541},
	} {
		sealed, err := worker.SealError(id, 402, c.text)
		if err != nil || len(sealed) != c.size {
			t.Fatalf("%.20q is sealed to %d bytes, want %d: %v", c.text, len(sealed), c.size, err)
		}
		if got, err := reader.OpenError(id, 402, sealed); err != nil || got != c.want {
			t.Errorf("%.20q opens as %.20q: %v", c.text, got, err)
		}
	}
	sealed, _ := worker.SealError(id, 402, "card declined")
	_, err := reader.OpenError([16]byte{8}, 402, sealed)
	wantError(t, "another message", err, ErrBadSeal)
	_, err = reader.OpenError(id, 403, sealed)
	wantError(t, "another code", err, ErrBadSeal)
	_, err = p.mustAccept(t, p.open(t).Init()).OpenError(id, 402, sealed)
	wantError(t, "another session", err, ErrBadSeal)
	eachChange(sealed, func(what string, changed []byte) {
		if _, err := reader.OpenError(id, 402, changed); err == nil {
			t.Errorf("%s: it opens", what)
		}
	})
}

// The vector opens with this package, and with a key that is derived as the reference describes.
func TestErrorVector(t *testing.T) {
	var v struct {
		ID     hexed `json:"message_id"`
		Code   uint32
		Text   string
		Sealed hexed
	}
	file, err := os.ReadFile("testdata/error.json")
	if err != nil || json.Unmarshal(file, &v) != nil {
		t.Fatal("cannot read the vector", err)
	}
	g := readGolden(t)
	r := newGoldenReceiver(t, g)
	session, err := r.accept(g.Session.Init)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := session.OpenError([16]byte(v.ID), v.Code, v.Sealed); err != nil || got != v.Text {
		t.Errorf("got %q: %v", got, err)
	}
	in, _ := parseSessionInit(g.Session.Init)
	epoch := r.keys[in.KeyID].key()
	exports, _ := decapsulate(epoch, in.enc, binding{r.mailbox, g.Name, r.owner.PublicKey()}.hpkeInfo(in.SessionHeader))
	context := string(codec.PAE("sealmq/error-key/v1", g.Session.ID))
	salt, _ := exports.Export(context, 32)
	seed, _ := epoch.Bytes()
	key, _ := hkdf.Key(sha256.New, seed, salt, context, 32)
	block, _ := aes.NewCipher(key)
	gcm, _ := cipher.NewGCMWithRandomNonce(block) // FIPS mode allows no other
	got, err := gcm.Open(nil, nil, v.Sealed[1:], codec.PAE("sealmq/error/v1", v.ID, []byte{0, 0, 1, 146}))
	want := make([]byte, 64)
	if copy(want, append([]byte{0, byte(len(v.Text))}, v.Text...)); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the plaintext is %x: %v", got, err)
	}
}
