package names

import (
	"slices"
	"testing"
	"time"
)

func TestLongestScopeApplies(t *testing.T) {
	since := time.Date(2027, 1, 31, 18, 0, 0, 0, time.UTC)
	written := []Scope{
		{"acme.>", keyOf('A'), since}, {"acme.eu.>", keyOf('B'), since}, {"acme.eu.x", keyOf('C'), since},
	}
	all, err := ParseScopes("file", FormatScopes(written))
	if err != nil || !slices.Equal(all, written) {
		t.Fatalf("%v, %v", all, err)
	}
	for name, want := range map[string]*Scope{
		"acme": nil, "acme.eu": &all[0], "acme.eu.y": &all[1], "acme.eu.x": &all[2], "acmes.eu": nil,
	} {
		if got := findScope(all, name); got != want {
			t.Errorf("%s is in the scope %v, want %v", name, got, want)
		}
	}
}

func TestBadScopesAreRefused(t *testing.T) {
	good := Scope{Names: "acme.>", Key: keyOf('A')}
	for name, all := range map[string][]Scope{
		"a star": {{Names: "acme.*", Key: good.Key}}, "no key": {{Names: good.Names}}, "twice": {good, good},
	} {
		if _, err := ParseScopes("file", FormatScopes(all)); err == nil || CheckScopes(all) == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}
