package lifetimes

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// A script writes the history of a mailbox that has the messages 1 and 2, with one ordering key.
type script struct {
	Mailbox
	first, second *Message
	time          time.Time
	broken        []Rule
}

func newScript(s Settings) *script {
	h := &script{time: time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)}
	h.Settings = s
	h.Checker = &Checker{
		Now: func() time.Time { return h.time }, OnCase: func(Case) {},
		OnViolation: func(v Violation) { h.broken = append(h.broken, v.Rule) },
	}
	h.first, h.second = h.send(false), h.send(false)
	return h
}

func (h *script) send(atQuota bool) *Message {
	m := &Message{Seq: uint64(len(h.messages) + 1), From: &Key{}, OrderKey: "k"}
	h.Store(m, atQuota)
	return m
}

// list lets time pass, and then lists the messages with these states.
func (h *script) list(after time.Duration, states ...State) {
	h.time = h.time.Add(after)
	listing := map[uint64]Listed{}
	for i, s := range states {
		if s != gone {
			listing[uint64(i+1)] = Listed{State: s}
		}
	}
	h.CheckListing(listing)
}

func either[T any](broken bool, right, wrong T) T {
	if broken {
		return wrong
	}
	return right
}

var longLog = Settings{TTL: 100 * Day, Keep: 100 * Day}

// Each history has two forms that differ in one detail. One is allowed, and the other one breaks the rule.
var histories = []struct {
	name     string
	rule     Rule
	settings Settings
	write    func(h *script, broken bool)
}{
	{"a shorter TTL reaches back", Stays, longLog, func(h *script, broken bool) {
		h.Change(Settings{TTL: Day})
		h.list(either(broken, 100*Day, 99*Day), gone, Waiting)
	}},
	{"a prolonged message expires early", Stays, Settings{TTL: Day}, func(h *script, broken bool) {
		h.Change(longLog)
		h.Prolong()
		h.list(either(broken, 14*Day, 13*Day), gone, Waiting)
	}},
	{"a longer TTL revives a message", Expires, Settings{TTL: Day}, func(h *script, broken bool) {
		listed := Listed{State: Waiting, Expires: h.time.Add(14 * Day)}
		h.time = h.time.Add(either(broken, 0, 2*Day))
		h.Change(longLog)
		h.Prolong()
		h.CheckListing(map[uint64]Listed{1: listed, 2: {State: Waiting}})
	}},
	{"a waiting message gives way", Stays, longLog, func(h *script, broken bool) {
		h.Acknowledge(h.first)
		h.send(true)
		h.list(0, gone, either(broken, Waiting, gone), Waiting)
	}},
	{"an acknowledged message stays", Leaves, Settings{}, func(h *script, broken bool) {
		h.Acknowledge(h.first)
		h.list(0, either(broken, gone, Waiting), Waiting)
	}},
	{"an unseen message dies", Lives, Settings{}, func(h *script, broken bool) {
		h.list(15*Day, gone, either(broken, gone, Dead))
	}},
	{"a held message is deleted", KeepsPlace, Settings{TTL: Day}, func(h *script, broken bool) {
		h.Reject(h.first)
		h.list(2*Day, Dead, either(broken, Dead, gone))
	}},
	{"a dead letter is overtaken", Ordered, Settings{}, func(h *script, broken bool) {
		h.Reject(h.first)
		h.Change(Settings{Continue: !broken})
		h.CheckDelivery(h.second, false)
	}},
	{"an unseen dead letter prolongs a hold", Resumes, Settings{TTL: 3 * Day}, func(h *script, broken bool) {
		h.Reject(h.first)
		h.list(13*Day, Dead, Dead)
		h.send(false)
		h.list(either(broken, 0, 2*Day), either(broken, Dead, gone), Dead, Waiting)
		h.CheckIdle()
	}},
	{"a dead letter with an attempt prolongs a hold", Resumes, Settings{TTL: 3 * Day}, func(h *script, broken bool) {
		h.Postpone(h.second, 0)
		h.Reject(h.first)
		h.list(13*Day, Dead, Dead)
		h.send(false)
		h.list(either(broken, 0, 2*Day), either(broken, Dead, gone), Dead, Waiting)
		h.CheckIdle()
	}},
	{"a gap is silent", TellsGap, longLog, func(h *script, broken bool) {
		h.Reject(h.first)
		h.list(15*Day, gone, Waiting)
		h.CheckDelivery(h.second, !broken)
	}},
	{"a gap is invented", TellsGap, Settings{}, func(h *script, broken bool) {
		h.Acknowledge(h.first)
		h.CheckDelivery(h.second, broken)
	}},
	{"a replay passes over a dead letter", Replays, longLog, func(h *script, broken bool) {
		h.Reject(h.first)
		h.list(15*Day, gone, Waiting)
		h.CheckReplay(1, either(broken, nil, []uint64{2}), !broken)
	}},
	{"a free key is stuck", Arrives, Settings{}, func(h *script, broken bool) {
		either(broken, h.Reject, h.Acknowledge)(h.first)
		h.CheckIdle()
	}},
	{"an erasure closes a message", Opens, Settings{}, func(h *script, broken bool) {
		h.first.From.Erased = true
		h.CheckOpened(h.first, Opened{Err: either(broken, nil, errors.New("key_changed"))})
	}},
	{"a blocked key opens", Consented, Settings{}, func(h *script, broken bool) {
		h.first.From.Trust = either(broken, Allowed, Distrusted)
		h.CheckOpened(h.first, Opened{})
	}},
	{"an erased sender is signed", Signed, Settings{}, func(h *script, broken bool) {
		h.first.From.Erased = true
		h.CheckOpened(h.first, Opened{Signed: broken})
	}},
}

func TestRules(t *testing.T) {
	for _, history := range histories {
		for _, broken := range []bool{false, true} {
			h := newScript(history.settings)
			history.write(h, broken)
			if want := either(broken, nil, []Rule{history.rule}); !slices.Equal(h.broken, want) {
				t.Errorf("%s: the broken rules are %q, want %q", history.name, h.broken, want)
			}
		}
	}
}
