package model

import (
	"fmt"
	"testing"
	"time"
)

// sendKeyed sends confirmed messages with one ordering key.
func (h *script) sendKeyed(labels ...string) {
	for _, label := range labels {
		h.sendAs(Message{Label: label, OrderKey: "k"}, Succeeded)
	}
}

// getAll receives the first attempts of several messages with one call of Receive.
func (h *script) getAll(perKey int, labels ...string) (all []*Delivery) {
	r := h.Receive(Request{Principal: "bob", From: box, Max: len(labels), PerKey: perKey})
	for _, label := range labels {
		all = append(all, r.Got(h.received(label, 1, 0)))
	}
	h.finish(r.Call, Succeeded)
	return all
}

// overtake sends a low message and n urgent ones, and receives the low one after the given number of the others.
func (h *script) overtake(n, after int) {
	h.sendAs(Message{Label: "low", Priority: -1}, Succeeded)
	for i := range n {
		h.sendAs(Message{Label: fmt.Sprint(i), Priority: 2}, Succeeded)
	}
	for i := range n {
		if i == after {
			h.get("low", 1, 0)
		}
		h.get(fmt.Sprint(i), 1, 0)
	}
}

var orderHistories = []history{
	{"message dies behind another key", "dead letter", Settings{TTL: time.Hour}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", OrderKey: "k"}, Succeeded)
		h.sendAs(Message{Label: "b", OrderKey: either(broken, "k", "other")}, Succeeded)
		h.settle(h.get("a", 1, 0), Final)
		h.wait(2 * time.Hour)
		h.dead("b", "expired", 0, 0)
	}},
	{"retry is overtaken", "one at a time", Settings{}, func(h *script, broken bool) {
		h.sendKeyed("a", "b")
		h.settle(h.get("a", 1, 0), either(broken, Ack, Reject))
		h.get("b", 1, 0)
	}},
	{"key has two leases", "one at a time", Settings{}, func(h *script, broken bool) {
		h.sendKeyed("a")
		h.sendAs(Message{Label: "b", OrderKey: either(broken, "other", "k")}, Succeeded)
		h.get("a", 1, 0)
		h.get("b", 1, 0)
	}},
	{"strict mailbox has two leases", "one at a time", Settings{Strict: true}, func(h *script, broken bool) {
		h.send("a")
		h.sendKeyed("b")
		if a := h.get("a", 1, 0); !broken {
			h.settle(a, Ack)
		}
		h.get("b", 1, 0)
	}},
	{"delayed message is overtaken", "one at a time", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", OrderKey: "k", Delay: time.Hour}, Succeeded)
		if h.sendKeyed("b"); !broken {
			h.act(Cancel, "a")
		}
		h.get("b", 1, 0)
	}},
	{"dead letter does not hold its key", "one at a time", Settings{}, func(h *script, broken bool) {
		h.sendKeyed("a", "b")
		if h.settle(h.get("a", 1, 0), Final); !broken {
			h.act(Discard, "a")
		}
		h.get("b", 1, 0)
	}},
	{"requeued letter does not go first", "one at a time", Settings{Continue: true}, func(h *script, broken bool) {
		h.sendKeyed("a", "b")
		if h.settle(h.get("a", 1, 0), Final); broken {
			h.act(Requeue, "a")
		}
		h.get("b", 1, 0)
	}},
	{"later verdict disproves an excuse", "one at a time", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", OrderKey: "k"}, Unknown)
		h.sendKeyed("b")
		if h.worker().Got(h.received("b", 1, 0)); broken {
			h.settle(h.worker().Got(h.received("a", 1, 0)), Ack)
		}
	}},
	{"Receive returns two messages of a key", "one at a time", Settings{}, func(h *script, broken bool) {
		h.sendKeyed("a", "b")
		h.getAll(either(broken, 2, 1), "a", "b")
	}},
	{"Receive returns a key backwards", "one at a time", Settings{}, func(h *script, broken bool) {
		h.sendKeyed("a", "b")
		h.getAll(2, either(broken, []string{"a", "b"}, []string{"b", "a"})...)
	}},
	{"repetition is overtaken", "one at a time", Settings{}, func(h *script, broken bool) {
		h.sendKeyed("a", "b")
		crashed, next := h.worker(), h.worker()
		h.finish(crashed.Got(h.received("a", 1, 0)).Settle(Ack, 0), Unknown)
		h.finish(crashed.Got(h.received("b", 1, 0)).Settle(Ack, 0), Unknown)
		h.wait(time.Minute)
		h.settle(next.Got(h.received("a", 2, 0)), either(broken, Ack, Nack))
		h.settle(next.Got(h.received("b", 1, 0)), Ack)
	}},
	{"confirmed attempt is refunded", "attempts count", Settings{}, func(h *script, broken bool) {
		h.sendKeyed("a")
		w := h.worker()
		h.finish(w.Got(h.received("a", 1, 0)).Settle(Nack, 0), either(broken, Unknown, Succeeded))
		h.settle(w.Got(h.received("a", 1, 0)), Nack)
	}},
	{"worker gets an acknowledged message", "acknowledged message", Settings{}, func(h *script, broken bool) {
		h.sendKeyed("a")
		w := h.worker()
		h.settle(w.Got(h.received("a", 1, 0)), either(broken, Nack, Ack))
		w.Got(h.received("a", 2, 0))
	}},
	{"Sender leaves a gap", "behind one that has failed", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", OrderKey: "k", Stream: "s", NoGaps: true}, Unknown)
		h.sendAs(Message{Label: "b", OrderKey: "k", Stream: "s", NoGaps: true}, either(broken, Refused, Succeeded))
	}},
	{"low message goes first", "highest priority", Settings{}, func(h *script, broken bool) {
		h.overtake(20, either(broken, turnAfter, turnAfter-1))
	}},
	{"low message starves", "no priority starves", Settings{}, func(h *script, broken bool) {
		h.overtake(20, either(broken, turnWithin-1, turnWithin))
	}},
}

func TestReachedCountsOnlyMessagesThatWaited(t *testing.T) {
	h := newScript(Settings{})
	h.sendKeyed("a", "b")
	h.settle(h.get("a", 1, 0), Nack)
	h.settle(h.get("a", 2, 0), Ack)
	h.settle(h.get("b", 1, 0), Ack)
	h.sendKeyed("c")
	h.settle(h.get("c", 1, 0), Ack)
	if got := h.Reached(); len(got) != 1 || got[KeyRetried] != 1 {
		t.Errorf("the history has reached %v, want only one retry", got)
	}
}
