package backup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// reads counts the requests for files from now on, and the bytes that they return.
func (s *site) reads() (requests *int, bytes *int) {
	requests, bytes = new(int), new(int)
	s.got = func(data []byte) { *requests, *bytes = *requests+1, *bytes+len(data) }
	return requests, bytes
}

func TestStrayFilesCostLittleAndBlockNothing(t *testing.T) {
	huge := make([]byte, 64<<20)
	for kind, name := range map[string]func(n uint64, run ID) string{
		"lists":  func(n uint64, run ID) string { return numberedName(listDir, 99+n, run) },
		"parts":  func(_ uint64, run ID) string { return partName(run, 1) },
		"ledger": func(n uint64, run ID) string { return numberedName(ledgerDir, 99+n, run) },
	} {
		s := newSite(t)
		s.backUp()
		for n := range uint64(300) {
			s.files[s.prefix()+name(n, NewID(s.now.Add(time.Millisecond)))] = huge
		}
		requests, bytes := s.reads()
		if l := s.backUp(); l.Number != 2 || reused(l) == 0 {
			t.Errorf("stray %s: backup %d uses %d bytes again", kind, l.Number, reused(l))
		}
		// A restore cannot tell a stray file in the ledger from an erasure that was destroyed.
		if err := s.verify(Head{Backup: 2}); (kind == "ledger") != errors.Is(err, ErrDamaged) {
			t.Errorf("stray %s: verify says %v", kind, err)
		}
		if *requests > 100 || *bytes > 1<<20 {
			t.Errorf("stray %s: %d requests for %d bytes", kind, *requests, *bytes)
		}
	}
}

func TestLeftoversDoNotBlockTheNextRun(t *testing.T) {
	for _, blocked := range []string{"get /part-", "get /list/0000000099", "put /ledger/"} {
		s := newSite(t)
		s.backUp()
		r := must(s.begin())
		r.parted = r.parted.Add(-partEvery)
		s.bodies = append(s.bodies, []byte("more"))
		if err := errors.Join(s.writeBodies(r), r.writes.Wait()); err != nil {
			t.Fatal(err)
		}
		r.Close()
		s.files[s.prefix()+numberedName(listDir, 99, ID{})] = []byte("of another user")
		s.o.Ledger.Entries = [][]byte{{1}}
		s.fault = func(verb, name string) error {
			if do, what, _ := strings.Cut(blocked, " "); verb == do && strings.Contains(name, what) {
				return destination.ErrRefused
			}
			return nil
		}
		if l, err := s.finish(s.begin()); err != nil || l.Number != 2 {
			t.Errorf("%s is refused: %+v, %v", blocked, l, err)
		}
	}
}

// Prune runs before each request of verify in turn.
func TestVerifyBesidePrune(t *testing.T) {
	for at, pruned := 0, true; pruned; at++ {
		s := newSite(t)
		s.now = s.now.Add(-10 * day)
		var l *List
		for range 4 {
			s.now = s.now.Add(2 * day)
			s.o.Fresh, l = s.now, s.backUp()
		}
		series, left := s.find(), at
		after := *s
		after.memory = &memory{t: t, files: s.files}
		pruned = false
		s.fault = func(string, string) error {
			if left--; left == -1 {
				pruned = must(after.listAll().Prune(t.Context(), Retention{Keep: 0}, time.Now(), false)).Backups == 2
			}
			return nil
		}
		if v := must(series.Verify(t.Context(), l, Head{}, true, new(Progress))); len(v.Faults) > 0 {
			t.Fatalf("pruned before request %d: %v", at, v.Faults[0])
		}
		if at == 0 && !pruned {
			t.Fatal("nothing was pruned")
		}
	}
}
