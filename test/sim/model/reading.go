package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Query describes a peek or a replay.
type Query struct {
	Replay bool
	States States // 0 selects all
	// From is the first sequence number, or 0. Learned is a time before the reader learned that number.
	From    uint64
	Learned time.Time
}

// A Reading is one peek or replay. A reader that resumes at its position continues the same Reading.
type Reading struct {
	*Call
	Query
	box  *mailbox
	seen []seen
}

// Stored is what a reader sees of a message.
type Stored struct {
	ID       string
	Seq      uint64
	State    States
	Attempts int
	// Unopened is the code that says why the message cannot be opened. If it is set, the other strings are empty.
	Unopened                          string
	Label, Sender, Content, LastError string
}

type seen struct {
	Stored
	message *message // nil if the model cannot attribute it
	at      time.Time
}

// Read begins a peek or a replay.
func (m *Model) Read(mailbox string, q Query) *Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	q.States = cmp.Or(q.States, AllStates)
	r := &Reading{Call: m.begin(), Query: q, box: m.mailboxes[mailbox]}
	if q.From == 0 {
		r.Learned = r.begin
	}
	return r
}

func (r *Reading) breaks(rule *Rule, format string, args ...any) {
	detail := fmt.Sprintf("the reader %+v from %v ", r.Query, r.Call) + fmt.Sprintf(format, args...)
	r.model.found = append(r.model.found, Violation{rule, r.box.name, detail})
}

// position returns the lowest number that the reader can see next.
func (r *Reading) position() uint64 {
	if len(r.seen) == 0 {
		return r.From
	}
	return r.seen[len(r.seen)-1].Seq + 1
}

// Saw records the next message of the reading.
func (r *Reading) Saw(s Stored) {
	m, b := r.model, r.box
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.now()
	x := b.identify(s, now)
	stable := !b.rewoundBetween(r.begin, now)
	again := slices.ContainsFunc(r.seen, func(o seen) bool { return o.message == x })
	switch {
	case s.Seq < r.position() || x != nil && again && !x.mayRepeat():
		r.breaks(readInOrder, "saw %+v at the position %d", s, r.position())
	case x == nil && s.Unopened == "":
		r.breaks(foreign, "saw %+v", s)
	case x == nil:
	case r.Replay && r.outlivedRestore(x):
		r.breaks(positions, "went on through a restore, to %v", x)
	case s.Unopened == "" && (s.Content != x.Content || s.Sender != x.Sender):
		r.breaks(readAsStored, "saw %+v instead of %v", s, x)
	case stable && !x.mayRepeat():
		if wrong := x.contradicts(s, r, now); wrong != "" {
			r.breaks(readAsStored, "saw %+v at %s, but %s: %v", s, stamp(now), wrong, x)
		} else if s.Unopened == "" && !x.explainsError(s, r.begin) {
			r.breaks(lastErrors, "saw %+v at %s: %v", s, stamp(now), x)
		}
	}
	r.seen = append(r.seen, seen{s, x, now})
}

// identify returns the message that a reader has seen at t, or nil.
func (b *mailbox) identify(s Stored, t time.Time) *message {
	if s.Unopened == "" {
		return b.byLabel[s.Label]
	}
	for _, x := range b.messages {
		if seq, known := x.seqAt(t); known && seq == s.Seq || !known && x.hasID(s.ID) {
			return x
		}
	}
	return nil
}

// outlivedRestore reports whether the reader had its position before a restore, and x was sent after it.
func (r *Reading) outlivedRestore(x *message) bool {
	return len(r.seen) > 0 && slices.ContainsFunc(r.model.restores, func(w rewind) bool {
		return r.seen[0].at.Before(w.begin) && x.sent().After(w.end)
	})
}

// contradicts returns what is wrong with the metadata that the reader r has seen of x at t, or "".
func (x *message) contradicts(s Stored, r *Reading, t time.Time) string {
	least, most := 0, 0
	for _, d := range x.deliveries {
		if most = max(most, d.Attempt); d.ended(Nack, Reject, Final) == yes && x.effect(d.settled, r.begin) == yes {
			least = max(least, d.Attempt)
		}
	}
	seq, known := x.seqAt(t)
	expired := x.mayHaveExpired(t.Add(r.model.skew(x.sent()).Ahead), r.model.skew(x.sent()))
	switch why, possible := x.unreadable(r.begin, t), x.states(r.begin, t); {
	case why != "":
		return fmt.Sprintf("it is gone (%s)", why)
	case known && seq != s.Seq:
		return fmt.Sprintf("it has the number %d", seq)
	case s.State&possible&r.States == 0:
		return fmt.Sprintf("its states can only be %06b", possible)
	case s.State != Retained && (s.Attempts < least || s.Attempts > most && x.box.transparent(t)):
		return fmt.Sprintf("it has had %d to %d attempts", least, most)
	case s.Unopened == "", s.Unopened == "unavailable", s.Unopened == "expired" && expired,
		s.Unopened == "no_key" && (expired || x.box.rewoundBetween(x.sent(), t)):
		return ""
	}
	return "nothing keeps its owner from opening it"
}

// causePrefix begins every text that Cause returns.
const causePrefix = "failure in attempt "

// Cause returns the text that the receiver must give as its reason for a reject.
func (d *Delivery) Cause() string { return fmt.Sprintf("%s%d of %s.", causePrefix, d.Attempt, d.Label) }

// explainsError reports whether x can have the last error that a reader has seen in a call that began at t.
func (x *message) explainsError(s Stored, t time.Time) bool {
	if s.State == Retained {
		return s.LastError == ""
	}
	least := 0
	for _, d := range x.deliveries {
		if d.ended(Reject, Final) == yes && x.effect(d.settled, t) == yes {
			least = max(least, d.Attempt)
		}
	}
	switch {
	case s.LastError == "":
		return least == 0
	case !strings.Contains(s.LastError, causePrefix): // the client has given a reason of its own
		return slices.ContainsFunc(x.box.receivers, (*Receiver).blind)
	}
	return slices.ContainsFunc(x.deliveries, func(d *Delivery) bool {
		return d.Attempt >= least && d.ended(Nack, Reject, Final, Release) != no &&
			strings.Contains(s.LastError, d.Cause())
	})
}

// Gone records that the replay has failed with position_gone. Call it before End.
func (r *Reading) Gone() {
	m, b := r.model, r.box
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.now()
	trimmed := func(x *message) bool {
		seq, known := x.seqAt(now)
		deleted, _ := x.deleted(now)
		_, why := x.presentUnless(no, "", now, nil)
		ended := x.mayHaveBeenAcked(now) && (deleted != no || !x.retentionLasts(now) || x.mayBeUnreadable(now))
		return (!known || seq >= r.position() || x.mayRepeat()) && (ended || why == Expired || why == DeadKeep)
	}
	if b.Keep > 0 && !b.rewoundBetween(r.Learned, now) && !slices.ContainsFunc(b.messages, trimmed) {
		r.breaks(positions, "lost the position %d at %s, although no retention has ended there", r.position(),
			stamp(now))
	}
}

// End records that the reading has ended, and checks that it has left nothing out. The outcome is Succeeded only if it
// has reached the end of the mailbox.
func (r *Reading) End(o Outcome) {
	m, b := r.model, r.box
	m.mu.Lock()
	defer m.mu.Unlock()
	r.end, r.outcome = m.now(), o
	t := r.end
	for _, w := range slices.Concat(m.restores, b.imports) { // only the part before a rewind can be judged
		if w.end.After(r.Learned) {
			t = earliest(t, w.begin.Add(-time.Nanosecond))
		}
	}
	if t.Before(r.begin) {
		return
	}
	part := *r
	part.seen = slices.DeleteFunc(slices.Clone(r.seen), func(s seen) bool { return s.at.After(t) })
	crowded := b.crowded()
	for _, x := range b.messages {
		switch {
		case !part.passed(x, t) || x.states(r.begin, t)&^r.States != 0:
		case x.readable(t, crowded):
			r.breaks(readInOrder, "has left out %v", x)
		case r.Replay && b.Keep > 0 && part.hadPosition(x.sent()) && x.undeleted(t, crowded):
			r.breaks(positions, "has passed over %v", x)
		}
	}
}

// hadPosition reports whether the reader had a position at t, and did not just start with the oldest message.
func (r *Reading) hadPosition(t time.Time) bool {
	return r.From > 0 || len(r.seen) > 0 && r.seen[0].at.Before(t)
}

// passed reports whether the reader had gone past x at t without seeing it.
func (r *Reading) passed(x *message, t time.Time) bool {
	seq, known := x.seqAt(t)
	if slices.ContainsFunc(r.seen, func(s seen) bool { return s.message == x || s.message == nil && !known }) ||
		x.mayRepeat() || r.From > 0 && (!known || seq < r.From) {
		return false
	}
	stored, _ := x.stored(r.begin)
	return known && seq < r.position() || r.outcome == Succeeded && t.Equal(r.end) && stored == yes
}
