package node

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker/layout"
)

func sampleSurvey() *survey {
	return &survey{
		"a#1", []string{"b"}, []logSurvey{{true, false, true, 9, entryID{8, 7}, entryID{6, 5}, []string{"c"}}},
		layout.First([]layout.Node{{Name: "a", Floor: 1, Lost: true}}, 0),
	}
}

func TestSurveyEncoding(t *testing.T) {
	s := sampleSurvey()
	b := s.append(nil)
	want := "01" + "03612331" + "010162" + "01" + "05" + "0908070605" + "010163"
	if got := hex.EncodeToString(bytes.TrimSuffix(b, s.layout.Append(nil))); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got, err := parseSurvey(b, 1); err != nil || !bytes.Equal(got.append(nil), b) || !got.layout.Nodes[0].Lost {
		t.Errorf("it comes back as %+v, %v", got, err)
	}
	if _, err := parseSurvey(b, 2); err == nil {
		t.Error("a survey with too few groups is accepted")
	}
	for n := range b {
		if _, err := parseSurvey(b[:n], 1); err == nil {
			t.Errorf("the first %d bytes are accepted", n)
		}
	}
}

func TestChoiceOfSurvivor(t *testing.T) {
	at := func(replica string, term, index uint64, voters string) *survey {
		log := logSurvey{held: voters != "", last: entryID{term, index}, voters: strings.Fields(voters)}
		return &survey{replica: replica, logs: []logSurvey{log}}
	}
	for _, c := range []struct {
		name string
		a, b *survey
		want string // empty if the group needs no recovery
	}{
		{"a majority", at("a", 1, 5, "a b c"), at("b", 1, 9, "a b c"), ""},
		{"a fourth voter during a move", at("a", 1, 5, "a b c"), at("b", 1, 6, "a b c d"), "b"},
		{"a missed promotion", at("a", 1, 5, "a c d"), at("b", 1, 9, "a b c"), ""},
		{"the term before the index", at("a", 1, 9, "a b c d e"), at("b", 2, 5, "a b c d e"), "b"},
		{"a reseeded voter", at("a", 1, 5, "a b c"), at("b#7", 1, 5, "a b c"), "a"},
		{"a voter that has dropped the group", at("a", 1, 5, "a b c"), at("b", 0, 0, ""), "a"},
		{"a voter that is replacing its rows", at("a", 1, 5, "a b c"), at("b", 0, 2, ""), ""},
		{"an earlier recovery", at("a", 1, 5, "a b c d e"), at("b", 2, 6, "b"), ""},
	} {
		got := ""
		if survivors := []*survey{c.a, c.b}; !canElect(survivors, 0) {
			got = mostRecent(survivors, 0, nil).node()
		}
		if got != c.want {
			t.Errorf("%s: recovered on %q, want %q", c.name, got, c.want)
		}
	}
}
