package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/test/testkit"
)

// listed returns the relocations of a group.
func listed(t *testing.T, s *Stores, group uint16) (all []relocated) {
	t.Helper()
	iter, err := s.dbs[Bodies].NewIter(&pebble.IterOptions{
		LowerBound: newKey(nil, group, tableRelocation), UpperBound: newKey(nil, group, tableRelocation+1),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer iter.Close()
	for ok := iter.First(); ok; ok = iter.Next() {
		var l relocated
		if err := l.decode(iter.Value()); err != nil {
			t.Fatal(err)
		}
		all = append(all, l)
	}
	return all
}

// TestRelocationsDoNotOverlap relocates bodies in random order. Lists of relocations must never overlap, and a sweep
// must keep every live body. Half of the runs begin with overlapping lists, as older stores may have them.
func TestRelocationsDoNotOverlap(t *testing.T) {
	const group, mailboxes, each = 1, 12, 4
	const bodies = mailboxes * each
	place := func(n uint64) Placed {
		return Placed{
			Mailbox: 1 + (n-1)/each, Seq: 1 + (n-1)%each,
			Address: Address{Index: 1 + n/3, Term: 1, Offset: uint32(n%3) * 100, Length: 50},
		}
	}
	record := func(n uint64) []byte { return bytes.Repeat([]byte{byte(n)}, 50) }
	seeds := testkit.Size[uint64](t, 50, 200, 2000)
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 0))
		s := openOn(t, vfs.NewMem(), true)
		b := s.NewBatch(group)
		lives := map[uint64]bool{}
		for mailbox := uint64(1); mailbox <= mailboxes; mailbox++ {
			if lives[mailbox] = rng.IntN(2) == 0; lives[mailbox] { // a mailbox without a row was deleted
				state := &MailboxState{Head: 1, Next: each + 1, Base: 1}
				for n := uint64(1); n <= bodies; n++ {
					if p := place(n); p.Mailbox == mailbox {
						state.Inline = append(state.Inline, p.Address)
					}
				}
				b.PutState(mailbox, state)
			}
		}
		if err := b.Commit(mark(1), nil); err != nil {
			t.Fatal(err)
		}
		b.Close()
		there := map[uint64]bool{}
		older := seed%2 == 0
		for range 3 + rng.IntN(8) {
			relocation, first := s.NewRelocation(group), 1+rng.Uint64N(bodies)
			for n := first; n <= min(first+each, bodies); n++ {
				if n > first && rng.IntN(2) == 0 {
					continue
				}
				there[n] = true
				p := place(n)
				relocation.Put(&p, record(n))
			}
			if older && len(relocation.list) > 0 { // older programs did not look at other relocations
				key := bodyKey(nil, group, tableRelocation, &relocation.list[0].Address)
				err := relocation.batch.Set(key, relocation.list.append(nil), nil)
				if err := errors.Join(err, relocation.batch.Commit(pebble.NoSync)); err != nil {
					t.Fatal(err)
				}
			} else if err := relocation.Commit(); err != nil {
				t.Fatal(err)
			}
			relocation.Close()
		}
		if older {
			if _, err := s.Sweep(t.Context(), group); err != nil {
				t.Fatal(err)
			}
		}
		check := func(when string) {
			t.Helper()
			var last *Placed
			lists := map[Address]bool{}
			for _, l := range listed(t, s, group) {
				for i := range l {
					if last != nil && compareAddresses(last, &l[i]) >= 0 {
						t.Fatalf("seed %d, %s: %+v is listed behind %+v", seed, when, l[i], *last)
					}
					last = &l[i]
					lists[Address{Index: l[i].Index, Offset: l[i].Offset}] = true
				}
			}
			for n := range there {
				p := place(n)
				got, err := s.Body(group, &p.Address)
				if lives[p.Mailbox] && (err != nil || !bytes.Equal(got, record(n))) {
					t.Fatalf("seed %d, %s: live body %d is %x, %v", seed, when, n, got, err)
				}
				listed := lists[Address{Index: p.Index, Offset: p.Offset}]
				if (err == nil) != listed && !older {
					t.Fatalf("seed %d, %s: body %d, %v, is listed: %t", seed, when, n, err, listed)
				}
			}
		}
		check("relocated")
		if _, err := s.Sweep(t.Context(), group); err != nil {
			t.Fatal(err)
		}
		check("swept")
		closeStores(t, s)
	}
}
