package world

import (
	"slices"
	"strings"
)

// Event is a kind of occurrence that a simulation is meant to reach. Kinds are declared in advance, so that a run can
// tell which ones never happened.
type Event struct {
	Name string
	Rare bool // a short run does not have to reach it
}

// declared is written only while packages are initialized.
var declared []Event

// Declare declares a kind of event. It must be called in the initializer of a package-level variable.
func Declare(name string) Event { return declare(Event{Name: name}) }

// DeclareRare is like [Declare], for an event that only long runs reach.
func DeclareRare(name string) Event { return declare(Event{Name: name, Rare: true}) }

func declare(e Event) Event {
	if slices.ContainsFunc(declared, func(other Event) bool { return other.Name == e.Name }) {
		panic("the event is declared twice: " + e.Name)
	}
	declared = append(declared, e)
	return e
}

// Declared returns all kinds of events, sorted by name.
func Declared() []Event {
	return slices.SortedFunc(slices.Values(declared), func(a, b Event) int { return strings.Compare(a.Name, b.Name) })
}

// NodesPrefix begins the names of the events that come from changes of the nodes.
const NodesPrefix = "nodes: "

// MessagesChecked counts the messages whose fate was compared with a model.
var MessagesChecked = Declare("message checked")

// Count records that an event was observed. An attempt to cause the event does not count.
func (w *World) Count(e Event) { w.Add(e, 1) }

// Add is like [World.Count] for n events.
func (w *World) Add(e Event, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[e] += n
}

// Counts returns how often each event has happened, by name.
func (w *World) Counts() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := map[string]int{}
	for e, n := range w.counts {
		all[e.Name] = n
	}
	return all
}
