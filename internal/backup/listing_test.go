package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// withHistory returns a site with a backup for each of ten days. The secrets of the first three are deleted. An entry
// of the ledger follows the backups, and another one is under the signer of a restored cluster.
func withHistory(t *testing.T) *site {
	s := newSite(t)
	s.now = s.now.Add(-10*day + time.Hour)
	for range 10 {
		s.bodies = append(s.bodies, []byte("more"))
		s.backUp()
		s.now = s.now.Add(day)
	}
	for _, name := range s.with(secretsDir)[:3] {
		delete(s.files, name)
	}
	s.enter("erased")
	own, ledger := s.o.Secret[0], s.o.Ledger
	next := own + 1
	for SignerOf([32]byte{next}).String() < SignerOf(s.o.Secret).String() { // Its files must come later in a listing.
		next++
	}
	s.signWith(next)
	s.enter("erased after a restore")
	s.signWith(own)
	s.o.Ledger = ledger
	return s
}

// earlyEnds are the ways in which a listing ends early in these tests.
func earlyEnds() map[string]func([]destination.Object) []destination.Object {
	ends := map[string]func([]destination.Object) []destination.Object{
		"at all secrets": func(all []destination.Object) []destination.Object {
			i := slices.IndexFunc(all, func(o destination.Object) bool { return strings.Contains(o.Name, secretsDir) })
			if i < 0 {
				return all
			}
			return all[:i]
		},
	}
	// SeaweedFS drops the rest of a directory, and goes on with the next one.
	ends["in each directory"] = func(all []destination.Object) []destination.Object {
		return slices.DeleteFunc(all, func(o destination.Object) bool {
			return strings.Contains(o.Name, secretsDir) || strings.Contains(o.Name, runDir)
		})
	}
	for _, n := range []int{1, 2, 5, 11, 30} {
		ends[fmt.Sprint("after ", n)] = func(all []destination.Object) []destination.Object {
			return all[:min(n, len(all))]
		}
	}
	return ends
}

func TestListingThatEndsEarlyChangesNoRestore(t *testing.T) {
	s := withHistory(t)
	for name, end := range earlyEnds() {
		s.end = end
		for _, number := range []uint64{0, 2, 4, 7} {
			c, err := s.restore(number, Head{}, s.keys...)
			if err != nil {
				t.Errorf("%s: backup %d: %v", name, number, err)
				continue
			}
			// Without a listing of the secrets, backup 2 has to take the first that have not expired.
			secrets := map[uint64][]uint64{0: {10}, 2: {4, 5}, 4: {4}, 7: {7}}[number]
			if !slices.Contains(secrets, c.secretsOf) || number == 0 && len(c.bodies) != len(s.bodies) ||
				!slices.ContainsFunc(c.ledger, func(e []byte) bool { return bytes.HasSuffix(e, []byte("restore")) }) {
				t.Errorf("%s: backup %d has the secrets of %d, and the ledger %q", name, number, c.secretsOf, c.ledger)
			}
		}
		if err := s.verify(Head{Backup: 10, Ledger: 1}); err != nil {
			t.Errorf("%s: verify says %v", name, err)
		}
	}
}

func TestListingThatEndsEarlyBreaksNoListedBackup(t *testing.T) {
	s := withHistory(t)
	for name, end := range earlyEnds() {
		s.end = end
		series, all := s.find(), []Restorable(nil)
		must(0, series.Each(t.Context(), func(l *List, err error) error {
			all = append(all, series.Restorable(l))
			return err
		}))
		LendSecrets(all, time.Now())
		if len(all) != 10 || slices.ContainsFunc(all, Restorable.Broken) || all[0].SecretsOf != 4 {
			t.Errorf("%s: %+v", name, all)
		}
	}
}

func TestListingThatEndsEarlyChangesNoPrune(t *testing.T) {
	for name, end := range earlyEnds() {
		s := withHistory(t)
		s.end = end
		p, err := s.listAll().Prune(t.Context(), Retention{Keep: 8 * day}, time.Now(), false)
		if err != nil || p.Backups != 2 || len(p.Kept) != 8 || slices.ContainsFunc(p.Kept, Restorable.Broken) {
			t.Errorf("%s: %+v, %v", name, p, err)
		}
		if left := len(s.with(secretsDir)); left != 6 {
			t.Errorf("%s: the secrets of %d backups are left", name, left)
		}
		s.end = nil
		for number := uint64(3); number <= 10; number++ {
			if _, err := s.restore(number, Head{}, s.keys...); err != nil {
				t.Errorf("%s: backup %d: %v", name, number, err)
			}
		}
	}
}

// The listing has no file of the run, and the manifest cannot be read for a moment. It must not pass for a stray file.
func TestPruneKeepsWhatAnUnreadManifestNeeds(t *testing.T) {
	s := withHistory(t)
	s.o.Fresh = s.now // No other backup needs the files of the first ten.
	s.backUp()
	s.backUp()
	tenth := must(s.find().Backup(t.Context(), 10, Head{}))
	s.end = func(all []destination.Object) []destination.Object {
		return slices.DeleteFunc(all, func(o destination.Object) bool {
			run, _ := runOf(strings.TrimPrefix(o.Name, s.prefix()))
			return run == tenth.Run
		})
	}
	s.fault = func(_, name string) error {
		if name == s.prefix()+tenth.name() {
			return errAway
		}
		return nil
	}
	_, err := s.listAll().Prune(t.Context(), Retention{Keep: 36 * time.Hour}, time.Now(), false)
	s.end, s.fault = nil, nil
	if _, failed := s.restore(10, Head{}, s.keys...); err == nil || failed != nil {
		t.Errorf("the prune says %v, and a restore %v", err, failed)
	}
}

func TestListingThatEndsEarlyFailsNoRun(t *testing.T) {
	for name, end := range earlyEnds() {
		s := withHistory(t)
		s.end, s.o.After = end, 10
		if l, err := s.finish(s.begin()); err != nil || l.Number != 11 {
			t.Errorf("%s: %+v, %v", name, l, err)
		}
		s.whole()
	}
}

// hideSecrets leaves the secrets of a signer out of all listings.
func (b *bucket) hideSecrets(signer Signer) {
	b.end = func(all []destination.Object) []destination.Object {
		return slices.DeleteFunc(all, func(o destination.Object) bool {
			return strings.Contains(o.Name, signer.String()+"/"+secretsDir)
		})
	}
}

func TestUnlistedSecretsCompleteNoErasure(t *testing.T) {
	b := inBucket(daily(t, 3))
	b.hideSecrets(b.find().Signer)
	if oldest := b.oldest(); oldest.UnixMilli() != SecretsUnknownMillis {
		t.Errorf("the oldest secrets are said to be from %v", oldest)
	}
}

func TestUnlistedSecretsOfAFormerSignerCountUntilTheyAreRemoved(t *testing.T) {
	b, former, formerTime := restoredSite(t)
	b.hideSecrets(former)
	if oldest := b.oldest(); oldest.After(formerTime) {
		t.Errorf("the oldest secrets are said to be from %v", oldest)
	}
	_, err := b.find().RemoveFormer(t.Context(), Former{Signer: former, Verified: 1}, b.now.Add(formerSilence), false)
	left := b.with(former.String() + "/" + secretsDir)
	if err != nil || len(left) > 0 || !b.oldest().After(formerTime) {
		t.Errorf("%v, and %q are left", err, left)
	}
}

func TestPruneNeedsAllFiles(t *testing.T) {
	s := withHistory(t)
	_, pruning := s.find().Prune(t.Context(), Retention{}, time.Now(), false)
	_, removing := s.find().RemoveLeftovers(t.Context(), true, time.Now(), false)
	if !errors.Is(pruning, errNotListed) || !errors.Is(removing, errNotListed) {
		t.Errorf("%v, and %v", pruning, removing)
	}
}

// distant is a destination whose reads take a tenth of a second.
type distant struct{ destination.Store }

func (d distant) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	time.Sleep(100 * time.Millisecond)
	return d.Store.Get(ctx, name, limit)
}

func TestLongLedgerIsReadInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), newSite(t)
		s.backUp()
		for i := range 1999 {
			s.o.Ledger.Entries = append(s.o.Ledger.Entries, fmt.Append(nil, i))
		}
		s.enter("the last one")
		series := must(Find(ctx, distant{s.memory}, SignerOf(s.o.Secret)))
		b := must(series.Open(ctx, must(series.Backup(ctx, 0, Head{})), s.keys))
		began := time.Now()
		entries := must(b.Ledger(ctx, Head{Ledger: 2000}))
		took := time.Since(began)
		if !slices.EqualFunc(entries, s.o.Ledger.Entries, bytes.Equal) || took > 7*time.Second {
			t.Errorf("%d entries took %v of virtual time", len(entries), took)
		}
	})
}
