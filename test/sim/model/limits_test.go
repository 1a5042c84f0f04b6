package model

import "time"

// work lets a worker get the message "a". mark is its LastTry.
func (h *script) work(r *Receiver, attempt, failures int, mark bool) *Delivery {
	got := h.received("a", attempt, failures)
	got.LastTry = mark
	return r.Got(got)
}

var limitHistories = []history{
	{"one lease too many", "max-leased", Settings{MaxLeased: 1}, func(h *script, broken bool) {
		h.send("a")
		h.send("b")
		if d := h.get("a", 1, 0); !broken {
			h.settle(d, Ack)
		}
		h.get("b", 1, 0)
	}},
	{"an expired lease frees its place", "max-leased", Settings{MaxLeased: 1}, func(h *script, broken bool) {
		h.send("a")
		h.send("b")
		h.get("a", 1, 0)
		h.wait(either(broken, time.Minute, time.Second))
		h.get("b", 1, 0)
	}},
	{"a delivery is early", "delivery rate", Settings{DeliveryEvery: time.Second}, func(h *script, broken bool) {
		h.send("a")
		h.send("b")
		h.get("a", 1, 0)
		h.wait(either(broken, time.Second, time.Second/2))
		h.get("b", 1, 0)
	}},
	{"retry now ends only a delay that has begun", "is hidden", Settings{}, func(h *script, broken bool) {
		h.send("a")
		d := h.get("a", 1, 0)
		h.finish(h.RetryNow(box), Succeeded)
		h.finish(d.Settle(Nack, time.Minute), Succeeded)
		h.finish(h.RetryNow(box), either(broken, Succeeded, Refused))
		h.get("a", 2, 0)
	}},
	{"retry now ends no lease", "is hidden", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.get("a", 1, 0)
		h.finish(h.RetryNow(box), Succeeded)
		h.wait(either(broken, time.Minute, time.Second))
		h.get("a", 2, 0)
	}},
	{"only a late try is spared", "failures count", Settings{Failures: 2}, func(h *script, broken bool) {
		h.send("a")
		r := h.worker()
		h.settle(h.work(r, 1, 0, false), Reject)
		h.settle(h.work(r, 2, either(broken, 1, 0), false), Reject)
		h.work(r, 3, 1, true)
	}},
	{"only a worker is spared", "failures count", Settings{Failures: 2}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), Reject)
		h.get("a", 2, 1, func(got *Received) { got.LastTry = !broken })
	}},
	{"new messages keep their order in turns", "delivered in stored order", Settings{Turns: true},
		func(h *script, broken bool) {
			h.send("a")
			h.send("b")
			h.get(either(broken, "a", "b"), 1, 0)
			h.get(either(broken, "b", "a"), 1, 0)
		}},
}
