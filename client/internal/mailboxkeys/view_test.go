package mailboxkeys

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
)

// A restore can bring back a TTL that was signed several keys ago. Between the owner's new record and its new
// signature, senders must still give the whole TTL.
func TestTTLSignedByAFormerKey(t *testing.T) {
	const ttl = 90 * 24 * time.Hour
	began := time.Now().Add(-2 * org.Overlap)
	var keys []*envelope.Identity
	for i := range 4 {
		id, err := envelope.NewIdentity("ann")
		succeeds(t, err)
		if i > 0 {
			succeeds(t, id.Succeed(keys[i-1], began.Add(time.Duration(i)*org.Overlap*2/3)))
		}
		keys = append(keys, id)
	}
	signer := pinstore.NewClaim("ann", keys[3].PublicKey(), "ann", keys[3].Lineage())
	for i, want := range []time.Duration{0, ttl, ttl} {
		signed, err := keys[i].SignLife([16]byte{}, ttl)
		succeeds(t, err)
		r := View{Signer: &signer, At: time.Now()}
		if got := r.formerTTL(signed); got != want {
			t.Errorf("signed by key %d: the TTL is %v, want %v", i, got, want)
		}
	}
}
