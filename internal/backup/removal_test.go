package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// bucket is a destination with versions and dates.
type bucket struct {
	*site
	hidden   map[string]bool      // names behind a delete marker
	written  map[string]time.Time // see stamp
	unlisted bool                 // versions may not be listed
	hides    bool                 // a delete only hides
}

func inBucket(s *site) *bucket {
	b := &bucket{site: s, hidden: map[string]bool{}, written: map[string]time.Time{}}
	b.stamp()
	return b
}

func (b *bucket) listAll() *Series { return withAllFiles(b.t, b.find()) }

// stamp dates all new files with the site's time.
func (b *bucket) stamp() {
	for name := range b.files {
		if b.written[name].IsZero() {
			b.written[name] = b.now
		}
	}
}

func (b *bucket) hide(names ...string) {
	for _, name := range names {
		b.hidden[name] = true
		delete(b.files, name)
	}
}

func (b *bucket) List(ctx context.Context, prefix string, within ...destination.Range) ([]destination.Object, error) {
	objects, err := b.memory.List(ctx, prefix, within...)
	for i := range objects {
		objects[i].Written = b.written[objects[i].Name]
	}
	return objects, err
}

func (b *bucket) ListVersions(_ context.Context, prefix string, within ...destination.Range) (
	all []destination.History, _ error) {
	if b.unlisted {
		return nil, destination.ErrVersionsUnknown
	}
	for _, name := range slices.Sorted(maps.Keys(b.hidden)) {
		if strings.HasPrefix(name, prefix) && destination.InRanges(within, name) {
			all = append(all, destination.History{Name: name, Versions: 1, Size: 1, Hidden: true})
		}
	}
	return all, nil
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	err := b.memory.Delete(ctx, name)
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil && b.hides {
		b.hide(name)
	} else if err == nil {
		delete(b.hidden, name)
	}
	return err
}

func (b *bucket) find() *Series { return must(Find(b.t.Context(), b, SignerOf(b.o.Secret))) }

// oldest makes a backup, and returns what its run says of the oldest secrets.
func (b *bucket) oldest() time.Time {
	r := must(b.begin())
	must(b.finish(r, nil))
	b.stamp()
	r.series.store = b
	oldest, _ := r.EndSecrets(b.t.Context(), b.now)
	return oldest
}

// become goes on an hour later under a signer, which is set up if it is new.
func (b *bucket) become(secret byte) Signer {
	b.now, b.o.Secret = b.now.Add(time.Hour), [32]byte{secret}
	if len(b.with(b.prefix())) == 0 {
		b.files[b.prefix()+initPrefix+NewID(b.now).String()] = []byte{1}
	}
	b.stamp()
	return SignerOf(b.o.Secret)
}

// fail makes a run that writes a part and a body of its own, and ends there.
func (b *bucket) fail() *Run {
	b.bodies = append(b.bodies, make([]byte, 1000))
	r := must(b.begin())
	r.parted = r.parted.Add(-partEvery)
	if err := errors.Join(b.writeBodies(r), r.writes.Wait()); err != nil {
		b.t.Fatal(err)
	}
	r.Close()
	b.stamp()
	return r
}

func (s *site) refuseDeletes(err error) {
	s.fault = func(verb, _ string) error {
		if verb == "delete" {
			return err
		}
		return nil
	}
}

func TestPruneTellsALockFromARefusal(t *testing.T) {
	s := daily(t, 9)
	s.refuseDeletes(fmt.Errorf("%w: AccessDenied", destination.ErrRefused))
	p := must(s.listAll().Prune(t.Context(), Retention{Keep: day}, time.Now(), false))
	if p.Failure == nil || !strings.Contains(p.Failure.Error(), "AccessDenied") || p.Locked != 0 || p.Secrets != 3 {
		t.Errorf("without the permission: %+v", p.Removed)
	}
	s.refuseDeletes(errors.Join(destination.ErrRefused, destination.ErrLocked))
	if p := must(s.listAll().Prune(t.Context(), Retention{Keep: day}, time.Now(), false)); p.Failure != nil ||
		p.Locked != 10 {
		t.Errorf("under a lock: %+v", p.Removed)
	}
}

func TestHiddenSecretsAreNotDestroyed(t *testing.T) {
	b := inBucket(daily(t, 9))
	b.hide(b.with(secretsDir)[:5]...)
	b.refuseDeletes(destination.ErrRefused)
	if oldest := b.oldest(); b.now.Sub(oldest) < 8*day {
		t.Errorf("the oldest secrets are said to be from %v", oldest)
	}
	b.fault, b.unlisted = nil, true
	if oldest := b.oldest(); oldest.UnixMilli() != SecretsUnknownMillis {
		t.Errorf("without a list of versions, the oldest secrets are said to be from %v", oldest)
	}
	prune := func() Pruned {
		return must(b.listAll().Prune(t.Context(), Retention{Keep: 30 * day}, time.Now(), false))
	}
	if p := prune(); !errors.Is(p.Failure, destination.ErrVersionsUnknown) {
		t.Errorf("without a list of versions: %+v", p.Removed)
	}
	b.unlisted, b.hides = false, true
	if p := prune(); p.Failure == nil || p.Files != 0 || p.Secrets != 3 {
		t.Errorf("where a delete only hides: %+v", p.Removed)
	}
	b.hides = false
	if p := prune(); p.Failure != nil || p.Files != 3 || len(b.hidden) != 2 {
		t.Errorf("%+v, and %d stay hidden", p.Removed, len(b.hidden))
	}
}

func TestPruneSaysWhatCanBeRestored(t *testing.T) {
	s := daily(t, 9)
	delete(s.files, s.with("/summary-")[5])
	delete(s.files, s.with(secretsDir)[6])
	for _, dry := range []bool{true, false} {
		kept := must(s.listAll().Prune(t.Context(), Retention{Keep: 30 * day}, time.Now(), dry)).Kept
		if len(kept) != 9 || kept[0].SecretsOf != 4 || !kept[0].SecretsTime.Equal(kept[3].Time) {
			t.Fatalf("%+v", kept)
		}
		for _, r := range kept {
			if c, err := s.restore(r.Number, Head{}, s.keys...); r.Broken() != (err != nil) ||
				!dry && err == nil && c.secretsOf != r.SecretsOf {
				t.Errorf("%+v, but a restore takes the secrets of %d: %v", r, c.secretsOf, err)
			}
		}
	}
}

func TestClockThatWasAheadExtendsNoSecrets(t *testing.T) {
	s := newSite(t)
	right := s.now.Add(-7 * day)
	s.now = right.Add(365 * day)
	ahead := s.backUp().Run.String()
	for s.now = right; s.now.Before(time.Now().Add(-time.Hour)); s.now = s.now.Add(3 * day) {
		s.backUp()
	}
	if must(s.listAll().Prune(t.Context(), Retention{Keep: 30 * day},
		time.Now(), false)); len(s.with(secretsDir+ahead)) > 0 {
		t.Error("the secrets stay")
	}
	s.allWhole()
	if must(s.listAll().Prune(t.Context(), Retention{Keep: day}, time.Now(), false)); len(s.with(ahead)) > 0 {
		t.Errorf("%q stay", s.with(ahead))
	}
	s.whole()
}

func TestLeftoversGoUnlessARunMayNeedThem(t *testing.T) {
	b := inBucket(newSite(t))
	b.fail()
	b.backUp() // builds on that run
	files := len(b.files)
	failed := b.fail().list.Run.String()
	remove := func(s *Series, idle bool, after time.Duration) Leftovers {
		return must(s.RemoveLeftovers(t.Context(), idle, b.now.Add(after), false))
	}
	if left := remove(b.listAll(), false, time.Minute); left.Files > 0 || left.Spared < 1000 {
		t.Errorf("of a run that may be at work: %+v", left)
	}
	// A run begins just before the parts go.
	series, before := b.listAll(), maps.Clone(b.files)
	next, err := b.begin()
	begun := b.files
	b.files, b.fault = before, func(verb, _ string) error {
		if verb == "delete" {
			maps.Copy(b.files, begun)
		}
		return nil
	}
	left := remove(series, true, 0)
	if b.fault = nil; reused(must(b.finish(next, err))) < 2000 || left.Spared < 1000 {
		t.Errorf("beside a run: %+v", left)
	}
	b.whole()

	// Its list is lost, and may be brought back.
	delete(b.files, b.with(listDir)[1])
	if b.stamp(); remove(b.listAll(), false, day).Files > 0 {
		t.Error("a run with a summary passes for one that has failed")
	}
	delete(b.files, b.with(next.list.Run.String() + "/summary-")[0])
	if remove(b.listAll(), false, 2*runSilence); len(b.with(failed)) > 0 || len(b.files) != files-1 { // less a part
		t.Errorf("%d files of %d are left", len(b.files), files)
	}
	b.allWhole()
}

func TestRunMakesRoom(t *testing.T) {
	b := inBucket(newSite(t))
	b.backUp()
	files, first := len(b.files), b.fail().o
	last := b.fail().o
	if left := must(MakeRoom(t.Context(), b, first, 1)); left.Files > 0 {
		t.Errorf("a run that was overtaken deletes %+v", left)
	}
	if _, err := MakeRoom(t.Context(), b, last, 2); !errors.Is(err, ErrOlder) {
		t.Errorf("where a list is lost: %v", err)
	}
	if must(MakeRoom(t.Context(), b, last, 1)); len(b.files) != files {
		t.Errorf("%d files of %d are left", len(b.files), files)
	}
	b.allWhole()
}

// restoredSite has a backup and an entry of the ledger by signer 1, and then a backup by signer 2.
func restoredSite(t *testing.T) (b *bucket, former Signer, formerTime time.Time) {
	b = inBucket(newSite(t))
	clear(b.files)
	former = b.become(1)
	formerTime = b.oldest()
	b.enter("an erasure")
	b.stamp()
	b.o.Ledger.Entries = nil
	b.become(2)
	b.oldest()
	return b, former, formerTime
}

func (b *bucket) remove(f Former) error {
	_, err := b.find().RemoveFormer(b.t.Context(), f, b.now, false)
	return err
}

func (b *bucket) refuses(f Former, why string) {
	b.t.Helper()
	files := len(b.files)
	if err := b.remove(f); err == nil || !strings.Contains(err.Error(), why) || len(b.files) != files {
		b.t.Errorf("not refused with %q: %v", why, err)
	}
}

func TestFormerSignerCountsUntilItIsRemoved(t *testing.T) {
	b, former, formerTime := restoredSite(t)
	if newer, found := must(Find(t.Context(), b, former)).NewerSigner(); !found || newer.Signer != b.find().Signer {
		t.Errorf("the newer signer is %+v", newer)
	}
	if _, found := b.find().NewerSigner(); found {
		t.Error("the former signer passes for a newer one")
	}
	b.hide(b.with(former.String() + "/" + secretsDir)...)
	if !b.oldest().Equal(formerTime) || !slices.Equal(must(b.find().FormerSecrets(t.Context())), []Signer{former}) {
		t.Error("the former signer's secrets do not count")
	}
	b.refuses(Former{Signer: b.find().Signer, Verified: 1}, "current signer")
	b.refuses(Former{Signer: former}, "no verified backup")
	b.refuses(Former{Signer: former, Verified: 9}, "no longer intact")
	b.refuses(Former{Signer: Signer{9}, Verified: 1}, ErrForeign.Error())
	b.refuses(Former{Signer: former, Verified: 1}, "may be the real cluster") // between two of its backups
	_, err := b.find().RemoveFormer(t.Context(), Former{Signer: former, Verified: 1}, b.now.Add(formerSilence), false)
	if err != nil || !b.oldest().After(formerTime) {
		t.Errorf("its secrets still count: %v", err)
	}
	if c := must(b.restore(0, Head{}, b.keys...)); len(c.ledger) != 1 || len(b.with(former.String())) != 1 {
		t.Errorf("a restore applies %q, and %q stay", c.ledger, b.with(former.String()))
	}
	b.whole()
}

func TestRehearsalBesideTheRealCluster(t *testing.T) {
	b, living, _ := restoredSite(t)
	rehearsal := b.find().Signer
	b.enter("an erasure in the rehearsal")
	b.stamp()
	b.become(1)
	if oldest := b.oldest(); oldest.UnixMilli() != SecretsUnknownMillis {
		t.Errorf("the rehearsal's secrets count only for erasures after %v", oldest)
	}
	b.become(2)
	b.refuses(Former{Signer: living, Verified: 1}, "after the newest verified backup")
	b.oldest()
	b.refuses(Former{Signer: living, Verified: 2}, "may be the real cluster")
	b.refuses(Former{Signer: living, Verified: 2, Rehearsal: true}, "may be the real cluster")
	if _, err := b.find().RemoveFormer(t.Context(), Former{Signer: living, Verified: 2}, b.now.Add(formerSilence),
		true); err != nil {
		t.Errorf("when it has long been silent: %v", err)
	}
	b.become(1)
	b.oldest()
	b.refuses(Former{Signer: rehearsal, Verified: 3}, "add --rehearsal")
	err := b.remove(Former{Signer: rehearsal, Verified: 3, Rehearsal: true})
	if left := b.with(rehearsal.String()); err != nil || len(left) > 0 {
		t.Errorf("%q stay: %v", left, err)
	}
}

// Whoever can sign a list, but may not delete, must not get a prune to delete for them.
func TestBackdatedBackupsEndNoOthers(t *testing.T) {
	s := daily(t, 3)
	s.now = s.now.Add(-365 * day)
	s.backUp()
	s.backUp()
	if p := must(s.listAll().Prune(t.Context(), Retention{Keep: 15 * day}, time.Now(), false)); len(p.Kept) != 5 ||
		p.Kept[0].SecretsOf != 1 {
		t.Errorf("%+v", p)
	}
}

// Stray files can keep a real list from being read. What it names is not unneeded for that.
func TestStraysMakeNoBackupPassForLeftovers(t *testing.T) {
	s := daily(t, 5)
	fourth := runOfList(strings.TrimPrefix(s.with(listDir)[3], s.prefix()))
	for i := range uint64(strayReads + 1) {
		s.files[s.prefix()+numberedName(listDir, 10+i, fourth)] = []byte("x")
	}
	files := len(s.files)
	_, err := s.listAll().Prune(t.Context(), Retention{Keep: 30 * day}, time.Now(), false)
	_, leftErr := s.listAll().RemoveLeftovers(t.Context(), true, time.Now(), false)
	if !errors.Is(err, ErrDamaged) || !errors.Is(leftErr, ErrDamaged) || len(s.files) != files {
		t.Errorf("%d files of %d are left: %v, %v", len(s.files), files, err, leftErr)
	}
}
