package layout

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/storage"
)

var states = map[string]storage.NodeState{
	"added": storage.NodeAdded, "joining": storage.NodeJoining, "": storage.NodeMember,
	"leaving": storage.NodeLeaving, "wiping": storage.NodeWiping, "forced": storage.NodeForced,
	"removed": storage.NodeRemoved,
}

func letters(text string) (names []string) {
	for _, letter := range text {
		names = append(names, string(letter))
	}
	return names
}

// parse reads a layout such as "a b@x c:leaving d | abc abc+d-c". The nodes come first, with their zones and states. A
// node without a state is a member. Then follow the voters of the control group, and the mail groups with their
// voters, their learners after "+", and their leaving nodes after "-". "copies=5" may precede it all.
func parse(text string) *Layout {
	l := &Layout{Version: 1, Copies: 3, RepairAfter: DefaultRepairAfter}
	if rest, five := strings.CutPrefix(text, "copies=5 "); five {
		text, l.Copies = rest, 5
	}
	nodes, groups, _ := strings.Cut(text, "|")
	for word := range strings.FieldsSeq(nodes) {
		word, state, _ := strings.Cut(word, ":")
		name, zone, _ := strings.Cut(word, "@")
		l.Nodes = append(l.Nodes, Node{
			Name: name, Client: name + ":1", Peer: name + ":2", Zone: zone, State: states[state],
		})
	}
	for word := range strings.FieldsSeq(groups) {
		word, leaving, _ := strings.Cut(word, "-")
		voters, learners, _ := strings.Cut(word, "+")
		l.Groups = append(l.Groups, Placement{
			Voters: letters(voters), Learners: letters(learners), Leaving: letters(leaving),
		})
	}
	for _, n := range l.Nodes {
		if control := &l.Groups[0]; isPresent(&n) && n.State != storage.NodeAdded && !control.Has(n.Name) {
			control.Learners = append(control.Learners, n.Name)
		}
	}
	return l
}

// format returns the nodes that are not members, and the groups, as parse reads them.
func format(l *Layout) string {
	var words []string
	for _, n := range l.Nodes {
		for name, state := range states {
			if state == n.State && name != "" {
				words = append(words, n.Name+":"+name)
			}
		}
	}
	words = append(words, "|")
	for id, g := range l.Groups {
		word := strings.Join(g.Voters, "")
		if id > 0 && len(g.Learners) > 0 {
			word += "+" + strings.Join(g.Learners, "")
		}
		if len(g.Leaving) > 0 {
			word += "-" + strings.Join(g.Leaving, "")
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// viewOf returns the view of a cluster whose groups have followed a layout. Each disk has 1,000 bytes, of which 900 are
// free, and each group has 100. Facts such as "dead:a copying:1d" change that; a digit is a group.
func viewOf(l *Layout, facts string) *View {
	v := (&View{map[string]Seen{}, make([]GroupSeen, len(l.Groups))}).assumeResponding(l, isPresent).predictAfter(l, l)
	for name, s := range v.Nodes {
		s.DiskBytes, s.FreeBytes = 1000, 900
		v.Nodes[name] = s
	}
	for id := range v.Groups[1:] {
		v.Groups[id+1].Bytes = 100
	}
	silences := map[string]time.Duration{"silent": time.Second, "absent": moveSilenceLimit, "dead": DefaultRepairAfter}
	for fact := range strings.FieldsSeq(facts) {
		what, names, _ := strings.Cut(fact, ":")
		var g *GroupSeen
		if names[0] <= '9' {
			g, names = &v.Groups[names[0]-'0'], names[1:]
			g.Confirmed = what != "leaderless"
		}
		for _, name := range letters(names) {
			s := v.Nodes[name]
			switch what {
			case "silent", "absent", "dead":
				s.Answers, s.SilentFor, s.Wiped = false, silences[what], false
				for _, g := range v.Groups {
					delete(g.Replicas, name)
				}
			case "copying":
				g.Replicas[name] = Replica{Votes: g.Replicas[name].Votes}
			case "votes":
				g.Voters, s.Wiped = with(g.Voters, name), false
			case "learns":
				g.Learners = with(g.Learners, name)
			case "voteless":
				g.Voters, g.Replicas[name] = without(g.Voters, name), Replica{Complete: true}
			case "tight":
				s.FreeBytes = 299
			case "half":
				s.FreeBytes = 350
			case "full":
				s.Full = true
			case "outdated":
				s.Outdated = true
			case "seeding":
				s.Seeding = true
			default:
				panic(fact)
			}
			v.Nodes[name] = s
		}
	}
	return v
}

// step is one call of Plan. An empty result stands for no change.
type step struct{ from, facts, to string }

func TestPlan(t *testing.T) {
	for rule, steps := range map[string][]step{
		"a new node takes only the control group": {
			{"a b:added | a a", "silent:b", ""},
			{"a b:added | a a", "outdated:b", ""},
			{"a b:added | a a", "", "b:joining | a a"},
			{"a b c d:joining | abc abc bca", "copying:0d", ""},
			{"a b c d:joining | abc abc bca", "full:d", ""},
			{"a b c d:joining | abc abc bca", "", "| abc abc+d-c bca"},
		},
		"a move has three layouts": {
			{"a b c d | abc abc+d-c bca", "copying:1d", ""},
			{"a b c d | abc abc+d-c bca", "", "| abc abd+c-c bca"},
			{"a b c d | abc abd+c-c bca", "votes:1c", ""},
			{"a b c d | abc abd+c-c bca", "voteless:1d", ""},
			{"a b c d | abc abd+c-c bca", "", "| abc abd bca"},
		},
		"a source keeps its copy until all voters have all bodies": {
			{"a b c d | abc abd+c-c bca", "copying:1a", ""},
			{"a b c d | abd abd+c-c", "dead:c copying:1a", ""},
			{"a b c d | abc abc+d-c bca", "silent:a", ""},
		},
		"voters grow to odd numbers only": {
			{"a b | a a a a", "", ""},
			{"a b c | a a", "", "| abc a+b"},
			{"a b c | abc a+b", "", "| abc a+bc"},
			{"a b c | abc a+bc", "copying:1c", ""},
			{"a b c | abc a+bc", "", "| abc abc"},
			{"a b c:removed | a a+b", "", "c:removed | a a"},
			{"copies=5 a b c d | abc abc", "", ""},
			{"a b c | ab ab", "", "| abc ab+c"},
		},
		"silence never lowers the number of voters": {
			{"copies=5 a b c d e | abcde abcde", "dead:ab", ""},
			{"a b c | abc abc", "dead:a", ""},
		},
		"fewer copies keep the voters that work": {
			{"a b c d e | abcde abcde", "", "| abcde abc+ed-ed"},
			{"a b:leaving c d e | cde abcde", "silent:a", "b:leaving | cde cde+ba-ba"},
			{"a@x b@x c@y d@y e@z | abcde abcde", "", "| abcde ace+db-db"},
		},
		"a node loses its groups after repair-after, and stays a member": {
			{"a b c d | abc abc", "absent:a", ""},
			{"a b c d | abc abc", "dead:a", "| dbc abc+d-a"},
			{"a b c d | dbc abc+d-a", "dead:a", "| dbc dbc+a-a"},
			{"a b c d | dbc dbc+a-a", "dead:a", "| dbc dbc"},
			{"a b c d | dbc abc+d-a", "copying:1d", "| dbc abc"},
		},
		"the groups of a dead node are rebuilt on several nodes at once": {
			{"a b c d e | bcdea abc acb", "dead:a", "| bcdea abc+d-a acb+e-a"},
		},
		"repair comes before leaving nodes, and those come before balance": {
			{"a b c d:leaving e f | abcef bcd abc", "dead:a full:f", "d:leaving | abcef bcd abc+e-a"},
			{"a b c d:leaving e | abc abc bca bcd", "", "d:leaving | abc abc bca bcd+e-d"},
			{"a b c d | bcd abc+d-c bca", "dead:a copying:1d", "| bcd abc+d-a bca"},
		},
		"a group moves for balance only if the counts differ by two": {
			{"a b c d | abc abc", "", ""},
			{"a b c d | abc abc bca", "", "| abc abc+d-c bca"},
		},
		"nothing moves for balance while a node is restarting": {
			{"a b c d e | abcde abc bca", "silent:e", ""},
			{"a b c d e | abcde abc bca", "dead:e", "| abcde abc+d-c bca"},
		},
		"preferred leaders are spread": {
			{"a b c | abc abc abc abc", "", "| abc bac cab abc"},
			{"a b c d e | abcde abc abc bde cde", "full:e", "| abcde bac abc dbe cde"},
		},
		"one group moves into a node, and one out of it": {
			{"a:leaving b c d | bcd abc abc", "", "a:leaving | bcd abc+d-a abc"},
			{"a:leaving b c d e | bcd abc+d-a abc", "copying:1d", ""},
			{"a b c d | bcd abc abc", "dead:a", "| bcd abc+d-a abc"},
		},
		"a group without a quorum holds no other move up": {
			{"a b c d e f | cdefa abc+d-c cef", "dead:f silent:ab copying:1d leaderless:1", "| cdefa abc+d-c cef+d-f"},
		},
		"no move fills a disk beyond 80 %": {
			{"a b c d | abc abc bca", "tight:d", ""},
			{"a b c d | bcd abc", "dead:a tight:d", ""},
			{"a b c d | bcd abc", "dead:a half:d", "| bcd abc+d-a"},
			{"a b c d e f | cdefa abc+d-c cef", "dead:f silent:ab copying:1d leaderless:1 half:d", ""},
		},
		"a move is taken back if its target fails": {
			{"a b c d | abc abc+d-c bca", "silent:d", ""},
			{"a b c d | abc abc+d-c bca", "absent:d", "| abc abc bca"},
			{"a b c d | abc abc+d-c bca", "full:d copying:1d", "| abc abc bca"},
			{"a b c d:leaving | abc abc+d-c bca", "", "d:leaving | abc abc bca"},
			{"a b c d | abc abd+c-c bca", "absent:d", "| abc abc+d-d bca"},
		},
		"no move gives a zone a majority": {
			{"a@x b@y c@z d@x | abc abc", "dead:c", ""},
			{"a@x b@y c@z d@x | abc abc bca", "", "| abc abc+d-a bca"},
			{"a@x b@y c@z d@x e@z | abc abc", "dead:c", "| abe abc+e-c"},
			{"a@x b@x c@y d@x | abc abc", "dead:c", "| abd abc+d-c"},
		},
		"groups spread over the zones once all members have one": {
			{"a@x b@x c@y d@z | abc abc", "", "| adc abc+d-b"},
			{"a@x b@x c@y d | abc abc", "", ""},
		},
		"the control group has five voters if the zones allow it": {
			{"a b c d e | abc abc", "", "| abcde abc"},
			{"a@x b@y c@z d@x e@x | abc abc", "", ""},
			{"a b c d e:leaving | abcde abc", "", "e:leaving | abc abc"},
			{"a b c d e f | abcde bcd", "dead:a", "| fbcde bcd"},
		},
		"a node is removed only when every group has committed a configuration without it": {
			{"a:leaving b c d | bcd bcd", "votes:0a", ""},
			{"a:leaving b c d | bcd bcd", "learns:1a", ""},
			{"a:leaving b c d | bcd bcd", "leaderless:1", ""},
			{"a:leaving b c d | bcd bcd", "silent:a", ""},
			{"a:leaving b c d | bcd bcd", "seeding:a", ""},
			{"a:leaving b c d | bcd bcd", "", "a:wiping | bcd bcd"},
			{"a:wiping b c d | bcd bcd", "silent:a", ""},
			{"a:wiping b c d | bcd bcd", "", "a:removed | bcd bcd"},
			{"a:forced b c | bc bc", "dead:a leaderless:1", ""},
			{"a:forced b c | bc bc", "dead:a learns:1a", ""},
			{"a:forced b c | bc bc", "dead:a", "a:removed | bc bc"},
		},
		"a forced node waits for no successor": {
			{"a:forced b c | abc abc", "silent:a", "a:forced | bc bc"},
			{"a:forced b c d | abc abc", "silent:a", "a:forced | bcd bc+d"},
			{"a:forced b c d | bcd abc", "silent:ab leaderless:1", ""},
		},
		"a recovered node keeps the only copy": {
			{"a b c d | abc abc", "votes:1d copying:1abc", "| abc abc+d-d"},
			{"a b c d | abc abc+d-c", "votes:1d copying:1abc full:d", "| abc abc+d-d"},
			{"a:wiping b c d | bcd bcd", "votes:1a copying:1bcd", "a:leaving | bcd bcd+a-a"},
			{"a:forced b:forced c:forced d | d abc+d-d", "silent:abc", "a:forced b:forced c:forced | d d+c-c"},
		},
	} {
		for _, s := range steps {
			l := parse(s.from)
			before := format(l)
			if s.to == "" {
				s.to = before
			}
			if got := format(Plan(l, viewOf(l, s.facts))); got != s.to || format(l) != before {
				t.Errorf("%s: %q with %q becomes %q, want %q", rule, s.from, s.facts, got, s.to)
			}
		}
	}
}

func TestRepairCanBeOff(t *testing.T) {
	l, _ := SetRepairAfter(parse("a b c d | abc abc"), 0)
	if next := Plan(l, viewOf(l, "dead:a")); !Equal(l, next) {
		t.Errorf("the layout becomes %s", format(next))
	}
}

func TestSmallGroupFitsOnADiskThatOthersHaveFilled(t *testing.T) {
	l := parse("a b c d | abc abc bca")
	v := viewOf(l, "")
	v.Nodes["d"] = Seen{Answers: true, DiskBytes: 100_000, FreeBytes: 10_000}
	if Equal(l, Plan(l, v)) {
		t.Error("nothing moves")
	}
}

func TestRemovedNodeIsRemembered(t *testing.T) {
	l := parse("a:forced b c | bc bc")
	v := viewOf(l, "")
	v.Nodes["a"] = Seen{Replica: 7, Key: [32]byte{1}}
	l = Plan(l, v)
	if _, err := Add(l, "a", "new:2", "new:1", ""); err == nil || !Outstanding(Find(l, "a")) {
		t.Fatal("its disk is forgotten")
	}
	l, _ = Destroy(l, "a")
	l, err := Add(l, "a", "new:2", "new:1", "")
	if err != nil {
		t.Fatal(err)
	}
	if a := Find(l, "a"); a.Floor != 8 || a.FormerKey != v.Nodes["a"].Key || a.Destroyed {
		t.Errorf("it is added as %+v", a)
	}
}

func TestEdits(t *testing.T) {
	type edit = func(*Layout, *View) (*Layout, error)
	on := func(f func(*Layout, string) (*Layout, error), name string) edit {
		return func(l *Layout, _ *View) (*Layout, error) { return f(l, name) }
	}
	add := func(name, host string) edit {
		return func(l *Layout, _ *View) (*Layout, error) { return Add(l, name, host+":2", host+":1", "") }
	}
	remove := func(name string) edit {
		return func(l *Layout, v *View) (*Layout, error) { return Remove(l, v, name) }
	}
	copies := func(n int) edit { return func(l *Layout, v *View) (*Layout, error) { return SetCopies(l, v, n) } }
	force := func(l *Layout, v *View) (*Layout, error) { return Force(l, "a", v.Nodes["a"].Answers) }
	for _, c := range []struct {
		from, facts string
		edit        edit
		want        string // the nodes that are not members, or a part of a refusal
	}{
		{"a c | a a", "", add("b", "b"), "b:added |"},
		{"a b:joining | a a", "", add("b", "b"), "b:joining |"},
		{"a b:added | a a", "", add("b", "x"), "first remove it: sealmq node rm b"},
		{"a b | a a", "", add("b", "x"), "choose another name"},
		{"a b:leaving | a a", "", add("b", "b"), "sealmq node cancel b"},
		{"a | a a", "", add("b", "a"), "a already uses the address a:2"},
		{"a b:removed | a a", "", add("c", "b"), "b:removed c:added |"},
		{"a b c | abc abc", "", remove("a"), "3 voters, but only 2 nodes"},
		{"a | a a", "", remove("a"), "Add a node first"},
		{"a b | a a", "", remove("a"), "a:leaving |"},
		{"a b c d:added | abc abc", "silent:d", remove("a"), "a:leaving d:added |"},
		{"a b c d | abc abc", "silent:b", remove("a"), "a:leaving |"},
		{"a b c d | abc abc", "dead:a", remove("a"), "a:leaving |"},
		{"a b c d | abc abc", "dead:d", remove("a"), "it waits for d to respond"},
		{"a:leaving b c d | bcd abc", "", remove("b"), "only 2 nodes would remain without b"},
		{"a b c d:added | abc abc", "", remove("d"), "d:removed |"},
		{"copies=5 a b c d e | abcde abcde", "", remove("a"), "cluster set copies=3"},
		{"a b c d e | abcde abcde", "", remove("a"), "a:leaving |"},
		{"a@x b@y c@z d@y | abc abc", "", remove("a"), "zone y would have more than 1 of its 3 voters"},
		{"a b c d | abc abc", "half:d", remove("a"), "a:leaving |"},
		{"a b c d | abc abc bca", "half:d", remove("a"), "the disk of d would have 850 B of 1.0 kB in use"},
		{"a b c d e | cdeab abc", "silent:bc leaderless:1", remove("a"), "needs 2 of its 3 voters, but only 1 respond"},
		{"a | a a", "", remove("x"), "has no node x"},
		{"a b c | abc abc", "", force, "a is responding"},
		{"a b c | abc abc", "silent:a", force, "a:forced |"},
		{"a b c | abc abc", "", on(Destroy, "a"), "add --force"},
		{"a:leaving b c | abc abc", "", on(Cancel, "a"), "a:joining |"},
		{"a:wiping b c d | bcd bcd", "", on(Cancel, "a"), "too late"},
		{"a b c d | abc abc", "", copies(5), "but the cluster has 4"},
		{"a b c d | abc abc", "", copies(4), "3 or 5"},
		{"a b c d e:added | abc abc", "silent:e", copies(5), "e:added |"},
		{"a b c d e | abcde abc", "tight:e", copies(5), "the disk of e would have"},
		{"a@x b@y c@z d@x e@x | abc abc", "", copies(5), "zone x would have more than 2 of its 5 voters"},
		{"copies=5 a b c d e | abcde abcde", "silent:de", copies(3), "|"},
		{"copies=5 a@x b@x c@y d@y e@z | abcde abcde", "silent:d", copies(3), "|"},
		{"copies=5 a@x b@x c@y d@y e@z | abcde abcde", "silent:de", copies(3), "only 2 of its 3 voters would"},
		{"a b c d:removed | abc abc", "", on(Cancel, "d"), "d is already removed"},
	} {
		l := parse(c.from)
		before := format(l)
		next, err := c.edit(l, viewOf(l, c.facts))
		if refusal, ok := errors.AsType[Refusal](err); ok && strings.Contains(string(refusal), c.want) {
			continue
		} else if err != nil || !strings.HasPrefix(format(next), c.want) || format(l) != before {
			t.Errorf("%s becomes %+v, %v; want %s", c.from, next, err, c.want)
		}
	}
}

func TestExplain(t *testing.T) {
	for _, c := range []struct{ layout, facts, node, want string }{
		{"a b c d | abc abc+d-c bca cab abc", "copying:1d", "d",
			"3 groups to take; group 1: d is copying it, to replace c"},
		{"a b c d e | abcde abc bca", "silent:e", "d", "does not move while these nodes do not respond: e"},
		{"a:leaving b c d:added | abc abc", "silent:d", "a", "it waits for d to respond"},
		{"a b c d:joining | abc abc", "silent:d seeding:d", "d", "it is copying the control group"},
		{"a b c d:joining | abc abc", "dead:d seeding:d", "d", "sealmq node rm d --force"},
		{"a:leaving b c d | abc abc", "silent:b", "a", "these do not: b"},
		{"a:leaving b c d | bcd bcd", "silent:a", "a", "sealmq node rm a --force"},
		{"a:forced b c d e | cde abc", "silent:ab leaderless:1", "a", "it has no leader"},
		{"a@x b@y c@z d@x | abc abc", "dead:c", "", "no node can replace c: zone x would have"},
	} {
		l := parse(c.layout)
		p := Explain(l, viewOf(l, c.facts))
		got := p.Groups[1]
		if c.node != "" {
			got = p.Nodes[c.node]
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q with %q waits for %q, want %q", c.layout, c.facts, got, c.want)
		}
	}
}

func TestShrinkingControlGroupNeedsNoSuccessor(t *testing.T) {
	l := parse("a:leaving b c d e | abcde bcd")
	if got := Explain(l, viewOf(l, "")).Groups[0]; got != "it is giving up voters" {
		t.Errorf("the control group waits for %q", got)
	}
}

func numbered(nodes, zones int) (all []Node) {
	for i := range nodes {
		all = append(all, Node{Name: fmt.Sprintf("n%03d", i), Client: fmt.Sprint(i, ":1"), Peer: fmt.Sprint(i, ":2")})
		if zones > 0 {
			all[i].Zone = fmt.Sprint("z", i%zones)
		}
	}
	return all
}

func TestNewClusterIsBalanced(t *testing.T) {
	for _, c := range []struct{ nodes, zones, groups, copies int }{
		{1, 0, 4, 1}, {3, 0, 4, 3}, {5, 0, 4, 5}, {6, 0, 4, 3}, {6, 3, 8, 3}, {12, 3, 4, 3},
		{12, 4, 16, 3}, {40, 5, 63, 3},
	} {
		l := Spread(numbered(c.nodes, c.zones), c.groups)
		p := newPlanner(l, viewOf(l, ""))
		var held, led []int
		for _, n := range l.Nodes {
			held, led = append(held, p.load[n.Name].groups), append(led, 0)
			for _, g := range l.Groups[1:] {
				led[len(led)-1] += bit(g.Voters[0] == n.Name)
				if len(g.Voters) != c.copies || p.zoneExcess(g.Voters, c.copies) > 0 {
					t.Fatalf("%+v has the placement %+v", c, g)
				}
			}
		}
		if slices.Max(held)-slices.Min(held) > 1 || slices.Max(led)-slices.Min(led) > 1 {
			t.Errorf("%+v: the nodes hold %v groups and lead %v", c, held, led)
		}
	}
}

func TestNodesAreLimited(t *testing.T) {
	if _, err := Add(First(numbered(MaxNodes, 0), 1), "x", "x:2", "x:1", ""); err == nil {
		t.Error("one node too many is added")
	}
}
