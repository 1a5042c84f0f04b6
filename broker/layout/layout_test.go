package layout

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

var states = map[string]storage.NodeState{
	"added": storage.NodeAdded, "joining": storage.NodeJoining, "": storage.NodeMember,
	"leaving": storage.NodeLeaving, "wiping": storage.NodeWiping, "forced": storage.NodeForced,
	"removed": storage.NodeRemoved,
}

// parse reads nodes such as "A b:leaving". A capital is a voter, and a node without a state is a member.
func parse(copies uint8, text string) *Layout {
	l := &Layout{Version: 1, Copies: copies, Groups: make([]Placement, 2)}
	var voters []string
	for word := range strings.FieldsSeq(text) {
		letter, state, _ := strings.Cut(word, ":")
		name := strings.ToLower(letter)
		l.Nodes = append(l.Nodes, Node{
			Name: name, Client: name + ":1", Peer: name + ":2", State: states[state],
		})
		if name != letter {
			voters = append(voters, name)
		}
	}
	placeAll(l, voters)
	return l
}

func format(l *Layout) string {
	var words []string
	for _, n := range l.Nodes {
		word := n.Name
		if votes(l, &n) {
			word = strings.ToUpper(word)
		}
		for name, state := range states {
			if state == n.State && name != "" {
				word += ":" + name
			}
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// healthy returns what the nodes of a layout report once the groups have followed it.
func healthy(l *Layout) map[string]Seen {
	seen := map[string]Seen{}
	for _, n := range l.Nodes {
		seen[n.Name] = Seen{Answers: true, Complete: true, Votes: votes(l, &n), Wiped: n.State == storage.NodeWiping}
	}
	return seen
}

func TestPlan(t *testing.T) {
	type odd = map[string]Seen
	dead, copying, voting := Seen{}, Seen{Answers: true}, Seen{Answers: true, Complete: true, Votes: true}
	for _, c := range []struct {
		copies   uint8
		from, to string
		seen     odd
	}{
		{3, "A b:added", "A b:added", odd{"b": dead}},
		{3, "A b:added", "A b:added", odd{"b": {Answers: true, Outdated: true}}},
		{3, "A b:added", "A b:joining", nil},
		{3, "A b:joining", "A b", nil},
		{3, "A b c:joining", "A b c:joining", odd{"c": copying}},
		{3, "A b c:joining", "A b c:joining", odd{"c": {Answers: true, Complete: true, Full: true}}},
		{3, "A b c:joining", "A B C", nil},
		{3, "A b c", "A b c", odd{"b": dead}},
		{3, "A B c", "A B C", nil},
		{5, "A B C d", "A B C d", nil},
		{5, "A B C d e f", "A B C D E f", nil},
		{4, "A B C d", "A B C D", nil},
		{5, "A B C D E", "A B C D E", odd{"a": dead, "b": dead}},
		{3, "A B C d", "A B C d", odd{"a": dead}},
		{3, "A B C D E", "A B C d e", nil},
		{3, "A B:leaving C D E", "a b:leaving C D E", odd{"a": dead}},
		{3, "A:leaving B C d", "a:leaving B C D", nil},
		{3, "A:leaving B C d", "A:leaving B C d", odd{"d": copying}},
		{3, "a:leaving B C D", "a:leaving B C D", odd{"a": voting}},
		{3, "a:leaving B C D", "a:leaving B C D", odd{"d": copying}},
		{3, "a:leaving B C D", "a:leaving B C D", odd{"a": dead}},
		{3, "a:leaving B C D", "a:wiping B C D", nil},
		{3, "a:wiping B C D", "a:wiping B C D", odd{"a": dead}},
		{3, "a:leaving B C D", "a:leaving B C D", odd{"a": {Answers: true, Seeding: true}}},
		{3, "a:wiping B C D", "a:leaving B C D", odd{"a": voting}},
		{3, "a:wiping B C D", "a:removed B C D", nil},
		{3, "A:forced B C", "a:forced B C", nil},
		{3, "A:forced B C d", "a:forced B C D", nil},
		{3, "A:forced", "A:forced", nil},
		{3, "a:forced B C", "a:forced B C", odd{"a": {Votes: true}}},
		{3, "a:forced B C D", "a:forced B C D", odd{"a": dead, "b": copying, "c": copying}},
		{3, "a:forced B C D", "a:removed B C D", odd{"a": dead, "b": copying}},
	} {
		l := parse(c.copies, c.from)
		seen := healthy(l)
		for name, s := range c.seen {
			seen[name] = s
		}
		if got := format(Plan(l, seen)); got != c.to || format(l) != c.from {
			t.Errorf("with %d copies and %+v, %s becomes %s, want %s", c.copies, c.seen, c.from, got, c.to)
		}
	}
}

func TestRemovedNodeIsRemembered(t *testing.T) {
	l := parse(3, "a:forced B C")
	seen := healthy(l)
	seen["a"] = Seen{Replica: 7, Key: [32]byte{1}}
	l = Plan(l, seen)
	if _, err := Add(l, "a", "new:2", "new:1"); err == nil || !Outstanding(Find(l, "a")) {
		t.Fatal("its disk is forgotten")
	}
	l, _ = Destroy(l, "a")
	l, err := Add(l, "a", "new:2", "new:1")
	if err != nil {
		t.Fatal(err)
	}
	if a := Find(l, "a"); a.Floor != 8 || a.FormerKey != seen["a"].Key || a.Destroyed {
		t.Errorf("it is added as %+v", a)
	}
}

func TestEdits(t *testing.T) {
	type edit = func(*Layout) (*Layout, error)
	on := func(f func(*Layout, string) (*Layout, error), name string) edit {
		return func(l *Layout) (*Layout, error) { return f(l, name) }
	}
	add := func(name, host string) edit {
		return func(l *Layout) (*Layout, error) { return Add(l, name, host+":2", host+":1") }
	}
	copies := func(n int) edit { return func(l *Layout) (*Layout, error) { return SetCopies(l, n) } }
	force := func(answers bool) edit { return func(l *Layout) (*Layout, error) { return Force(l, "a", answers) } }
	for _, c := range []struct {
		copies uint8
		from   string
		edit   edit
		want   string // a layout, or a part of a refusal
	}{
		{3, "A C", add("b", "b"), "A b:added C"},
		{3, "A b:joining", add("b", "b"), "A b:joining"},
		{3, "A b:added", add("b", "x"), "first run: sealmq node rm b"},
		{3, "A b", add("b", "x"), "choose another name"},
		{3, "A b:leaving", add("b", "b"), "sealmq node cancel b"},
		{3, "A", add("b", "a"), "a already uses the address a:2"},
		{3, "A b:removed", add("c", "b"), "A b:removed c:added"},
		{3, "A b c d e f g h i j k l m n o p", add("q", "q"), "maximum of 16"},
		{3, "A B C", on(Remove, "a"), "3 voters, but only 2 nodes"},
		{3, "A", on(Remove, "a"), "Add a node first"},
		{3, "A b", on(Remove, "a"), "A:leaving b"},
		{3, "A B C d:added", on(Remove, "a"), "A:leaving B C d:added"},
		{3, "A:leaving B C d", on(Remove, "b"), "only 2 nodes would remain without b"},
		{3, "A B C d:added", on(Remove, "d"), "A B C d:removed"},
		{5, "A B C D E", on(Remove, "a"), "cluster set copies=3"},
		{3, "A B C D E", on(Remove, "a"), "A:leaving B C D E"},
		{3, "A", on(Remove, "x"), "has no node x"},
		{3, "A B C", force(true), "a is responding"},
		{3, "A B C", force(false), "A:forced B C"},
		{3, "A B C", on(Destroy, "a"), "add --force"},
		{3, "A:leaving B C", on(Cancel, "a"), "A:joining B C"},
		{3, "a:wiping B C D", on(Cancel, "a"), "too late"},
		{3, "A B C d", copies(5), "but the cluster has 4"},
		{3, "A B C d", copies(4), "3 or 5"},
	} {
		l := parse(c.copies, c.from)
		next, err := c.edit(l)
		if refusal, ok := errors.AsType[Refusal](err); ok && strings.Contains(string(refusal), c.want) {
			continue
		} else if err != nil || format(next) != c.want || format(l) != c.from {
			t.Errorf("%s becomes %+v, %v; want %s", c.from, next, err, c.want)
		}
	}
}

// After any edits, the planner comes to rest, and the layout can be stored. Only a node without a successor may wait.
func TestPlannerComesToRest(t *testing.T) {
	for seed := range uint64(500) {
		rng, l := rand.New(rand.NewPCG(seed, 0)), parse(3, "A B C")
		for range 40 {
			name := string(rune('a' + rng.IntN(9)))
			next, err := [](func() (*Layout, error)){
				func() (*Layout, error) { return Add(l, name, name+":2", name+":1") },
				func() (*Layout, error) { return Remove(l, name) },
				func() (*Layout, error) { return Cancel(l, name) },
				func() (*Layout, error) { return SetCopies(l, 3+2*rng.IntN(2)) },
				func() (*Layout, error) { return Plan(l, healthy(l)), nil },
			}[rng.IntN(5)]()
			if err == nil {
				l = next
			}
			if voters := len(l.Groups[0].Voters); voters != 3 && voters != 5 {
				t.Fatalf("seed %d: %s", seed, format(l))
			}
		}
		for range 8 {
			l = Plan(l, healthy(l))
		}
		var stored Layout
		if err := stored.Decode(l.Append(nil)); err != nil || !Equal(&stored, Plan(l, healthy(l))) {
			t.Fatalf("seed %d: %s does not rest, or is not stored: %v", seed, format(l), err)
		}
		waits := ""
		for _, n := range l.Nodes {
			waits += WaitsFor(l, &n, healthy(l))
		}
		if Settled(l) != (waits == "") || waits != "" && !strings.HasPrefix(waits, "no spare") {
			t.Fatalf("seed %d: %s waits for: %s", seed, format(l), waits)
		}
	}
}
