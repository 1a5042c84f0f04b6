package bodies

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// readJoinedBody returns the body record of a message with a shared body: its own part, and the shared one behind it.
func (g *Group) readJoinedBody(a *storage.Address) ([]byte, error) {
	ownAt, sharedAt := a.Parts()
	own, err := g.Read(ownAt)
	if err != nil {
		return nil, err
	}
	shared, err := g.Read(sharedAt)
	if err != nil {
		return nil, err
	}
	return slices.Concat(own, shared), nil
}

// Shared bodies are weighed every sharedEvery at most, and for at most 1/sharedPart of the time.
const (
	sharedEvery = 5 * time.Second
	sharedPart  = 50
)

// sharedWeight is the size that the live shared bodies of a group had when they were last weighed.
type sharedWeight struct {
	bytes  uint64
	before machine.SharedBytes
	next   time.Time
}

// LiveBytes returns the size of the group's live bodies. A shared body counts once, and may still count until the next
// measurement. The relocator looks for space when this figure falls, so it must not fall early.
func (g *Group) LiveBytes() uint64 {
	weight := g.shared.Load()
	now := g.replica.SharedBytes()
	shared := now.Named
	if weight != nil {
		shared = min(shared, weight.bytes+now.Stored-weight.before.Stored)
	}
	return g.replica.LiveBytes() + shared
}

// measureSharedBodies updates the size of the live shared bodies, if it may have changed and the last measurement is
// old enough.
func (g *Group) measureSharedBodies() error {
	began, weight := time.Now(), sharedWeight{before: g.replica.SharedBytes()}
	if last := g.shared.Load(); last != nil && (last.before == weight.before || began.Before(last.next)) {
		return nil
	}
	if weight.before.Named > 0 {
		rows, closer, err := g.replica.Messages()
		if err != nil {
			return err
		}
		defer closer.Close()
		weight.bytes, err = rows.SharedBytes()
		if err != nil {
			return err
		}
		weight.next = began.Add(max(sharedEvery, sharedPart*time.Since(began)))
	}
	g.shared.Store(&weight)
	return nil
}
