package erasure

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/internal/atrest"
)

func TestOldKeysStayWhileAFileNeedsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.change(func() { n.oldSegment, n.oldTables, n.full = 3, 1, true })
		n.must(n.keys.Rotate())
		n.change(func() {})
		if s := n.keys.Status(); s.OldKeys == 0 || s.Obstacle != datadir.ErrNearlyFull.Error() || n.oldTables == 0 {
			t.Fatalf("with a full disk: %+v", s)
		}
		n.change(func() { n.full = false })
		if s := n.keys.Status(); s.OldKeys == 0 || n.oldTables > 0 || n.keys.OutdatedSegment() != 3 {
			t.Fatalf("with old segments: %+v", s)
		}
		n.change(func() { n.oldSegment = 0 })
		saved, err := datadir.ReadRings(&n.config)
		n.must(err)
		for _, ring := range saved.All() {
			if len(ring.Keys()) != 1 {
				t.Errorf("after the rotation, a ring on the disk has %d keys", len(ring.Keys()))
			}
		}
		n.dir.Close()
		reopened, err := datadir.Open(&n.config)
		n.must(err) // NODE must have been encrypted with the new key.
		reopened.Close()
	})
}

// Success tells the operator to destroy the former root key, so it needs a key that is new, or was so recently.
func TestRotateRootRefusesTheKeyInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		if n.keys.RotateRoot() == nil {
			t.Error("the key in use counts as new")
		}
		former := n.config
		n.config.RootKey, n.config.OldRootKey = former.RootKey+".new", former.RootKey
		n.must(atrest.NewKeyFile(n.config.RootKey))
		n.must(n.keys.RotateRoot())
		if _, err := datadir.ReadRings(&former); err == nil {
			t.Error("the former root key still decrypts the data keys")
		}
		n.must(n.keys.RotateRoot())
		n.keys.rootRotatedAt = time.Now().Add(-rootRetryWindow)
		if n.keys.RotateRoot() == nil {
			t.Error("the rotation can still be repeated a day later")
		}
	})
}
