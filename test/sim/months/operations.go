package months

import "slices"

// An operation is something that a service or an operator does.
type operation struct {
	weight int
	always bool // it is part of every schedule
	run    func(*run)
}

var operations = []operation{
	{weight: 20, always: true, run: (*run).send},
	{weight: 7, always: true, run: (*run).sendFromProgram},
	{weight: 3, always: true, run: (*run).rollBack},
	{weight: 13, always: true, run: (*run).receive},
	{weight: 6, always: true, run: (*run).receiveInProgram},
	{weight: 4, always: true, run: (*run).passAnyJob},
	{weight: 2, run: (*run).deploy},
	{weight: 8, always: true, run: (*run).peek},
	{weight: 6, run: (*run).replay},
	{weight: 5, run: (*run).clearDeadLetters},
	{weight: 8, run: (*run).changeSettings},
	{weight: 3, run: (*run).saveBacklog},
	{weight: 1, run: (*run).recreateMailbox},
	{weight: 2, run: (*run).collectReceipts},
	{weight: 7, run: (*run).useWrongClock},
	{weight: 3, run: (*run).addTemporarySender},
	{weight: 2, run: (*run).dismissSender},
	{weight: 1, run: (*run).rekeyAtOnce},
	{weight: 3, run: (*run).rekeyInSteps},
	{weight: 1, run: (*run).loseFileToThief},
	{weight: 2, always: true, run: (*run).findLostKeys},
	{weight: 2, run: (*run).loseIdentity},
	{weight: 1, run: (*run).replaceOrganisationKey},
	{weight: 2, run: (*run).withdrawTitle},
	{weight: 3, run: (*run).changeQuota},
	{weight: 2, run: (*run).distrust},
	{weight: 1, run: (*run).cutPower},
}

// duringHold has what services do before an operator has confirmed the clocks.
var duringHold = []func(*run){(*run).send, (*run).receive, (*run).peek}

// chooseOperations returns the operations of a schedule, each as often as its weight. It leaves some out, because one
// operation can keep repairing what another one breaks.
func (r *run) chooseOperations() (deck []func(*run)) {
	for _, op := range operations {
		if op.always || r.chance(65) {
			deck = append(deck, slices.Repeat([]func(*run){op.run}, op.weight)...)
		}
	}
	return deck
}

func (r *run) perform(deck []func(*run), n int) {
	for i := 0; i < n && r.ctx.Err() == nil; i++ {
		pick(r, deck...)(r)
	}
}
