package backup

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestIncrementShipsWhatIsNew(t *testing.T) {
	s := newSite(t)
	s.rows, s.bodies = slices.Repeat([][]byte{make([]byte, 2000)}, 4000),
		slices.Repeat([][]byte{make([]byte, 1<<20)}, 6)
	s.backUp()
	s.rows[1000], s.bodies = []byte("shorter"), append(s.bodies, []byte("new"))
	next := s.backUp()
	fresh := func(kind Kind) []Object {
		return slices.DeleteFunc(next.of(kind, 1), func(o Object) bool { return o.Run != next.Run })
	}
	if rows := fresh(KindRows); len(rows) != 1 || len(next.of(KindRows, 1)) < 5 {
		t.Errorf("one changed row ships %d objects of %d", len(rows), len(next.of(KindRows, 1)))
	}
	if bodies := fresh(KindBodies); len(bodies) != 1 || bodies[0].Size > 1000 {
		t.Errorf("one new body ships %+v", bodies)
	}
	s.whole()
}

var errAway = errors.New("the destination is away")

// The destination fails from each request of a run on.
func TestInterruptedRunLeavesNothingHalf(t *testing.T) {
	for requests, failed := 0, true; failed; requests++ {
		s, left := newSite(t), requests
		s.o.Ledger.Entries = [][]byte{{1}}
		s.fault = func(string, string) error {
			if left--; left < 0 {
				return errAway
			}
			return nil
		}
		_, err := s.finish(s.begin())
		if failed, s.fault = err != nil, nil; failed != (left < 0) {
			t.Fatalf("after %d requests: %v", requests, err)
		}
		if err := s.verify(Head{}); err != nil && !errors.Is(err, ErrNoBackup) {
			t.Fatalf("after %d requests: %v", requests, err)
		}
		s.backUp()
		s.whole()
	}
}

func TestInterruptedRunIsTakenUp(t *testing.T) {
	s := newSite(t)
	s.backUp()
	s.bodies = append(s.bodies, make([]byte, 1<<20))
	r := must(s.begin())
	r.parted = r.parted.Add(-partEvery)
	if err := errors.Join(s.writeBodies(r), r.writes.Wait()); err != nil {
		t.Fatal(err)
	}
	r.Close()
	must(s.listAll().Prune(t.Context(), Retention{Keep: 0}, s.now.Add(30*day), false))
	if l := s.backUp(); reused(l) < 1<<20 {
		t.Errorf("only %d bytes were used again", reused(l))
	}
	s.whole()
}

// A node that stood still finishes after another one has taken over.
func TestTwoRunsOfOneNumber(t *testing.T) {
	s := newSite(t)
	frozen := must(s.begin())
	first, second := s.backUp(), must(s.finish(frozen, nil))
	v := must(s.find().Verify(t.Context(), first, Head{}, true, new(Progress)))
	if first.Number != second.Number || len(v.Faults) > 0 || v.Objects != 2*len(first.Objects) {
		t.Errorf("backups %d and %d: %+v", first.Number, second.Number, v)
	}
}

func TestWhatIsNotBuiltOn(t *testing.T) {
	for name, change := range map[string]func(*site){
		"other recipients":         (*site).newRecipients,
		"half of the lock is over": func(s *site) { s.now = s.now.Add(2 * day) },
		"a full backup":            func(s *site) { s.o.Fresh = s.now },
		"a ring is gone":           func(s *site) { delete(s.files, s.with("/ring-")[0]) },
		"the lists are damaged": func(s *site) {
			for _, name := range s.with(listDir) {
				s.files[name][9]++
			}
		},
	} {
		s := newSite(t)
		s.lock = 30 * day
		s.backUp()
		if s.now, s.o.After = s.now.Add(14*day), 1; reused(s.backUp()) == 0 {
			t.Fatal("nothing is built on anyway")
		}
		change(s)
		if s.o.After = 2; reused(s.backUp()) > 0 {
			t.Errorf("%s: objects were used again", name)
		}
		s.whole()
	}
}

func TestLostBodyIsTriedAgain(t *testing.T) {
	s := newSite(t)
	s.bodies = [][]byte{{1}, nil, {3}}
	if l := s.backUp(); l.Lost() != 1 {
		t.Errorf("%d are lost", l.Lost())
	}
	s.bodies[1] = []byte{2}
	s.backUp()
	s.whole()
}

func TestDestinationThatForgets(t *testing.T) {
	for _, kind := range []string{"/bodies-", listDir, initPrefix} {
		s := newSite(t)
		s.fault = func(string, string) error {
			for _, name := range s.with(kind) {
				delete(s.files, name)
			}
			return nil
		}
		if _, err := s.finish(s.begin()); err == nil || len(s.with(listDir)) > 0 {
			t.Errorf("without %s: %v", kind, err)
		}
	}
}

func TestRecipients(t *testing.T) {
	s := newSite(t)
	s.backUp()
	retired := s.keys[0]
	s.newRecipients()
	s.backUp()
	s.fault = func(verb, name string) error {
		if strings.Contains(name, runDir) {
			t.Errorf("%s is read for a key that does not fit", name)
		}
		return nil
	}
	_, err := s.restore(0, Head{}, retired)
	if !errors.Is(err, ErrRecipient) || !strings.Contains(err.Error(), s.keys[0].Fingerprint().String()) {
		t.Errorf("a retired key: %v", err)
	}
	file, hybrid, _ := NewKey()
	a, private := s.o.Recipients[0], strings.Split(string(file), "\n")[1]
	for _, bad := range [][]string{nil, {a}, {a, a}, {a, "age1"}, {hybrid, private}} {
		if err := CheckRecipients(bad); err == nil || strings.Contains(err.Error(), private) {
			t.Errorf("%.20q: %v", bad, err)
		}
	}
}

func TestRunNeedsEveryGroup(t *testing.T) {
	s := newSite(t)
	s.o.Groups = 2 // the site writes only group 1
	if _, err := s.finish(s.begin()); err == nil || len(s.with(listDir)) > 0 {
		t.Errorf("a backup without group 0 is finished: %v", err)
	}
}
