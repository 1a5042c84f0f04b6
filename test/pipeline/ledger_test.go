package pipeline

import (
	"fmt"
	"maps"
	"slices"
	"testing"
)

const centsPerItem = 250

// An order is a row that has committed in the shop's own table.
type order struct {
	id, customer string
	quantity     int
}

// An effect is a row that a handler has written. Its table has no constraint that would refuse a duplicate.
type effect struct {
	id    string
	cents int
}

// A ledger judges effects by the orders that have committed. It knows nothing of messages, outboxes or inboxes, and it
// remembers orders that a restore of the database takes away.
type ledger struct {
	orders   []order // Those of one customer are in the order of their commits.
	position map[string]int
}

func (l *ledger) recordOrders(orders []order) {
	if l.position == nil {
		l.position = map[string]int{}
	}
	for _, o := range orders {
		if _, isKnown := l.position[o.id]; !isKnown {
			l.position[o.id] = len(l.orders)
			l.orders = append(l.orders, o)
		}
	}
}

// findings has the IDs of the orders that have gone wrong, by what has happened to them.
type findings map[string][]string

const (
	missing     = "never took effect"
	repeated    = "took effect again"
	overtaken   = "took effect after a later order of their customer"
	uncommitted = "took effect without a commit"
	altered     = "took effect with a wrong amount"
)

// judgeEffects takes the effects in the order in which they were written.
func (l *ledger) judgeEffects(effects []effect) findings {
	found, seen, latest := findings{}, map[string]bool{}, map[string]int{}
	note := func(problem, id string) { found[problem] = append(found[problem], id) }
	for _, e := range effects {
		position, isCommitted := l.position[e.id]
		if !isCommitted {
			note(uncommitted, e.id)
			continue
		}
		o := l.orders[position]
		switch {
		case seen[e.id]:
			note(repeated, e.id)
		case position < latest[o.customer]:
			note(overtaken, e.id)
		case e.cents != centsPerItem*o.quantity:
			note(altered, e.id)
		}
		seen[e.id] = true
		latest[o.customer] = max(latest[o.customer], position)
	}
	for _, o := range l.orders {
		if !seen[o.id] {
			note(missing, o.id)
		}
	}
	return found
}

func (f findings) String() (text string) {
	for _, problem := range slices.Sorted(maps.Keys(f)) {
		text += fmt.Sprintf("\n%d orders %s, such as %s", len(f[problem]), problem, f[problem][0])
	}
	return text
}

func TestLedgerFindsEachProblem(t *testing.T) {
	var l ledger
	l.recordOrders([]order{{"a1", "ann", 1}, {"b1", "bob", 1}})
	l.recordOrders([]order{{"a1", "ann", 1}, {"a2", "ann", 2}})
	a1, a2, b1 := effect{"a1", 250}, effect{"a2", 500}, effect{"b1", 250}
	for _, c := range []struct {
		effects []effect
		want    findings
	}{
		{[]effect{a1, a2, b1}, findings{}},
		{[]effect{a1, a2}, findings{missing: {"b1"}}},
		{[]effect{a1, b1, a2, a1}, findings{repeated: {"a1"}}},
		{[]effect{a2, b1, a1}, findings{overtaken: {"a1"}}},
		{[]effect{a1, b1, {"c1", 250}, a2}, findings{uncommitted: {"c1"}}},
		{[]effect{a1, b1, {"a2", 250}}, findings{altered: {"a2"}}},
	} {
		if got := l.judgeEffects(c.effects); !maps.EqualFunc(got, c.want, slices.Equal) {
			t.Errorf("%v: got %q, want %q", c.effects, got, c.want)
		}
	}
}
