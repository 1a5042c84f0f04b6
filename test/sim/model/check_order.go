package model

import "fmt"

func checkStoredOrder(x *message) string {
	b := x.box
	for _, n := range x.numbers() {
		for _, y := range b.messages {
			if !y.storedBefore(x) || b.removedBetween(y.sent(), x.lastSend().end) {
				continue
			}
			if seq, known := y.seqAt(n.to); known && seq >= n.seq && !b.rewoundBetween(n.from, n.to) {
				return fmt.Sprintf("it has the number %d, and the earlier message %s has %d", n.seq, y.Label, seq)
			}
		}
	}
	return ""
}

func checkDeliveryOrder(x *message) string {
	for _, d := range x.deliveries {
		if d.receiver.blind() || d.receiver.SQS { // Under the SQS rules, messages that come back take turns.
			continue
		}
		if x.box.Turns && !x.box.transparent(d.call.end) { // An unseen lease can have made any message come back.
			continue
		}
		for _, y := range x.box.messages {
			if y.Priority == x.Priority && y.storedBefore(x) && y.readyDuring(d.call.begin, d.call.end) {
				return fmt.Sprintf("attempt %d overtook %v\nthe later message", d.Attempt, y)
			}
		}
	}
	return ""
}
