package mailboxkeys

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
)

func TestImportReplacesNoKey(t *testing.T) {
	now := time.Now()
	key := func(n uint32) keystore.Key {
		return keystore.Key{EpochKey: surely(envelope.GenerateEpochKey(n, now, now.Add(EpochLength))), Published: 1,
			Replaced: now.Add(-2 * drainedAfter)}
	}
	own := key(2)
	here := &keystore.Ring{Keys: []keystore.Key{own}}
	clashes := adoptKeys(here, &keystore.Ring{Keys: []keystore.Key{key(1), key(2), key(3)}}, now)
	if !slices.Equal(clashes, []uint32{2}) || len(here.Keys) != 3 || here.Keys[1] != own {
		t.Fatalf("clashes %v, %d keys", clashes, len(here.Keys))
	}
	if now.Sub(here.Keys[0].Replaced) > drainedAfter {
		t.Error("a receiver would destroy an old key before its messages have come")
	}
}
