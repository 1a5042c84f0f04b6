package model

import (
	"fmt"
	"slices"
)

func checkContent(x *message) string {
	for _, d := range x.deliveries {
		if d.Content != x.Content || d.Sender != x.Sender {
			return fmt.Sprintf("it arrived from %s with the content %s", d.Sender, d.Content)
		}
	}
	return ""
}

// neverAfter returns a check that no message is delivered while it is absent for one of the reasons.
func neverAfter(reasons ...Reason) func(*message) string {
	return func(x *message) string {
		for _, d := range x.deliveries {
			if why := x.absent(d.call.begin, d.call.end); slices.Contains(reasons, why) {
				return fmt.Sprintf("attempt %d was delivered (%s)", d.Attempt, why)
			}
		}
		return ""
	}
}

// checkAcked also covers workers, which asked for the message long before they got it. Their attempt counter shows
// which lease was the later one.
func checkAcked(x *message) string {
	for _, d := range x.deliveries {
		if d.ended(Ack) == yes && !x.mayRepeat() && x.redelivered(d, x.endOfEra(d.call.end)) {
			return fmt.Sprintf("a delivery followed the ack of attempt %d", d.Attempt)
		}
	}
	return neverAfter(Acked)(x)
}

func checkOneCopy(x *message) string {
	if x.mayRepeat() {
		return ""
	}
	if len(x.ids()) > 1 {
		return "it has several ids"
	}
	for _, s := range x.sends {
		for _, first := range x.sends {
			if s.outcome == Succeeded && !s.reply.Duplicate && x.effect(first.Call, s.begin) == yes &&
				!x.box.rewoundBetween(s.begin, s.end) {
				return "a repeated send was not a duplicate"
			}
		}
	}
	numbers := x.numbers()
	for _, a := range numbers {
		for _, b := range numbers {
			if x.era(a.from) == x.era(b.from) && a.seq != b.seq {
				return fmt.Sprintf("it has the numbers %d and %d", a.seq, b.seq)
			}
		}
	}
	return ""
}

func checkKey(x *message) string {
	if x.Key == "" {
		return ""
	}
	for _, y := range x.box.messages {
		if y == x || y.Key != x.Key || y.Sender != x.Sender {
			continue
		}
		for _, s := range x.sends {
			if stored, _ := y.stored(s.begin); stored == yes && (s.outcome == Succeeded || len(x.deliveries) > 0) &&
				!x.box.forgets(y.sent(), s) && !x.box.rewoundBetween(s.begin, s.end) &&
				x.box.model.skew(y.sent()).Ahead < x.box.DedupWindow-s.end.Sub(y.sent()) {
				return "it was accepted with the key of " + y.Label
			}
		}
	}
	return ""
}
