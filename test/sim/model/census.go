package model

import (
	"fmt"
	"slices"
	"time"
)

// Counts are what the cluster reports about a mailbox.
type Counts struct {
	Messages, Dead   int // Messages includes all states but retained
	Retained         int
	Bytes            int // without unfinished uploads and retained messages
	Expired, Dropped int // since the mailbox was created
}

// Census compares the cluster's counts with the history. No call on the mailbox may be in progress.
func (m *Model) Census(mailbox string, c Counts) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, now := m.mailboxes[mailbox], m.now()
	crowded := b.crowded()
	var least, most Counts
	var owed []*message
	for _, x := range b.messages {
		present, why := x.present(now, crowded)
		copies := 1
		if x.mayRepeat() {
			copies = len(x.sends)
		}
		// A dead letter also counts as expired when its retention ends.
		skew := m.skew(x.sent())
		if x.mayHaveExpired(now, skew) || now.Sub(x.sent())+skew.Expiry+skew.Behind >= b.DeadKeep && x.mayBeDead(now) {
			most.Expired += copies
		}
		if present != no {
			most.Messages, most.Bytes = most.Messages+copies, most.Bytes+copies*x.maxBytes()
			if x.mayHaveDied(now) {
				most.Dead += copies
			}
		}
		if present == yes {
			owed = append(owed, x)
			least.Messages, least.Bytes = least.Messages+1, least.Bytes+x.minBytes()
			if x.mustBeDead(now) {
				least.Dead++
			}
		}
		if acked := x.acked(now); b.Keep > 0 && acked != no {
			if deleted, _ := x.deleted(now); deleted != yes && x.unstored(now, now) == "" {
				most.Retained += copies
			}
			if acked == yes && x.readable(now, crowded) {
				least.Retained++
			}
		}
		if why == Dropped && c.Messages == 0 && !b.rewoundBetween(x.sent(), now) {
			least.Dropped++
		}
	}
	if b.KeepMessages > 0 {
		most.Retained = min(most.Retained, b.KeepMessages)
	}
	if len(crowded) > 0 {
		most.Dropped = len(b.messages) + len(crowded)
	}
	for _, f := range []struct {
		name             string
		got, least, most int
	}{
		{"messages", c.Messages, least.Messages, most.Messages},
		{"dead letters", c.Dead, least.Dead, most.Dead},
		{"retained messages", c.Retained, least.Retained, most.Retained},
		{"bytes", c.Bytes, least.Bytes, most.Bytes},
		{"expired messages", c.Expired, least.Expired, most.Expired},
		{"dropped messages", c.Dropped, least.Dropped, most.Dropped},
	} {
		if f.got < f.least || f.got > f.most {
			m.found = append(m.found, Violation{counts, mailbox, fmt.Sprintf(
				"the cluster counts %d %s at %s, and the history allows %d to %d; it must hold %v",
				f.got, f.name, stamp(now), f.least, f.most, labels(owed))})
		}
	}
}

// minBytes returns the least size that x can have in its mailbox.
func (x *message) minBytes() int {
	if len(x.sends) > 1 {
		return 0
	}
	return x.sends[0].reply.SealedBytes
}

func labels(messages []*message) (all []string) {
	for _, x := range messages {
		all = append(all, x.Label)
	}
	return all
}

// Exported compares the labels of the messages in an export with the history. The export contains every message that
// was in the mailbox throughout (client.Client.Export), and none that was absent throughout.
func (m *Model) Exported(mailbox string, export *Call, found []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.mailboxes[mailbox]
	crowded := b.crowded()
	for _, label := range found {
		if b.byLabel[label] == nil {
			m.found = append(m.found, Violation{foreign, mailbox, "an export contains " + label})
		}
	}
	for _, x := range b.messages {
		stored, _ := x.stored(export.begin)
		contained := slices.Contains(found, x.Label)
		if !contained && stored == yes && x.readable(export.end, crowded) {
			m.found = append(m.found, Violation{exports, mailbox, fmt.Sprintf("the export %v lacks %v", export, x)})
		} else if why := x.unreadable(export.begin, export.end); contained && why != "" {
			m.found = append(m.found, Violation{exports, mailbox, fmt.Sprintf("the export %v contains (%s) %v",
				export, why, x)})
		}
	}
}

// absent returns why x was certainly not in its mailbox at any time of the period, or "" if it may have been.
func (x *message) absent(from, to time.Time) Reason {
	if consumed, why := x.consumed(from); consumed == yes {
		return why
	}
	return x.unstored(from, to)
}

// unstored is like absent, but ignores what clients have consumed.
func (x *message) unstored(from, to time.Time) Reason {
	stored, why := x.stored(from)
	sending := slices.ContainsFunc(x.sends, func(s *Send) bool { return s.begin.After(from) && s.by(to) != no })
	if stored == no && !sending {
		return why
	}
	return ""
}

// Drained records that the mailbox is empty or does not exist. Each message that it must still hold is lost.
func (m *Model) Drained(mailbox string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, now := m.mailboxes[mailbox], m.now()
	crowded := b.crowded()
	for _, x := range b.messages {
		if present, _ := x.present(now, crowded); present == yes {
			m.found = append(m.found, Violation{lost, mailbox, fmt.Sprintf("it is empty at %s, and owes %v",
				stamp(now), x)})
		}
	}
}

// A Tally says how much the model has checked, and how lenient it was.
type Tally struct {
	Messages, Deliveries int
	// Excused counts the messages that a sender was told are stored, and that no receiver ever got, by reason.
	Excused map[Reason]int
}

// Tally summarizes the history of mailboxes that are drained.
func (m *Model) Tally() Tally {
	m.mu.Lock()
	defer m.mu.Unlock()
	t, now := Tally{Excused: map[Reason]int{}}, m.now()
	for _, b := range m.mailboxes {
		crowded := b.crowded()
		for _, x := range b.messages {
			t.Messages, t.Deliveries = t.Messages+1, t.Deliveries+len(x.deliveries)
			confirmed := slices.ContainsFunc(x.sends, func(s *Send) bool { return s.outcome == Succeeded })
			if present, why := x.present(now, crowded); confirmed && len(x.deliveries) == 0 && present != yes {
				t.Excused[why]++
			}
		}
	}
	return t
}
