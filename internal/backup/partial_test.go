package backup

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// backUpLost creates a backup that takes the site's only group from an earlier one.
func (s *site) backUpLost() (*List, error) {
	s.o.Lost = []uint16{1}
	r, err := s.begin()
	s.o.Lost = nil
	if err != nil {
		return nil, err
	}
	defer r.Close()
	must(0, r.WriteSecrets(func(func(Secret) error) error { return nil }))
	return r.Finish(s.t.Context(), &Summary{})
}

func TestPartialBackupKeepsItsSecretsWhileItIsTheNewest(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	s.now = s.now.Add(-20 * day)
	whole := s.backUp()
	s.now = time.Now().Add(-day)
	must(s.backUpLost())
	must(s.backUpLost())
	if p := must(s.listAll().Prune(ctx, Retention{Keep: 10 * day}, time.Now(), false)); p.Backups != 1 ||
		s.verify(Head{}) != nil {
		t.Fatalf("after %+v: %v", p, s.verify(Head{}))
	}

	// The group comes back. Its old secrets end, and the partial backups use those of the next one.
	last := s.backUp()
	kept := must(s.listAll().Prune(ctx, Retention{Keep: 10 * day}, time.Now(), false)).Kept
	v := must(s.find().Verify(ctx, last, Head{}, true, new(Progress)))
	if len(s.with(secretsDir+whole.Run.String())) > 0 || kept[0].Broken() || len(v.Faults) > 0 || reused(last) > 0 {
		t.Errorf("%+v, %v, %v", kept, v.Faults, s.with(secretsDir))
	}
}

func TestPartialBackupNeedsAUsableCopyOfTheGroup(t *testing.T) {
	s := newSite(t)
	refused := func(says string) {
		if _, err := s.backUpLost(); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("want %q, got %v", says, err)
		}
	}
	refused("no backup")
	first, damaged := s.backUp(), s.backUp()
	delete(s.files, s.with(secretsDir + damaged.Run.String())[0])
	if older := must(s.backUpLost()).OlderGroups(); !older[0].Time.Equal(first.Time()) {
		t.Errorf("the group is from %v", older)
	}
	if _, err := s.restore(0, Head{}, s.keys...); !errors.Is(err, ErrDamaged) {
		t.Errorf("with a summary that lacks the group: %v", err)
	}
	s.newRecipients()
	refused("other recipients")
}
