package model

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// A script writes the history of the mailbox "bob.jobs". Each call takes 10 ms.
type script struct {
	*Model
	time     time.Time
	skew     Skew
	settings Settings
	seq      uint64
	seqs     map[string]uint64
	restores uint64
}

const box = "bob.jobs"

func newScript(s Settings) *script {
	h := &script{time: time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC), settings: s.withDefaults(),
		seqs: map[string]uint64{}}
	h.Model = New(func() time.Time { return h.time }, func(time.Time) Skew { return h.skew })
	h.Declare(box, "bob", s)
	return h
}

func (h *script) wait(d time.Duration) { h.time = h.time.Add(d) }

func (h *script) finish(c *Call, o Outcome) *Call {
	h.wait(10 * time.Millisecond)
	c.End(o)
	return c
}

// send sends a message that is confirmed.
func (h *script) send(label string) { h.sendAs(Message{Label: label}, Succeeded) }

func (h *script) sendAs(m Message, o Outcome) {
	m.Sender, m.Content = "alice", "body of "+m.Label
	_, duplicate := h.seqs[m.Label]
	if !duplicate {
		h.seq++
		h.seqs[m.Label] = h.seq
	}
	s := h.Send(box, m)
	h.wait(10 * time.Millisecond)
	s.End(o, Reply{ID: m.Label, Seq: h.number(m.Label), Duplicate: duplicate, SealedBytes: m.Size})
}

func (h *script) number(label string) uint64 { return h.restores<<32 + h.seqs[label] }

func (h *script) received(label string, attempt, failures int) Received {
	return Received{Mailbox: box, Label: label, Sender: "alice", Content: "body of " + label, ID: label,
		Incarnation: 1 + h.restores, Seq: h.number(label), Attempt: attempt, Failures: failures,
		LastTry: failures+1 == h.settings.Failures, Expires: h.time.Add(h.settings.TTL)}
}

// get receives one message with Receive.
func (h *script) get(label string, attempt, failures int, change ...func(*Received)) *Delivery {
	r := h.Receive(Request{Principal: "bob", From: box, Max: 1})
	h.wait(10 * time.Millisecond)
	got := h.received(label, attempt, failures)
	for _, f := range change {
		f(&got)
	}
	defer r.End(Succeeded)
	return r.Got(got)
}

func (h *script) worker() *Receiver {
	return h.Receive(Request{Principal: "bob", From: "bob.>", Worker: true})
}

func (h *script) settle(d *Delivery, v Verdict) { h.finish(d.Settle(v, 0), Succeeded) }

func (h *script) act(a Action, label string) { h.finish(h.Act(box, a, h.number(label)), Succeeded) }

func (h *script) snapshot() *Call { return h.finish(h.Snapshot(), Succeeded) }

func (h *script) restore(backup *Call) {
	h.Restore(backup, 1+h.restores)
	h.restores++
}

func (h *script) dead(label, reason string, attempts, failures int) {
	h.SawDead(box, h.snapshot(), DeadLetter{h.number(label), reason, attempts, failures})
}

// either returns right or wrong.
func either[T any](broken bool, right, wrong T) T {
	if broken {
		return wrong
	}
	return right
}

const day = 24 * time.Hour

// A history has two forms that differ in one detail. One is allowed, and the other one breaks the rule whose promise
// contains the given words.
type history struct {
	name, rule string
	settings   Settings
	play       func(h *script, broken bool)
}

var histories = slices.Concat(basicHistories, orderHistories, readingHistories, receiptHistories, limitHistories)

var basicHistories = []history{
	{"confirmed send vanishes", "not lost", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a"}, either(broken, Unknown, Succeeded))
		h.Drained(box)
	}},
	{"delivery proves an unknown send", "not lost", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a"}, Unknown)
		h.settle(h.get("a", 1, 0), either(broken, Ack, Nack))
		h.Drained(box)
	}},
	{"unknown ack is disproved by a redelivery", "not lost", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.finish(h.get("a", 1, 0).Settle(Ack, 0), Unknown)
		if h.wait(time.Minute); broken {
			h.get("a", 2, 0)
		}
		h.Drained(box)
	}},
	{"message vanishes before its TTL", "not lost", Settings{TTL: 400 * day}, func(h *script, broken bool) {
		h.send("a")
		h.wait(either(broken, 400*day, 399*day))
		h.Drained(box)
	}},
	{"held jump expires a message", "not lost", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.skew = Skew{Ahead: 20 * day, Expiry: either(broken, 20*day, 0), Held: true}
		h.Drained(box)
	}},
	{"returned message expires without a trace", "not lost", Settings{TTL: time.Hour}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), either(broken, Release, Nack))
		h.wait(day)
		h.Drained(box)
	}},
	{"requeued message ends with dead-keep", "not lost", Settings{DeadKeep: time.Hour}, func(h *script, broken bool) {
		h.send("a")
		if h.settle(h.get("a", 1, 0), Final); broken {
			h.act(Requeue, "a")
		}
		h.wait(day)
		h.Drained(box)
	}},
	{"refused send evicts", "not lost", Settings{MaxMessages: 1, DropOldest: true}, func(h *script, broken bool) {
		h.send("a")
		h.sendAs(Message{Label: "b"}, either(broken, Unknown, Refused))
		h.Drained(box)
	}},
	{"newer message is dropped", "not lost", Settings{MaxMessages: 2, DropOldest: true}, func(h *script, broken bool) {
		h.send("a")
		h.send("b")
		h.send("c")
		h.settle(h.get(either(broken, "b", "a"), 1, 0), Ack)
		h.settle(h.get("c", 1, 0), Ack)
		h.Drained(box)
	}},
	{"restore keeps an ack from after the backup", "not lost", Settings{}, func(h *script, broken bool) {
		h.send("a")
		backup := h.snapshot()
		h.settle(h.get("a", 1, 0), Ack)
		if h.restore(backup); !broken {
			h.settle(h.get("a", 1, 0), Ack)
		}
		h.Drained(box)
	}},
	{"restore loses a send from before the backup", "not lost", Settings{}, func(h *script, broken bool) {
		backup := h.Snapshot()
		h.send("a")
		h.finish(backup, Succeeded)
		h.restore(either(broken, backup, h.snapshot()))
		h.Drained(box)
	}},
	{"import loses a message", "not lost", Settings{}, func(h *script, broken bool) {
		first := h.snapshot()
		h.send("a")
		second := h.snapshot()
		h.finish(h.Delete(box).Call, Succeeded)
		if h.finish(h.Import(box, first), Succeeded); broken {
			h.finish(h.Import(box, second), Succeeded)
		}
		h.Drained(box)
	}},
	{"unread message is discarded as unreadable", "not lost", Settings{}, func(h *script, broken bool) {
		h.send("a")
		backup := h.snapshot()
		h.settle(h.get("a", 1, 0), either(broken, Ack, Nack))
		h.restore(backup)
		h.finish(h.DiscardUnreadable(box), Succeeded)
		h.Drained(box)
	}},
	{"message was never sent", "only messages that were sent", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.get(either(broken, "a", "b"), 1, 0)
	}},
	{"pattern does not match", "only messages that were sent", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.Receive(Request{Principal: "bob", From: either(broken, "*.jobs", "bob.jobs.>")}).Got(h.received("a", 1, 0))
	}},
	{"acknowledged message is counted", "counts of a mailbox", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), either(broken, Nack, Ack))
		h.Census(box, Counts{Messages: 1})
	}},
	{"dead letter is not counted", "counts of a mailbox", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), either(broken, Reject, Final))
		h.Census(box, Counts{Messages: 1})
	}},
	{"early expiry is counted", "counts of a mailbox", Settings{TTL: time.Hour}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a"}, Unknown)
		h.wait(either(broken, time.Hour, time.Minute))
		h.Census(box, Counts{Expired: 1})
	}},
	{"export lacks a message", "an export contains", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.Exported(box, h.snapshot(), either(broken, []string{"a"}, nil))
	}},
	{"healthy message dies", "documented reason", Settings{Failures: 1}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), either(broken, Reject, Nack))
		h.dead("a", "failures", 1, 1)
	}},
	{"seal is called bad", "documented reason", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), Final)
		h.dead("a", either(broken, "verdict", "bad_seal"), 1, 1)
	}},
	{"body is altered", "as it was sent", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.get("a", 1, 0, func(r *Received) { r.Content += either(broken, "", "!") })
	}},
	{"refused message arrives", "refused message", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a"}, either(broken, Unknown, Refused))
		h.get("a", 1, 0)
	}},
	{"worker gets a message after its ack", "acknowledged", Settings{}, func(h *script, broken bool) {
		w := h.worker()
		h.send("a")
		h.finish(w.Got(h.received("a", 1, 0)).Settle(Ack, 0), either(broken, Unknown, Succeeded))
		h.wait(time.Minute)
		w.Got(h.received("a", 2, 0))
	}},
	{"restore undoes an ack from before the backup", "acknowledged", Settings{}, func(h *script, broken bool) {
		h.send("a")
		backup := h.snapshot()
		h.settle(h.get("a", 1, 0), Ack)
		h.restore(either(broken, backup, h.snapshot()))
		h.get("a", 1, 0)
	}},
	{"cancelled message arrives", "cancelled", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", Delay: time.Minute}, Succeeded)
		h.finish(h.Act(box, Cancel, 1), either(broken, Unknown, Succeeded))
		h.wait(time.Hour)
		h.get("a", 1, 0)
	}},
	{"restore undoes a recorded erasure", "erased", Settings{}, func(h *script, broken bool) {
		h.send("a")
		backup, erasure := h.snapshot(), h.Erase(box)
		if h.finish(erasure.Call, Succeeded); broken {
			erasure.Recorded()
		}
		h.restore(backup)
		h.get("a", 1, 0)
	}},
	{"new mailbox has an old message", "deleted", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.finish(h.Delete(box).Call, Succeeded)
		h.send("b")
		h.get(either(broken, "b", "a"), 1, 0)
	}},
	{"send after the backup survives", "only what its snapshot", Settings{}, func(h *script, broken bool) {
		backup := h.snapshot()
		h.send("a")
		h.restore(either(broken, h.snapshot(), backup))
		h.get("a", 1, 0)
	}},
	{"key is forgotten early", "stored once", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", Key: "k"}, Succeeded)
		h.wait(either(broken, 10*time.Minute, 9*time.Minute))
		delete(h.seqs, "a")
		h.sendAs(Message{Label: "a", Key: "k"}, Succeeded)
	}},
	{"number changes", "stored once", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.get("a", 1, 0, func(r *Received) { r.Seq += either[uint64](broken, 0, 1) })
	}},
	{"key is accepted for two bodies", "one body", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", Key: "k"}, Succeeded)
		h.sendAs(Message{Label: "b", Key: "k"}, either(broken, Refused, Succeeded))
	}},
	{"stream is reordered", "stored in order", Settings{}, func(h *script, broken bool) {
		stream := either(broken, "", "s")
		a, b := h.Send(box, Message{Label: "a", Stream: stream}), h.Send(box, Message{Label: "b", Stream: stream})
		a.End(Succeeded, Reply{Seq: 2})
		b.End(Succeeded, Reply{Seq: 1})
	}},
	{"ready message is overtaken", "delivered in stored order", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", Delay: either(broken, time.Second, 0)}, Succeeded)
		h.send("b")
		h.get("b", 1, 0)
		h.wait(time.Second)
		h.get("a", 1, 0)
	}},
	{"two leases overlap", "hidden", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.get("a", 1, 0)
		h.wait(either(broken, 30*time.Second, 29*time.Second))
		h.get("a", 2, 0)
	}},
	{"extension is ignored", "hidden", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.finish(h.get("a", 1, 0).Extend(time.Hour), either(broken, Unknown, Succeeded))
		h.wait(time.Minute)
		h.get("a", 2, 0)
	}},
	{"retry delay is ignored", "hidden", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.finish(h.get("a", 1, 0).Settle(Nack, time.Hour), either(broken, Unknown, Succeeded))
		h.wait(time.Minute)
		h.get("a", 2, 0)
	}},
	{"held jump makes a message due", "before it is due", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", Delay: time.Hour}, Succeeded)
		h.skew = Skew{Ahead: day, Expiry: either(broken, day, 0), Held: true}
		h.get("a", 1, 0)
	}},
	{"node delivers after the TTL", "expired message", Settings{TTL: time.Hour}, func(h *script, broken bool) {
		h.send("a")
		h.wait(2 * time.Hour)
		h.skew.Held = !broken
		h.get("a", 1, 0)
	}},
	{"receiver accepts after the sealed TTL", "expired message", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", TTL: either(broken, 0, time.Hour)}, Succeeded)
		h.wait(2 * time.Hour)
		h.skew.Held = true
		h.get("a", 1, 0)
	}},
	{"receiver accepts after four weeks", "expired message", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.wait(either(broken, 27*day, 29*day))
		h.skew.Held = true
		h.get("a", 1, 0)
	}},
	{"long TTL is shortened", "whole TTL", Settings{TTL: 400 * day}, func(h *script, broken bool) {
		h.send("a")
		h.get("a", 1, 0, func(r *Received) { r.Expires = h.time.Add(either(broken, 400*day, 14*day)) })
	}},
	{"attempt is not counted", "attempts count", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), either(broken, Release, Nack))
		h.get("a", 1, 0)
	}},
	{"release is counted", "attempts count", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), either(broken, Nack, Release))
		h.get("a", 2, 0)
	}},
	{"reject is not counted", "failures count", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), either(broken, Nack, Reject))
		h.get("a", 2, 0)
	}},
	{"requeue keeps the failures", "failures count", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), Final)
		h.act(Requeue, "a")
		h.get("a", 2, either(broken, 0, 1))
	}},
	{"fifth expired lease of Receive is a failure", "failures count", Settings{}, func(h *script, broken bool) {
		h.send("a")
		expiries := either(broken, freeCrashes+1, freeCrashes)
		for i := range expiries {
			h.get("a", i+1, 0)
			h.wait(time.Minute)
		}
		h.get("a", expiries+1, 1)
	}},
	{"restore forgets a failure", "failures count", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.worker().Got(h.received("a", 1, 0)), Reject)
		h.restore(h.snapshot())
		h.worker().Got(h.received("a", 2, either(broken, 1, 0)))
	}},
	{"first crash is a failure", "failures count", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.worker().Got(h.received("a", 1, 0))
		h.wait(time.Minute)
		h.worker().Got(h.received("a", 2, either(broken, 0, 1)))
	}},
	{"crash beside another message is a failure", "failures count", Settings{}, func(h *script, broken bool) {
		h.send("a")
		h.send("b")
		for attempt := 1; attempt <= 3; attempt++ {
			w := h.worker()
			if w.Got(h.received("a", attempt, 0)); attempt < 3 || broken {
				w.Got(h.received("b", attempt, 0))
			}
			h.wait(time.Minute)
		}
		h.worker().Got(h.received("a", 4, 1))
	}},
	{"dead letter is delivered", "until it is requeued", Settings{}, func(h *script, broken bool) {
		h.send("a")
		if h.settle(h.get("a", 1, 0), Final); !broken {
			h.act(Requeue, "a")
		}
		h.get("a", 2, either(broken, 0, 1))
	}},
	{"mailbox exceeds max-messages", "size limits", Settings{MaxMessages: 1}, func(h *script, broken bool) {
		h.send("a")
		h.settle(h.get("a", 1, 0), either(broken, Ack, Final))
		h.send("b")
	}},
	{"mailbox exceeds max-bytes", "size limits", Settings{MaxBytes: 100}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", Size: 50}, Succeeded)
		h.sendAs(Message{Label: "b", Size: either(broken, 50, 51)}, Succeeded)
	}},
	{"sender exceeds its rate", "rate limit", Settings{}, func(h *script, broken bool) {
		burst := h.Burst(box, "alice", 1, time.Minute)
		h.send("a")
		h.wait(either(broken, time.Minute, 50*time.Second))
		h.send("b")
		burst.End(Succeeded)
	}},
	{"failover follows a burst that is resolved late", "rate limit", Settings{}, func(h *script, broken bool) {
		burst := h.Burst(box, "alice", 1, time.Minute)
		h.send("a")
		burst.End(Unknown)
		h.send("b")
		either(broken, burst.Resolve, burst.End)(Succeeded)
	}},
}

func TestHistories(t *testing.T) {
	for _, c := range histories {
		t.Run(c.name, func(t *testing.T) {
			allowed, broken := newScript(c.settings), newScript(c.settings)
			c.play(allowed, false)
			c.play(broken, true)
			for _, v := range allowed.Check(box) {
				t.Errorf("the allowed history is refused: %v", v)
			}
			found := broken.Check(box)
			if len(found) == 0 {
				t.Error("the broken history is accepted")
			}
			for _, v := range found {
				if !strings.Contains(v.Rule.Promise, c.rule) {
					t.Errorf("the broken history breaks another rule: %v", v)
				}
			}
		})
	}
}

func TestEveryRuleCanBeBroken(t *testing.T) {
	broken := map[*Rule]bool{}
	for _, c := range histories {
		h := newScript(c.settings)
		c.play(h, true)
		for _, v := range h.Check(box) {
			broken[v.Rule] = true
		}
	}
	for _, r := range rules {
		if !broken[r] {
			t.Errorf("no history breaks the rule %q", r.Promise)
		}
	}
}

func TestRulesCiteTheDocumentation(t *testing.T) {
	for _, r := range rules {
		page, section, _ := strings.Cut(r.Source, "#")
		text, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", page))
		if err != nil {
			t.Fatal(err)
		}
		anchors := strings.NewReplacer(" ", "-", "(", "", ")", "", ",", "").Replace(strings.ToLower(string(text)))
		if section != "" && !strings.Contains(anchors, "#-"+section+"\n") {
			t.Errorf("the rule %q cites %s, which does not exist", r.Promise, r.Source)
		}
	}
}

func TestTallyCountsExcuses(t *testing.T) {
	h := newScript(Settings{})
	h.sendAs(Message{Label: "expires", TTL: time.Minute}, Succeeded)
	h.sendAs(Message{Label: "refused"}, Refused)
	h.send("arrives")
	h.wait(time.Hour)
	h.settle(h.get("arrives", 1, 0), Ack)
	want := Tally{Messages: 3, Deliveries: 1, Excused: map[Reason]int{Expired: 1}}
	if got := h.Tally(); !reflect.DeepEqual(got, want) {
		t.Errorf("the tally is %+v, want %+v", got, want)
	}
}
