package ca

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// markTime returns a time that lies between all that has happened and all that follows. Certificates count in seconds.
func markTime() time.Time {
	time.Sleep(time.Minute)
	defer time.Sleep(time.Minute)
	return time.Now()
}

func TestTLSKeyIsRevokedOnlyIfReplacedUnderABlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, caDir := newTree(t)
		findRevoked := func(block time.Time) [][32]byte {
			return orPanic(OpenRegister(caDir).FindReplacedUnder(block, "shop", nil)).TLSKeys
		}
		beforeIssue := markTime()
		stolen := issueService(dir, "shop")
		block := markTime()
		if findRevoked(block) != nil {
			t.Error("a key without a successor is revoked")
		}
		orPanic(0, orPanic(stolen.Renew(caDir, true, 0)).Write(caDir))
		if keys := findRevoked(block); !slices.Equal(keys, [][32]byte{stolen.Key()}) {
			t.Errorf("%x are revoked instead of the stolen key", keys)
		}
		if findRevoked(beforeIssue) != nil || findRevoked(markTime()) != nil {
			t.Error("a block from before the key, or from after its replacement, revokes it")
		}
	})
}

func TestRoutineRekeyIsNotRevokedByAnEarlierBlock(t *testing.T) {
	for _, routine := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			o, _ := newOrganisation(t)
			former, next := newIdentityKey(), newIdentityKey()
			orPanic(o.SignName("shop", former, 0))
			block := markTime()
			want := [][32]byte{former}
			if routine {
				orPanic(0, o.NoteRoutineRekey("shop", next))
				want = nil
			}
			orPanic(o.SignName("shop", next, 0))

			revoked := orPanic(OpenRegister(o.dir).FindReplacedUnder(block, "shop", o))
			if !slices.Equal(revoked.IdentityKeys, want) {
				t.Errorf("routine=%t: %x are revoked", routine, revoked.IdentityKeys)
			}
		})
	}
}

func TestRestoreRetiresOnlyRevokedKeys(t *testing.T) {
	dir, caDir := newTree(t)
	stolen, honest := issueService(dir, "stolen"), issueService(dir, "honest")
	orPanic(0, OpenRegister(caDir).RetireRevoked(func(principal string, key [32]byte) bool {
		return principal == "stolen" && key == stolen.Key()
	}))

	r := OpenRegister(caDir)
	if !r.ForKey(stolen.Certificate).Retired || r.ForKey(honest.Certificate).Retired {
		t.Error("the stolen key would be renewed, or the other one would not")
	}
}
