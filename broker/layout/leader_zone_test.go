package layout

import "testing"

func TestLeaderZoneOrdersOnlyVoters(t *testing.T) {
	const three, four = "a@x b@y c@z | ", "a@x b@y c@z d@z | "
	for name, c := range map[string]struct{ from, facts, want string }{
		"all groups":           {three + "abc abc bca cab", "", "| cab cab cba cab"},
		"another zone is down": {three + "abc abc bca", "absent:a", "| cab cab cba"},
		"the zone is down":     {three + "abc abc bca", "silent:c", "| abc abc bca"},
		"its disk is full":     {three + "abc abc bca", "full:c", "| abc abc bca"},
		"a restart":            {four + "cda cda", "silent:c", "| cda cda"},
		"a longer absence":     {four + "cda cda", "absent:c", "| dca dca"},
		"balance in the zone":  {"a@x b@z c@z | abc abc abc", "", "| bac cba bac"},
		"no voter in the zone": {"a@w b@x c@y d@z | abc abc abd", "", "| abc abc dab"},
	} {
		l, err := SetLeaderZone(parse(c.from), "z")
		if err != nil {
			t.Fatal(err)
		}
		l = Plan(l, viewOf(l, c.facts))
		if got, next := format(l), format(Plan(l, viewOf(l, c.facts))); got != c.want || next != got {
			t.Errorf("%s: %q and then %q, want %q", name, got, next, c.want)
		}
	}
}

func TestLeaderZoneNeedsANode(t *testing.T) {
	for _, nodes := range []string{"a b c", "a@x b@y c@Z", "a@x b@y c@y d@z:removed"} {
		if _, err := SetLeaderZone(parse(nodes+" | abc abc"), "z"); err == nil {
			t.Errorf("%s: accepted", nodes)
		}
	}
}

func TestLeaderZoneIsStoredBesideWantedVoters(t *testing.T) {
	l := parse("a@x | a a")
	for _, l.LeaderZone = range []string{"", "x"} {
		for l.WantedVoters = range 2 {
			var got Layout
			err := got.Decode(l.Append(nil))
			if err != nil || got.LeaderZone != l.LeaderZone || got.WantedVoters != l.WantedVoters {
				t.Errorf("%+v, %v; want %+v", got, err, l)
			}
		}
	}
}
