package machine

import (
	"testing"

	"github.com/sealmq/sealmq/test/testkit"
)

// restartWithBacklog returns a replica that has a backlog of scattered keys in its store, and none of their queues in
// memory.
func restartWithBacklog(t testing.TB, messages int, cacheBytes int64) (*Mail, *backlog) {
	m := newMail(t)
	load := &backlog{kind: "scattered", size: messages}
	load.apply = func(e Entry) Outcome { return apply(t, m, e)[0][0] }
	load.fill(t)
	written(t, m)
	m, err := OpenMail(m.stores, 1, cacheBytes)
	if err != nil {
		t.Fatal(err)
	}
	return m, load
}

// lookaheadOfBacklog returns the lookahead of a backlog's mailbox, or nil if that is not in memory.
func lookaheadOfBacklog(m *Mail) *lookahead {
	if mb := m.cache.byID[boxID(0)]; mb != nil && mb.order != nil {
		return &mb.order.ahead
	}
	return nil
}

// Other mailboxes wait while a command reads ahead. BenchmarkLookahead measures how long these amounts take.
func TestACommandReadsLittleAhead(t *testing.T) {
	testkit.NotUnderRace(t)
	const allowedRows, allowedQueues = 2048, 128
	m, load := restartWithBacklog(t, 60_000, 8<<20)
	var before lookahead
	var mostRows, longestWindow uint64
	var mostQueues int
	load.apply = func(e Entry) Outcome {
		o := apply(t, m, e)[0][0]
		after := lookaheadOfBacklog(m)
		if after == nil {
			return o
		}
		if len(after.keys) > 0 {
			windowStart := after.end - after.window
			mostRows = max(mostRows, after.next-max(before.next, windowStart))
		}
		if before.next == before.end {
			mostQueues = max(mostQueues, len(before.keys)-len(after.keys))
		}
		longestWindow = max(longestWindow, after.window)
		before = *after
		return o
	}
	load.drain(t)
	if longestWindow < 2*allowedRows || mostQueues == 0 {
		t.Fatalf("no window needed several steps: the longest had %d rows, and %d queues were read", longestWindow,
			mostQueues)
	}
	if mostRows > allowedRows || mostQueues > allowedQueues {
		t.Errorf("one command has listed %d rows, or read %d queues", mostRows, mostQueues)
	}
}
