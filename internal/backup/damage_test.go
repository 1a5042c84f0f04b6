package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// damage verifies all backups, and returns what the cluster would be told.
func (s *site) damage() Damage {
	ctx, series := s.t.Context(), s.find()
	l, err := series.Backup(ctx, 0, Head{})
	if fault, ok := errors.AsType[*Fault](err); ok {
		return series.Damage(ctx, 0, []*Fault{fault})
	}
	v := must(series.Verify(ctx, l, Head{}, true, new(Progress)))
	return series.Damage(ctx, v.NewestDamaged(), v.Faults)
}

func TestEveryDamagedFileIsReplaced(t *testing.T) {
	s := newSite(t)
	s.lock = 30 * day
	s.backUp()
	s.enter("one")
	s.bodies = append(s.bodies, []byte("more"))
	l := s.backUp()
	names := append(s.with(ledgerDir), s.prefix()+l.name())
	for _, o := range l.Objects {
		names = append(names, s.prefix()+o.name())
	}
	good := s.files
	s.fault = func(verb, name string) error {
		if verb == "put" && strings.Contains(name, ledgerDir) {
			delete(s.files, name) // only these are written twice
		}
		return nil
	}
	for _, name := range names {
		s.files = maps.Clone(good)
		s.files[name] = slices.Clone(good[name])
		s.files[name][len(good[name])/2] ^= 1
		d := s.damage()
		if !slices.Equal(d.Names, []string{strings.TrimPrefix(name, s.prefix())}) || d.Whole != 0 {
			t.Fatalf("%s is damaged: %+v", name, d)
		}
		s.o.After, s.o.Damaged = 2, d.Names
		opensOthers := strings.Contains(name, listDir) || strings.Contains(name, "/ring-")
		if repaired := s.backUp(); reused(repaired) == 0 && !opensOthers {
			t.Errorf("for %s everything is shipped again", name)
		}
		s.whole()
		if d := s.damage(); len(d.Names) > 0 && (d.Backup != 2 || d.Whole != 3) {
			t.Errorf("%s is only in older backups: %+v", name, d)
		}

		// Nobody remembers the damage, and the backup that is free of it loses its list.
		s.o.After, s.o.Damaged = 3, nil
		s.files[s.with(listDir)[2]][9]++
		s.backUp()
		s.whole()
	}
}

func TestUnreadIsNoDamage(t *testing.T) {
	s := newSite(t)
	s.backUp()
	s.fault = func(verb, name string) error {
		if verb == "get" && strings.Contains(name, runDir) {
			return errAway
		}
		return nil
	}
	if d := s.damage(); len(d.Names) > 0 || d.Backup != 0 {
		t.Errorf("%+v", d)
	}
}

// versioned is a bucket that keeps versions.
type versioned struct{ *memory }

func (versioned) ListVersions(context.Context, string, ...destination.Range) ([]destination.History, error) {
	return nil, nil
}

func TestWatch(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	s.backUp()
	w := NewWatch(versioned{s.memory}, s.o.Cluster, SignerOf(s.o.Secret), "n1")
	if err := w.Read(ctx); !errors.Is(err, errNoMarker) {
		t.Errorf("before any trial: %v", err)
	}
	marker := Trial{s.o.Cluster, SignerOf(s.o.Secret), ID{1}}.marker()
	s.files[marker] = []byte{1}
	files, refused, asked := len(s.files), "", map[string]int{}
	s.fault = func(verb, _ string) error {
		if asked[verb]++; verb == refused {
			return destination.ErrRefused
		}
		return nil
	}
	check := func() error { return errors.Join(w.Read(ctx), w.Write(ctx, false)) }
	if err := errors.Join(check(), check()); err != nil || len(s.files) != files || asked["list"] != 1 {
		t.Errorf("%d files are left after %v: %v", len(s.files)-files, asked, err)
	}
	if w.Sees(ctx, 1) != nil || w.Sees(ctx, 2) == nil {
		t.Error("it does not see which backups there are")
	}
	for _, refused = range []string{"get", "put"} {
		if check() == nil {
			t.Errorf("a node that may not %s passes", refused)
		}
	}
	refused, asked["put"] = "delete", 0
	if err := errors.Join(check(), check(), check()); err != nil || asked["put"] != 1 {
		t.Errorf("under an object lock it writes %d versions: %v", asked["put"], err)
	}
	if delete(s.files, marker); w.Read(ctx) == nil {
		t.Error("a share that is not mounted passes")
	}
}
