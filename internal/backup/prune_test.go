package backup

import (
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// daily returns a site with a backup of each of the last days. The fourth builds on none before it.
func daily(t *testing.T, days int) *site {
	s := newSite(t)
	s.now = s.now.Add(-time.Duration(days)*day - time.Hour)
	for i := range days {
		if s.now, s.bodies = s.now.Add(day), append(s.bodies, []byte{byte(i)}); i == 3 {
			s.o.Fresh = s.now
		}
		s.backUp()
	}
	return s
}

func (s *site) allWhole() {
	s.t.Helper()
	ctx, series := s.t.Context(), s.find()
	if v := must(series.Verify(ctx, must(series.newest(ctx)), Head{}, true, new(Progress))); len(v.Faults) > 0 {
		s.t.Fatal(v.Faults)
	}
}

func TestPrune(t *testing.T) {
	s := daily(t, 12)
	before := maps.Clone(s.files)
	dry := must(s.listAll().Prune(t.Context(), Retention{Keep: 8 * day}, time.Now(), true))
	for left := 0; left < dry.Files; left += 3 { // it is interrupted
		s.fault = func(verb, _ string) error {
			if verb == "delete" && len(before)-len(s.files) == left {
				return errAway
			}
			return nil
		}
		if _, err := s.listAll().Prune(t.Context(), Retention{Keep: 8 * day},
			time.Now(), false); !errors.Is(err, errAway) {
			t.Fatal(err)
		}
		s.allWhole()
	}
	s.files, s.fault = maps.Clone(before), nil
	p := must(s.listAll().Prune(t.Context(), Retention{Keep: 8 * day}, time.Now(), false))
	if !reflect.DeepEqual(p, dry) || p.Backups != 4 || len(p.Kept) != 8 || len(before)-len(s.files) != p.Files ||
		len(s.with("/bodies-")) != 9 {
		t.Errorf("%+v, a dry run %+v, %d objects of bodies", p, dry, len(s.with("/bodies-")))
	}
	if c := must(s.restore(5, Head{}, s.keys...)); c.secretsOf != 7 || len(c.bodies) != 6 {
		t.Errorf("backup 5 has %d bodies, and the secrets of %d", len(c.bodies), c.secretsOf)
	}
	// Backups stop, nobody notices, and pruning goes on.
	p = must(s.listAll().Prune(t.Context(), Retention{Keep: day}, time.Now().Add(400*day), false))
	if len(p.Kept) != 2 {
		t.Errorf("%+v", p)
	}
	s.whole()
}

func TestPruneKeepsWhatALockedListNeeds(t *testing.T) {
	s := daily(t, 6)
	s.fault = func(verb, name string) error {
		if verb == "delete" && strings.Contains(name, listDir) {
			return destination.ErrRefused
		}
		return nil
	}
	if p := must(s.listAll().Prune(t.Context(), Retention{Keep: time.Hour}, time.Now(), false)); p.Refused != 4 ||
		len(p.Kept) != 6 {
		t.Errorf("%+v", p)
	}
	s.allWhole()
}

func TestPruneDeletesNothingForABrokenBackup(t *testing.T) {
	for _, kind := range []string{secretsDir, listDir, "/bodies-"} {
		s := daily(t, 8)
		names, files := s.with(kind), len(s.files)
		s.files[names[len(names)-1]] = []byte("x")
		if _, err := s.listAll().Prune(t.Context(), Retention{Keep: day}, time.Now(), false); !spoilt(err) ||
			len(s.files) != files {
			t.Errorf("%s: %v", kind, err)
		}
	}
}

// The newest secrets are sealed under the ring of their run, and are of no use without it.
func TestOldSecretsStayWhileTheNewestRingIsDamaged(t *testing.T) {
	s := daily(t, 2)
	newest := must(s.find().newest(t.Context()))
	s.files[s.with(runDir + newest.Run.String() + "/ring-")[0]][9] ^= 1
	if _, err := s.listAll().Prune(t.Context(), Retention{Keep: 15 * day}, time.Now().Add(7*day), false); !spoilt(err) {
		t.Errorf("prune passes over the ring: %v", err)
	}
	if _, err := s.restore(1, Head{}, s.keys...); err != nil {
		t.Errorf("no backup can be restored any more: %v", err)
	}
}

func TestPruneKeepsTwoBackupsWhenANumberIsMissing(t *testing.T) {
	s := daily(t, 5)
	delete(s.files, s.with(listDir)[3]) // as an operator does with a damaged list
	if p := must(s.listAll().Prune(t.Context(), Retention{Keep: time.Hour}, time.Now(), false)); len(p.Kept) != 2 {
		t.Errorf("%+v", p)
	}
	s.allWhole()
}

func TestRunEndsOldSecrets(t *testing.T) {
	s := daily(t, 9)
	r := must(s.begin())
	must(s.finish(r, nil))
	s.fault = func(verb, _ string) error {
		if verb == "delete" {
			return destination.ErrRefused
		}
		return nil
	}
	if oldest, err := r.EndSecrets(t.Context(), time.Now()); err == nil || time.Since(oldest) < 8*day {
		t.Errorf("without the right to delete: %v, %v", oldest, err)
	}
	s.fault = nil
	oldest := must(r.EndSecrets(t.Context(), time.Now()))
	if time.Since(oldest) > SecretsLife || len(s.with(secretsDir)) != 7 {
		t.Errorf("%d are left, from %v on", len(s.with(secretsDir)), oldest)
	}
	for name, until := range s.locks {
		if until.IsZero() == strings.Contains(name, secretsDir) || time.Until(until) > SecretsLife {
			t.Errorf("%s is locked until %v", name, until)
		}
	}
	s.allWhole()
}

func TestSecretsEndBesideADamagedList(t *testing.T) {
	s := daily(t, 9)
	s.files[s.with(listDir)[0]][9]++
	if _, err := s.listAll().Prune(t.Context(), Retention{Keep: day}, time.Now(), false); !spoilt(err) ||
		len(s.with(secretsDir)) != 6 {
		t.Errorf("%d secrets are left: %v", len(s.with(secretsDir)), err)
	}
}
