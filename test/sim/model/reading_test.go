package model

import "time"

func (h *script) stored(label string, state States, attempts int) Stored {
	return Stored{ID: label, Seq: h.number(label), State: state, Attempts: attempts, Label: label, Sender: "alice",
		Content: "body of " + label}
}

// read records a complete reading.
func (h *script) read(q Query, all ...Stored) {
	q.Learned = h.time
	r := h.Read(box, q)
	for _, s := range all {
		r.Saw(s)
	}
	h.wait(10 * time.Millisecond)
	r.End(Succeeded)
}

// consume sends messages and acknowledges them.
func (h *script) consume(labels ...string) {
	for _, label := range labels {
		h.send(label)
		h.settle(h.get(label, 1, 0), Ack)
	}
}

func (h *script) purge(states States) { h.finish(h.Purge(box, states).Call, Succeeded) }

var (
	keeping = Settings{Keep: time.Hour}
	keepTwo = Settings{Keep: time.Hour, KeepMessages: 2}
)

var readingHistories = []history{
	{"purge deletes another state", "not lost", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.purge(either(broken, Ready, AllStates&^Ready))
		h.Drained(box)
	}},
	{"purge deletes a dead letter", "not lost", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), Final)
		h.purge(either(broken, Dead, AllStates&^Dead))
		h.Drained(box)
	}},
	{"purge deletes a later message", "not lost", Settings{}, func(h *script, broken bool) {
		p := h.Purge(box, AllStates)
		if broken {
			p.Counted()
		}
		h.send("a")
		h.finish(p.Call, Succeeded)
		h.Drained(box)
	}},
	{"purged message is delivered", "purged message", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.purge(either(broken, Leased, Ready))
		h.get("a", 1, 0)
	}},
	{"peek leaves out a message", "once and in order", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.read(Query{States: either(broken, Dead, Ready)})
	}},
	{"peek is out of order", "once and in order", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.send("b")
		a, b := h.stored("a", Ready, 0), h.stored("b", Ready, 0)
		h.read(Query{}, either(broken, []Stored{a, b}, []Stored{b, a})...)
	}},
	{"peek counts an attempt", "as it is stored", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.read(Query{}, h.stored("a", Ready, either(broken, 0, 1)))
	}},
	{"peek takes a lease", "as it is stored", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.read(Query{}, h.stored("a", either(broken, Ready, Leased), 0))
	}},
	{"peek shows another body", "as it is stored", Settings{}, func(h *script, broken bool) {
		h.send("a")
		a := h.stored("a", Ready, 0)
		a.Content += either(broken, "", "!")
		h.read(Query{}, a)
	}},
	{"key of a retained message is gone", "as it is stored", keeping, func(h *script, broken bool) {
		h.consume("a")
		h.read(Query{}, Stored{Seq: 1, State: Retained, Unopened: either(broken, "unavailable", "no_key")})
	}},
	{"retention does not end", "as it is stored", keeping, func(h *script, broken bool) {
		h.consume("a")
		h.wait(either(broken, time.Hour, 62*time.Minute))
		h.read(Query{}, h.stored("a", Retained, 0))
	}},
	{"purged message is retained", "as it is stored", keeping, func(h *script, broken bool) {
		h.consume("a")
		h.purge(either(broken, AllStates&^Retained, Retained))
		h.read(Query{}, h.stored("a", Retained, 0))
	}},
	{"last error is stale", "last error", Settings{}, func(h *script, broken bool) {
		h.send("a")
		first := h.get("a", 1, 0)
		h.settle(first, Reject)
		h.settle(h.get("a", 2, 1), either(broken, Nack, Reject))
		a := h.stored("a", Ready, 2)
		a.LastError = first.Cause()
		h.read(Query{}, a)
	}},
	{"last error is missing", "last error", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), either(broken, Nack, Reject))
		h.read(Query{}, h.stored("a", Ready, 1))
	}},
	{"retention ends early", "once and in order", keeping, func(h *script, broken bool) {
		h.consume("a")
		h.wait(either(broken, time.Hour, 59*time.Minute))
		h.read(Query{Replay: true})
	}},
	{"keep-messages deletes a newer message", "once and in order", keepTwo, func(h *script, broken bool) {
		h.consume("a", "b", "c")
		h.read(Query{Replay: true}, h.stored(either(broken, "b", "a"), Retained, 0), h.stored("c", Retained, 0))
	}},
	{"retained message is not counted", "counts of a mailbox", keeping, func(h *script, broken bool) {
		h.consume("a")
		h.Census(box, Counts{Retained: either(broken, 1, 0)})
	}},
	{"too many messages are retained", "counts of a mailbox", keepTwo, func(h *script, broken bool) {
		h.consume("a", "b", "c")
		h.Census(box, Counts{Retained: either(broken, 2, 3)})
	}},
	{"export lacks a retained message", "an export contains", keeping, func(h *script, broken bool) {
		h.consume("a")
		h.Exported(box, h.snapshot(), either(broken, []string{"a"}, nil))
	}},
	{"replay skips what is trimmed", "position_gone", keepTwo, func(h *script, broken bool) {
		h.consume("a", "b", "c")
		h.read(Query{Replay: true, From: either[uint64](broken, 2, 1)},
			h.stored("b", Retained, 0), h.stored("c", Retained, 0))
	}},
	{"retained position is gone", "position_gone", keepTwo, func(h *script, broken bool) {
		h.consume("a", "b", "c")
		r := h.Read(box, Query{Replay: true, From: either[uint64](broken, 1, 2), Learned: h.time})
		r.Gone()
		r.End(Refused)
	}},
	{"position of a dead letter is gone", "position_gone", Settings{Keep: time.Hour, DeadKeep: day},
		func(h *script, broken bool) {
			h.send("a")
			h.settle(h.get("a", 1, 0), Final)
			h.wait(either(broken, day, time.Hour))
			r := h.Read(box, Query{Replay: true, From: 1, Learned: h.time})
			r.Gone()
			r.End(Refused)
		}},
	{"retained message gives way to another owner", "counts of a mailbox", keeping, func(h *script, broken bool) {
		h.consume("a")
		h.finish(h.ReachQuota(either(broken, "bob", "alice")), Succeeded)
		h.Census(box, Counts{})
	}},
	{"follower misses a restore", "position_gone", keeping, func(h *script, broken bool) {
		h.consume("a")
		r := h.Read(box, Query{Replay: true})
		if r.Saw(h.stored("a", Retained, 0)); broken {
			h.restore(h.snapshot())
		}
		h.send("b")
		r.Saw(h.stored("b", Ready, 0))
		r.End(Unknown)
	}},
}
