package model

import "slices"

// A Case is a situation in which a rule has something to decide. A history without it does not test that rule.
type Case string

// The cases.
const (
	KeyRetried     Case = "ordered message handled after the retry of its predecessor"
	KeyReleased    Case = "ordered message handled after the requeue of the dead letter that held it"
	KeyContinued   Case = "ordered message handled behind a dead letter"
	KeyDelayed     Case = "ordered message handled after its delayed predecessor"
	KeyHandedOver  Case = "ordering key handled by two workers"
	KeyRepeated    Case = "ordered message repeated without counting an attempt"
	StrictHandled  Case = "message of a strict mailbox handled after its predecessor"
	PriorityAhead  Case = "message overtook one of a lower priority"
	PriorityInTurn Case = "message of a lower priority got its turn"
	LeasesLimited  Case = "message took the last place under max-leased"
	RatePaced      Case = "ready message waited for the delivery rate"
	RetriedEarly   Case = "message delivered before the end of its retry delay, on request"
)

// Cases lists all cases.
var Cases = []Case{KeyRetried, KeyReleased, KeyContinued, KeyDelayed, KeyHandedOver, KeyRepeated, StrictHandled,
	PriorityAhead, PriorityInTurn, LeasesLimited, RatePaced, RetriedEarly}

// Reached counts the messages that were in each case.
func (m *Model) Reached() map[Case]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[Case]int{}
	for _, b := range m.mailboxes {
		for _, x := range b.messages {
			for c, reached := range x.cases() {
				if reached {
					all[c]++
				}
			}
		}
	}
	return all
}

func (x *message) cases() map[Case]bool {
	if len(x.deliveries) == 0 {
		return nil
	}
	b, d := x.box, x.deliveries[0]
	cases := map[Case]bool{
		PriorityInTurn: x.passed(d) != nil,
		PriorityAhead: slices.ContainsFunc(b.messages, func(y *message) bool {
			return y.Priority < x.Priority && y.storedBefore(x) && y.readyDuring(d.call.begin, d.call.end)
		}),
		LeasesLimited: b.MaxLeased > 0 && b.countLeased(d.at) == b.MaxLeased,
		RatePaced: b.DeliveryEvery > 0 && x.sends[0].by(d.call.begin) == yes && x.Delay == 0 &&
			d.call.end.Sub(d.call.begin) > b.DeliveryEvery/2 && !d.receiver.Worker,
	}
	for before, next := range x.successions() {
		if before.ended(Nack, Reject) == yes && next.at.Add(precision).Before(before.settled.begin.Add(before.delay)) {
			cases[RetriedEarly] = cases[RetriedEarly] || !before.delayedUntil(b).After(next.at)
		}
	}
	for _, later := range x.deliveries[1:] {
		if d.refundable() && d.ended(Release) == no && later.era == d.era && later.Attempt == d.Attempt {
			cases[KeyRepeated] = true
		}
	}
	for _, y := range x.predecessors(d) {
		cases[KeyContinued] = cases[KeyContinued] || b.Continue && y.mustBeDead(d.at)
		for _, e := range y.deliveries {
			if e.at.Before(x.sends[0].end) || e.at.After(d.at) { // x did not have to wait for e
				continue
			}
			for c, reached := range map[Case]bool{
				KeyRetried:    e.Attempt > 1 && e.ended(Ack) != no,
				KeyReleased:   !b.Continue && e.killed() == yes && y.mayBeRequeued(e.at, d.at),
				KeyDelayed:    y.Delay > x.Delay,
				KeyHandedOver: e.receiver != d.receiver && e.receiver.Worker && d.receiver.Worker,
				StrictHandled: b.Strict,
			} {
				cases[c] = cases[c] || reached
			}
		}
	}
	return cases
}
