package machine

// Empty is the reason why a receiver got no message. The numbers are part of the client protocol.
type Empty uint8

// The reasons. If several apply, the first one is reported.
const (
	EmptyNotSaid Empty = iota // there are messages that the receiver could get
	EmptyPaused               // receiving is paused
	EmptyLimit                // MaxInFlight messages are leased
	EmptyNoKey                // only messages of other key epochs are ready
	EmptyLeased               // no message is ready, and some are leased
	EmptyDelayed              // all messages are delayed or dead-lettered
	EmptyDead                 // all messages are dead letters
	EmptyNothing              // there is no message
	EmptyHeld                 // replaces EmptyDead if messages wait for a dead letter
)

// explainEmpty returns the reason why a receiver with the keys of the given epochs gets no message.
func (mb *mailbox) explainEmpty(keys epochRange) Empty {
	ready, others := false, false
	for i := range mb.epochs.list {
		if e := &mb.epochs.list[i]; e.Ready > 0 {
			ready = ready || keys.has(e.Epoch)
			others = others || !keys.has(e.Epoch)
		}
	}
	switch {
	case mb.settings.paused&PauseReceiving != 0:
		return EmptyPaused
	case mb.counts.leased >= MaxInFlight:
		return EmptyLimit
	case mb.features.Order.StrictDead != 0 && (ready || others || mb.counts.delayed+mb.counts.parked.Behind > 0):
		return EmptyHeld
	case mb.settings.strict && mb.strictlyBlocked():
		ready = false
		others = false
	}
	switch {
	case ready:
		return EmptyNotSaid
	case others:
		return EmptyNoKey
	case mb.counts.leased > 0:
		return EmptyLeased
	case mb.counts.delayed > 0:
		return EmptyDelayed
	case mb.features.Order.HeldKeys > 0:
		return EmptyHeld
	case mb.counts.dead > 0:
		return EmptyDead
	}
	return EmptyNothing
}
