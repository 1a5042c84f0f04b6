package storage

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// However little a search may keep in memory, a walk has each shared body once, and a sweep keeps just those that a
// message needs. Rows that are behind the bodies are no reason to delete one.
func TestSharedBodiesWithLittleMemory(t *testing.T) {
	defer func(seen, atOnce int) { maxSeenShared, sharedAtOnce = seen, atOnce }(maxSeenShared, sharedAtOnce)
	const group, mailboxes, bodies, applied = 1, 5, 40, 19
	for seed := range uint64(10) {
		rng := rand.New(rand.NewPCG(seed, 0))
		maxSeenShared, sharedAtOnce = 1+rng.IntN(30), 1+rng.IntN(5)
		s := openOn(t, vfs.NewMem(), true)
		var states [mailboxes]MailboxState
		needed, parts, relocation := map[Address]bool{}, 0, s.NewRelocation(group)
		for n := range uint32(bodies) {
			a := Address{Index: uint64(1 + n/2), Term: 1, Length: 110, Shared: Extent{10 + n%2*1000, 100}}
			_, shared := a.Parts()
			needed[shared] = a.Index > applied
			for i := range states {
				if a.Offset = a.Shared.Offset + 100 + 10*uint32(i); a.Index <= applied && rng.IntN(4) == 0 {
					states[i].Inline = append(states[i].Inline, a)
					if parts++; !needed[shared] {
						needed[shared], parts = true, parts+1
					}
				}
			}
			relocation.Put(&Placed{Address: shared}, make([]byte, 100))
			if err := relocation.Commit(); err != nil {
				t.Fatal(err)
			}
		}
		relocation.Close()
		b := s.NewBatch(group)
		for i, state := range states {
			n := uint64(len(state.Inline))
			state.Base, state.Head, state.Next, state.Bytes, state.Shared = 1, 1, 1+n, 110*n, 100*n
			b.PutState(uint64(1+i), &state)
		}
		if err := b.Commit(mark(applied), nil); err != nil {
			t.Fatal(err)
		}
		b.Close()

		for walk := (LiveWalk{To: math.MaxUint64, Limit: 1 + rng.IntN(20)}); walk.From < walk.To; {
			live, err := walk.Next(s.Reader(group))
			if parts -= len(live); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Sweep(t.Context(), group); err != nil || parts != 0 {
			t.Fatalf("random seed %d: the walk is off by %d parts, %v", seed, parts, err)
		}
		for a, want := range needed {
			if _, err := s.Body(group, &a); (err == nil) != want {
				t.Errorf("random seed %d: %+v is needed: %t, but %v", seed, a, want, err)
			}
		}
		closeStores(t, s)
	}
}
