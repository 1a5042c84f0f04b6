package ca

import (
	"errors"
	"os"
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
				orPanic(0, o.NoteRekey(Rekey{Name: "shop", Next: next, Routine: true}))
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

func TestOldBlockRevokesNoKeyOfARekey(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		newKeyAfter, rekeyAfter time.Duration
		byOldVersion, blockAnew bool
		isRevoked               bool
	}{
		"within the period":        {rekeyAfter: 30*day - time.Hour, isRevoked: true},
		"after the period":         {rekeyAfter: 30*day + time.Hour},
		"a late new TLS key":       {newKeyAfter: 100 * day, rekeyAfter: day, isRevoked: true},
		"a directory of 0.5.0":     {rekeyAfter: 100 * day, byOldVersion: true},
		"a young one of 0.5.0":     {rekeyAfter: day, byOldVersion: true, isRevoked: true},
		"a new block after an old": {rekeyAfter: 100 * day, blockAnew: true, isRevoked: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir, caDir := newTree(t)
			o, former, next := orPanic(CreateOrganisation(caDir)), newIdentityKey(), newIdentityKey()
			stolen := issueService(dir, "shop")
			orPanic(o.SignName("shop", former, 0))
			block := markTime()
			time.Sleep(c.newKeyAfter)
			fresh := orPanic(stolen.Renew(caDir, true, 0))
			orPanic(0, fresh.Write(caDir))
			time.Sleep(c.rekeyAfter)
			orPanic(0, orPanic(fresh.Renew(caDir, false, 0)).Write(caDir))
			if trace := traceFile(caDir, &fresh.Certificate); c.byOldVersion {
				orPanic(0, errors.Join(os.Truncate(trace, 0), os.Chtimes(trace, fresh.Issued, fresh.Issued)))
			}
			if c.blockAnew {
				block = markTime()
			}
			orPanic(0, o.NoteRekey(Rekey{Name: "shop", Next: next}))
			orPanic(o.SignName("shop", next, 0))

			if readNote(o.routineFileOf("shop", former)).Before(block) != c.isRevoked {
				t.Errorf("%s: version 0.5.0, which reads only the note, would disagree", name)
			}
			time.Sleep(100 * day)
			keys := orPanic(OpenRegister(caDir).FindReplacedUnder(block, "shop", o))
			if slices.Contains(keys.IdentityKeys, former) != c.isRevoked {
				t.Errorf("%s: %x are revoked", name, keys.IdentityKeys)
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
