package storage

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

func digestOf(t *testing.T, s *Stores, group uint16) [32]byte {
	t.Helper()
	digest, err := s.Reader(group).Digest()
	if err != nil {
		t.Fatal(err)
	}
	return digest
}

// The digest does not depend on the partition of a keyed ID, so only a lookup shows that it is in the right one.
func TestGraftStoresKeyedIDsAgainAndKeepsOtherGroups(t *testing.T) {
	donor, s := openOn(t, vfs.NewMem(), true), openOn(t, vfs.NewMem(), true)
	defer closeStores(t, donor)
	defer closeStores(t, s)
	fillGroups(t, donor, 7)
	fillGroups(t, s, 3)
	other, seed := digestOf(t, s, 0), donor.SnapshotNode()
	defer seed.Close()
	if err := graft(t, s, seed, 1, 500, State, Keys).Finish(); err != nil {
		t.Fatal(err)
	}
	if digestOf(t, s, 1) != digestOf(t, donor, 1) || digestOf(t, s, 0) != other {
		t.Error("the grafted group differs from its source, or the other group has changed")
	}
	for n := range byte(8) {
		found, err := s.Reader(1).Keyed(&KeyedID{Window: 1, Mailbox: uint64(n), ID: [16]byte{7: n}})
		if err != nil || found.Seq != 7 {
			t.Errorf("keyed ID %d: %+v, %v", n, found, err)
		}
	}
}

func TestGraftIsAllOrNothingAfterAPowerCut(t *testing.T) {
	donor := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, donor)
	fillGroups(t, donor, 7)
	seed := donor.SnapshotNode()
	defer seed.Close()
	fs := crashfs.NewStoreFS()
	s := openOn(t, fs, true)
	defer closeStores(t, s)
	fillGroups(t, s, 3)
	expect := func(when string, absent bool) {
		t.Helper()
		after := openOn(t, fs.PowerCut(rand.New(rand.NewPCG(1, 2)), 0), false)
		defer closeStores(t, after)
		if after.Absent(1) != absent || after.Absent(0) {
			t.Fatalf("%s: group 1 is absent: %v", when, after.Absent(1))
		}
		if !absent && digestOf(t, after, 1) != digestOf(t, donor, 1) {
			t.Errorf("%s: the group is present with other rows", when)
		}
	}
	g := graft(t, s, seed, 1, 500, State, Keys)
	expect("before any new row is durable", true)
	if err := s.FlushOne(State); err != nil {
		t.Fatal(err)
	}
	expect("when only state/ has its rows", true)
	if err := g.Finish(); err != nil {
		t.Fatal(err)
	}
	expect("after Finish", false)
}

func TestAbsentGroupCannotBeRead(t *testing.T) {
	fs := vfs.NewMem()
	s := openOn(t, fs, true)
	fillGroups(t, s, 3)
	want, old := digestOf(t, s, 1), s.Reader(1)
	before, closer := s.Snapshot(1)
	if s.Clear(t.Context(), 1) == nil {
		t.Fatal("a group that is in use was cleared")
	}
	if err := errors.Join(s.MarkAbsent(1), s.Clear(t.Context(), 1), s.Flush(t.Context())); err != nil {
		t.Fatal(err)
	}
	if got, err := before.Digest(); err != nil || got != want {
		t.Errorf("an earlier snapshot has changed: %v", err)
	}
	after, afterCloser := s.Snapshot(1)
	for name, rows := range map[string]Reader{"an earlier reader": old, "a new snapshot": after} {
		_, all := rows.Digest()
		_, one := rows.MailboxByName("box.1")
		_, secret := rows.Secret([16]byte{7: 5}, 1)
		for _, err := range []error{all, one, secret} {
			if !errors.Is(err, ErrAbsent) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	seed := s.SnapshotNode()
	if at, err := seed.Applied(1); err != nil || at.Index != 0 {
		t.Errorf("a seed offers the group at %d: %v", at.Index, err)
	}
	for group, want := range []bool{true, false} {
		if remains, err := s.Remains(uint16(group)); err != nil || remains != want {
			t.Errorf("something of group %d remains: %v, %v", group, remains, err)
		}
	}
	if err := errors.Join(closer.Close(), afterCloser.Close(), seed.Close()); err != nil {
		t.Fatal(err)
	}
	closeStores(t, s)
	if applied, err := Inspect(optionsOn(t, fs), 2); err != nil || applied[0].Index != 3 || applied[1].Index != 0 {
		t.Errorf("Inspect: %+v, %v", applied, err)
	}
}

func TestGraftRefusesBadPages(t *testing.T) {
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	g, err := s.Graft(1)
	if err != nil {
		t.Fatal(err)
	}
	row := func(k, v string) string { return string(rune(len(k))) + k + string(rune(len(v))) + v }
	good := row("\x00\x01\x30b", "x")
	for name, page := range map[string]string{
		"a repeated key":       good + good,
		"a key that goes back": good + row("\x00\x01\x30a", "y"),
		"an earlier group":     row("\x00\x00\x30b", "x"),
		"a key without table":  good + row("\x01", "x"),
		"a truncated row":      good + row("\x00\x01\x30c", "xyz")[:7],
		"malformed keyed IDs":  good + row("\x00\x01\x50b", "x"),
	} {
		if _, err := g.Add(State, []byte(page)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
		if remains, err := s.Remains(1); remains || err != nil {
			t.Fatalf("%s: rows were written: %v", name, err)
		}
	}
}

func TestClearDropsWholeTables(t *testing.T) {
	testkit.NotUnderRace(t)
	synctest.Test(t, func(t *testing.T) {
		s := openOn(t, vfs.NewMem(), true)
		defer closeStores(t, s)
		record, relocation := make([]byte, 1<<20), s.NewRelocation(1)
		for index := range uint64(3 * bodyFileBytes / len(record)) {
			relocation.Put(&Placed{Address: Address{Index: index + 1, Length: uint32(len(record))}}, record)
			if err := relocation.Commit(); err != nil {
				t.Fatal(err)
			}
		}
		from, to := groupBounds(1)
		err := errors.Join(relocation.Close(), s.FlushOne(Bodies), s.dbs[Bodies].Compact(t.Context(), from, to, false),
			s.MarkAbsent(1), s.Clear(t.Context(), 1))
		if err != nil {
			t.Fatal(err)
		}
		m := s.dbs[Bodies].Metrics()
		if left := m.Total().TablesSize; m.Compact.DeleteOnlyCount == 0 || left > 1<<20 {
			t.Errorf("%d compactions dropped tables unread, and %d bytes are left", m.Compact.DeleteOnlyCount, left)
		}
	})
}
