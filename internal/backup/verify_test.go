package backup

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
)

// Every file is flipped, cut, grown, removed, and replaced by each other file of two backups under the same keys.
func TestEveryFileIsChecked(t *testing.T) {
	s := newSite(t)
	s.backUp()
	s.bodies = append(s.bodies, []byte("more"))
	l := s.backUp()
	s.enter("one")
	s.enter("two")
	head, good := Head{Backup: 2, Ledger: 2}, maps.Clone(s.files)
	names := append(s.with(ledgerDir), s.prefix()+l.name())
	for _, o := range l.Objects {
		names = append(names, s.prefix()+o.name())
	}
	for _, name := range names {
		file := good[name]
		bad := [][]byte{nil, {}, file[:len(file)-1], append(bytes.Clone(file), 0)}
		for _, at := range []int{0, len(file) / 2, len(file) - 1} {
			bad = append(bad, bytes.Clone(file))
			bad[len(bad)-1][at] ^= 1
		}
		for i, other := range slices.AppendSeq(bad, maps.Values(good)) {
			if bytes.Equal(other, file) {
				continue
			}
			want := ErrDamaged
			if s.files[name] = other; other == nil {
				delete(s.files, name)
				if want = ErrMissing; strings.Contains(name, listDir) {
					want = ErrOlder
				}
			}
			_, err := s.restore(0, head, s.keys[0])
			if verified := s.verify(head); !errors.Is(verified, want) || !errors.Is(err, want) {
				t.Errorf("change %d of %s: verify says %v, a restore %v", i, name, verified, err)
			}
		}
		s.files[name] = file
		s.fault = func(_, asked string) error {
			if asked == name {
				return errAway
			}
			return nil
		}
		if err := s.verify(head); !errors.Is(err, ErrUnread) {
			t.Errorf("%s does not come: %v", name, err)
		}
		s.fault = nil
	}
	s.whole()
}

func TestOneBadReadIsNoDamage(t *testing.T) {
	s := newSite(t)
	s.backUp()
	s.fault = func(verb, name string) error {
		if verb == "get" {
			s.files[name][0] ^= 1 // wrong, and right the next time
		}
		return nil
	}
	s.whole()
}

func TestForeignAndExtraFiles(t *testing.T) {
	s := newSite(t)
	l := s.backUp()
	if _, err := Find(t.Context(), s.memory, Signer{9}); !errors.Is(err, ErrForeign) {
		t.Errorf("another signer: %v", err)
	}
	extra := []string{"../../etc/passwd", "list/9", "ledger/x", runDir + l.Run.String() + "/rows-1", "run/../../x"}
	for _, name := range extra {
		s.files[s.prefix()+name] = []byte("x")
	}
	must(s.listAll().Prune(t.Context(), Retention{Keep: 0}, s.now.Add(30*day), false))
	if v := must(s.find().Verify(t.Context(), l, Head{}, true, new(Progress))); len(v.Extra) != len(extra) {
		t.Errorf("extra: %q", v.Extra)
	}
	s.whole()
	// An old list under a newer number does not pass for the one that is expected.
	s.files[s.prefix()+numberedName(listDir, 2, l.Run)] = s.files[s.prefix()+l.name()]
	if _, err := s.restore(1, Head{Backup: 2}, s.keys...); !errors.Is(err, ErrOlder) {
		t.Errorf("a renamed list: %v", err)
	}
}

func TestLedgerOfLaterBackupsAndSigners(t *testing.T) {
	s := newSite(t)
	s.backUp()
	s.enter("after the backup")
	s.backUp()
	first := s.with(ledgerDir)[0]
	s.signWith(7)
	s.enter("after a restore")
	s.signWith(8)
	s.o.Ledger = Ledger{Key: [32]byte{9}}
	s.enter("made up by a stranger")
	s.signWith(2)
	got := string(bytes.Join(must(s.restore(1, Head{}, s.keys...)).ledger, nil))
	if !strings.Contains(got, "the backup") || !strings.Contains(got, "a restore") ||
		strings.Contains(got, "stranger") {
		t.Errorf("the ledger has %q", got)
	}
	delete(s.files, first)
	if _, err := s.restore(1, Head{}, s.keys...); !errors.Is(err, ErrLedger) {
		t.Errorf("an entry is hidden that a later backup counts: %v", err)
	}
	if _, err := s.restore(2, Head{}, s.keys...); err != nil {
		t.Errorf("the rows have that entry: %v", err)
	}
}

func FuzzList(f *testing.F) {
	f.Add((&List{Recipients: make([]Fingerprint, 2), Objects: []Object{{Kind: KindBodies, To: 7}}}).append(nil))
	f.Add((&Summary{Node: "n1", Digests: make([][32]byte, 2)}).append(nil))
	withSetup := sampleSummary()
	f.Add(withSetup.append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if l, err := parseList(b); err == nil && !bytes.Equal(l.append(nil), b) {
			t.Error("a list has two forms")
		}
		if s, err := parseSummary(b); err == nil && !bytes.Equal(s.append(nil), b) {
			t.Error("a summary has two forms")
		}
	})
}

func TestCutEntryOfTheLedgerIsWrittenAgain(t *testing.T) {
	s := newSite(t)
	s.backUp()
	s.enter("one")
	cut := s.with(ledgerDir)[0]
	s.files[cut] = s.files[cut][:10]
	s.fault = func(verb, name string) error {
		if verb == "put" && name == cut {
			delete(s.files, cut)
		}
		return nil
	}
	s.enter("two")
	s.whole()
}
