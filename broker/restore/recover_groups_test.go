package restore

import (
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
)

func TestChoiceOfSurvivor(t *testing.T) {
	at := func(replica string, term, index uint64, voters string) *peerrpc.NodeSurvey {
		last := peerrpc.EntryID{Term: term, Index: index}
		log := peerrpc.LogSurvey{Held: voters != "", Last: last, Voters: strings.Fields(voters)}
		return &peerrpc.NodeSurvey{Replica: replica, Logs: []peerrpc.LogSurvey{log}}
	}
	for _, c := range []struct {
		name string
		a, b *peerrpc.NodeSurvey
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
		if survivors := []*peerrpc.NodeSurvey{c.a, c.b}; !canElect(survivors, 0) {
			got = findMostRecent(survivors, 0, nil).Node()
		}
		if got != c.want {
			t.Errorf("%s: recovered on %q, want %q", c.name, got, c.want)
		}
	}
}
