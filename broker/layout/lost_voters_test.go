package layout

import "testing"

func TestWantedVoters(t *testing.T) {
	var l *Layout
	apply := func(next *Layout, err error) {
		t.Helper()
		if l = new(Layout); err != nil || l.Decode(next.Append(nil)) != nil {
			t.Fatal("the edit or its encoding has failed:", err)
		}
	}
	force := func(name string) { apply(Force(l, name, false)) }
	for name, test := range map[string]struct {
		layout string
		edit   func()
		want   int
	}{
		"always small":        {"a | a a", func() {}, 0},
		"growing":             {"a b c | a a", func() {}, 0},
		"forced":              {"a b c | abc abc", func() { force("c") }, 3},
		"forced at level 4":   {"a b c:forced | ab ab", func() {}, 3},
		"forced without vote": {"a b c | a a", func() { force("c") }, 1},
		"replaced":            {"a b | a a", func() { apply(Remove(l, viewOf(l, ""), "a")) }, 1},
		"accepted":            {"a b c:forced | ab ab", func() { apply(AcceptVoters(l, 2)) }, 2},
		"lost after accepting": {"a b c:forced | ab ab", func() {
			apply(AcceptVoters(l, 1))
			force("b")
		}, 2},
		"fewer copies": {"a b c d e | abcde abcde", func() {
			l.Copies = 5
			force("e")
			apply(SetCopies(l, viewOf(l, ""), 3))
		}, 3},
	} {
		l = parse(test.layout)
		if test.edit(); WantedVoters(l) != test.want {
			t.Errorf("%s: %d voters are wanted, not %d", name, WantedVoters(l), test.want)
		}
	}
}

// Below feature level 5, removals leave no number. Here all disks of removed nodes are destroyed.
func TestWantedVotersAreInferred(t *testing.T) {
	const later = 1 << 40 // Replica numbers, and the floors of a recovery, are times.
	for name, test := range map[string]struct {
		layout string
		floors []uint64
		seen   bool // the removed nodes had connected
		want   int
	}{
		"replaced twice":         {"a:removed b:removed c | c c", []uint64{1, later, 1}, true, 0},
		"replaced, with a spare": {"a:removed b c | b b", []uint64{1, 1, 1}, true, 0},
		"additions taken back":   {"a b:removed c:removed | a a", []uint64{0, 1, 1}, false, 0},
		"recovered":              {"a b:removed c:removed | a a", []uint64{0, later, later}, true, 3},
		"grown and recovered":    {"a:removed b:removed c | c c", []uint64{1, later, later}, true, 3},
		"forced":                 {"a:removed b c | bc bc", []uint64{1, 1, 1}, true, 3},
	} {
		l := parse(test.layout)
		for i := range l.Nodes {
			n := &l.Nodes[i]
			if n.Floor, n.Destroyed = test.floors[i], !isPresent(n); n.Destroyed && test.seen {
				n.FormerKey[0] = 1
			}
		}
		if got := WantedVoters(l); got != test.want {
			t.Errorf("%s: %d voters are wanted, not %d", name, got, test.want)
		}
	}
}
