package pipeline

import (
	"os"
	"path/filepath"
	"strings"
)

// A worker is a process with one of the guide's handlers. In each language, it prints these lines about an order:
//
//	handled ID      the handler has succeeded, perhaps by finding a duplicate
//	failed ID CODE  the handler has failed
//	held ID         the worker has renamed its file hold-before or hold-after to held, and waits until that is gone
//
// The first file holds one message before its handler, and the second between its handler and its ack.
type worker struct {
	*process
	mailbox string

	earlierHolds int
}

// listEvents returns the rest of each complete line of the output that begins with these words.
func (p *process) listEvents(words ...string) (rests []string) {
	prefix := strings.Join(words, " ")
	for line := range strings.Lines(p.readFile("stdout")) {
		if rest, found := strings.CutPrefix(line, prefix); found && strings.HasSuffix(rest, "\n") {
			rests = append(rests, strings.TrimSpace(rest))
		}
	}
	return rests
}

// askToHold has the worker hold its next message, at the moment "before" or "after".
func (w *worker) askToHold(moment string) {
	w.earlierHolds = len(w.listEvents("held"))
	check(w.t, os.WriteFile(filepath.Join(w.dir, "hold-"+moment), nil, 0o600))
}

// findHeldOrder returns the order that the worker has held since askToHold, or "" if there is none yet.
func (w *worker) findHeldOrder() string {
	if held := w.listEvents("held"); len(held) > w.earlierHolds {
		return held[w.earlierHolds]
	}
	return ""
}

func (w *worker) releaseHold() { check(w.t, os.Remove(filepath.Join(w.dir, "held"))) }
