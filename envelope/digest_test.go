package envelope

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
)

// Processes of different versions compare digests, so the derivation must not change.
func TestDigestFollowsItsSpecification(t *testing.T) {
	g := readGolden(t)
	r := newGoldenReceiver(t, g)
	session, err := r.accept(g.Session.Init)
	if err != nil {
		t.Fatal(err)
	}
	in, _ := parseSessionInit(g.Session.Init)
	epoch := r.keys[in.KeyID].key()
	exports, _ := decapsulate(epoch, in.enc, binding{r.mailbox, g.Name, r.owner.PublicKey()}.hpkeInfo(in.SessionHeader))
	context := string(codec.PAE("sealmq/digest-key/v1", g.Session.ID))
	salt, _ := exports.Export(context, 32)
	seed, _ := epoch.Bytes()
	key, _ := hkdf.Key(sha256.New, seed, salt, context, 32)
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("mark"))
	if got, want := session.Digest([]byte("mark")), mac.Sum(nil); !hmac.Equal(got[:], want) {
		t.Errorf("got %x, want %x", got, want)
	}
}
