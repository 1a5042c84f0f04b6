package erasure

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sealmq/sealmq/storage"
)

func TestAnErasureWaitsForEachOfItsSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		entry := storage.LedgerEntry{Number: 1, Kind: storage.LedgerErasure, Group: 1, Mailbox: erasedMailbox}
		n.must(n.rows.PlantRows(0, func(b *storage.Batch) { b.PutLedgerEntry(&entry) }))
		for _, step := range []struct {
			change  func()
			doing   string
			oldKeys bool
		}{
			{func() { n.ledger.Entries, n.undeleted, n.logNeeded = 1, true, true }, "to apply the deletion", false},
			{func() { n.undeleted = false }, "retains entries for absent", false},
			{func() { n.logNeeded, n.oldSegment = false, 3 }, "retains entries for absent", true},
		} {
			n.change(step.change)
			s := n.service.Status(Erasure{Number: 1})
			if s.Erased || !strings.Contains(s.Doing, step.doing) || n.keys.Status().OldKeys > 0 != step.oldKeys {
				t.Fatalf("want %q: %+v, with keys %+v", step.doing, s, n.keys.Status())
			}
		}
		n.change(func() { n.oldSegment = 0 })
		if s := n.service.Status(Erasure{Number: 1}); !s.Erased || n.service.CountPending() > 0 {
			t.Errorf("after all steps: %+v", s)
		}
		// The last applied entry names the mailbox, so it must go too. A rotation before the scrub would copy secrets.
		if want := []string{"compact below 8", "scrub with 0 old keys"}; !slices.Equal(n.steps, want) {
			t.Errorf("the steps were %q, want %q", n.steps, want)
		}
		restarted := New(n, n.keys, n.service.o)
		n.must(restarted.LoadProgress())
		if restarted.CountPending() > 0 {
			t.Error("a restart repeats the erasure")
		}
	})
}
