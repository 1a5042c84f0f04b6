package outbox

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
)

// Skip describes a mailbox that matches a topic, but got no copies of its rows.
type Skip struct {
	Topic string `json:"topic"` // the latest one
	Cause string `json:"cause"`
	// From is the time of the first skipped copy, and Until is up to skipsFresh before that of the last.
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

// skipsFresh is how long a lane does not store the same skipped mailboxes again. Each write slows the reads
// of the state.
const skipsFresh = 10 * time.Second

// problemSkipped is the problem of a topic's row that waits because of [Config.RequireAll].
const problemSkipped = "subscriber_skipped"

// explainSkipped returns the reason why a row waits for mailboxes that cannot get their copies.
func explainSkipped(skipped []client.FanoutResult) error {
	var causes []string
	for _, s := range skipped[:min(len(skipped), 10)] {
		causes = append(causes, s.Mailbox+": "+fail.Explain(s.Err).Message)
	}
	return &fail.Error{
		Code: problemSkipped,
		Message: fmt.Sprintf("--require-all makes the row wait for the subscribers that would be skipped (%d): %s",
			len(skipped), strings.Join(causes, "; ")),
		Hint: strings.TrimSpace(fail.Explain(skipped[0].Err).Hint +
			"\nIf such a mailbox must get no copies, delete it, or restart the relays without --require-all"),
	}
}

func listMailboxes(results []client.FanoutResult) (names []string) {
	for _, r := range results {
		names = append(names, r.Mailbox)
	}
	return names
}

// areSkipsStored reports whether the lane has stored just these mailboxes a moment ago.
func (l *lane) areSkipsStored(skipped []client.FanoutResult) bool {
	return time.Since(l.skipsStoredAt) < skipsFresh && slices.Equal(listMailboxes(skipped), l.storedSkips)
}

// addSkips notes the mailboxes that a topic's rows have skipped. The latest [MaxListed] stay.
func (s *state) addSkips(topic string, skipped []client.FanoutResult) {
	if s.history.Skipped == nil {
		s.history.Skipped = map[string]Skip{}
	}
	all := s.history.Skipped
	for _, r := range skipped {
		_, cause := describeProblem(r.Err)
		skip := Skip{Topic: topic, Cause: cause, From: s.now, Until: s.now}
		if before, isKnown := all[r.Mailbox]; isKnown {
			skip.From = before.From
		}
		all[r.Mailbox] = skip
	}
	names := slices.Sorted(maps.Keys(all))
	slices.SortStableFunc(names, func(a, b string) int { return all[b].Until.Compare(all[a].Until) })
	for _, name := range names[min(len(names), MaxListed):] {
		delete(all, name)
	}
}

// forgetSkips removes the mailboxes that were last skipped before a time, and reports whether there were any.
func (h *history) forgetSkips(before time.Time) bool {
	known := len(h.Skipped)
	maps.DeleteFunc(h.Skipped, func(_ string, s Skip) bool { return s.Until.Before(before) })
	return len(h.Skipped) < known
}
