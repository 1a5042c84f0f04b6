package schema

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestRowsAreComplete(t *testing.T) {
	previous := uint8(0)
	for _, s := range Settings {
		lowest, highest := s.Bounds()
		named, _ := ByName(s.Name)
		switch {
		case s.Number <= previous || named.Number != s.Number:
			t.Errorf("%s: numbers must ascend, and names must be unique", s.Name)
		case s.Kind == 0 || s.Level == 0 || s.Const == "" || s.Help == "" || !slices.Contains(Groups, s.Group):
			t.Errorf("%s needs a Kind, a Level, a Const, a Help and a Group", s.Name)
		case lowest == 0 || highest < lowest || highest > MaxAmount:
			t.Errorf("%s has the invalid range %d to %d", s.Name, lowest, highest)
		case s.Default != 0 && (s.Values != nil || s.Default < lowest || s.Default > highest):
			t.Errorf("%s cannot have the default %d", s.Name, s.Default)
		}
		previous = s.Number
	}
}

// Nodes of different releases apply the same log, so they must agree on what a released level accepts. A release adds
// its level here, with a file that never changes again.
func TestReleasedLevelsAreFrozen(t *testing.T) {
	for _, level := range []uint8{3, 4, 5, 6, 7, 8} {
		var got strings.Builder
		for _, s := range Settings {
			if s.Level > level {
				continue
			}
			s.Values = slices.DeleteFunc(slices.Clone(s.Values), func(v Value) bool { return v.Level > level })
			lowest, highest := s.Bounds()
			if s.OldName != "" {
				s.Name += " (" + s.OldName + ")"
			}
			fmt.Fprintf(&got, "%d %s: %s %d..%d default=%d owner=%t %v\n",
				s.Number, s.Name, kindNames[s.Kind], lowest, highest, s.Default, s.OwnerOnly, s.Words())
		}
		path := fmt.Sprintf("testdata/level%d.txt", level)
		if want, err := os.ReadFile(path); err != nil || got.String() != string(want) {
			t.Errorf("the settings differ from %s (%v). A change needs a new level:\n%s", path, err, &got)
		}
	}
}
