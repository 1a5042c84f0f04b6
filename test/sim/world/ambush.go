package world

import (
	"context"
	"slices"
	"time"
)

// Ambush cuts the power in the middle of a write. Timers cannot do that, because they fire only when every goroutine
// waits.
type Ambush struct {
	// The first of the watched nodes that is about to make a matching change loses its power.
	Watch    []*Node
	Parts    []*Part // if empty, all parts match
	Starting bool    // only changes of a node that is starting match
	Skip     int     // the number of matching changes to let pass first
	// With are further nodes that lose their power at the same instant.
	With []*Node

	world   *World
	victims chan []*Node
}

// Arm sets an ambush. The caller must then call [Ambush.Wait].
func (w *World) Arm(a Ambush) *Ambush {
	a.world, a.victims = w, make(chan []*Node, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ambushes = append(w.ambushes, &a)
	return &a
}

// Wait returns the nodes whose power was cut, which stay down until they are started. If no matching change comes
// within limit, Wait cuts the power then.
func (a *Ambush) Wait(ctx context.Context, limit time.Duration) (victims []*Node) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case victims = <-a.victims:
	case <-ctx.Done():
		if len(a.world.takeAmbushes(func(each *Ambush) bool { return each == a })) > 0 {
			a.spring(a.Watch[0], nil)
		}
		victims = <-a.victims
	}
	for _, n := range victims {
		n.awaitDown()
	}
	return victims
}

func (a *Ambush) spring(first *Node, inside *Part) {
	victims := []*Node{first}
	first.cutPower(inside)
	for _, n := range a.With {
		if n != first {
			n.cutPower(nil)
			victims = append(victims, n)
		}
	}
	a.victims <- victims
}

// springAmbushes is called before a node changes a part of its disk.
func (w *World) springAmbushes(n *Node, part *Part, starting bool) {
	due := w.takeAmbushes(func(a *Ambush) bool {
		if !slices.Contains(a.Watch, n) || a.Starting && !starting ||
			len(a.Parts) > 0 && !slices.Contains(a.Parts, part) {
			return false
		}
		a.Skip--
		return a.Skip < 0
	})
	for _, a := range due {
		a.spring(n, part)
	}
}

// takeAmbushes disarms and returns the ambushes for which is returns true.
func (w *World) takeAmbushes(is func(*Ambush) bool) (taken []*Ambush) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ambushes = slices.DeleteFunc(w.ambushes, func(a *Ambush) bool {
		if !is(a) {
			return false
		}
		taken = append(taken, a)
		return true
	})
	return taken
}
