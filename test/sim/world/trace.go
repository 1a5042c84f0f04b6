package world

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// ownSource marks the lines of the simulator, as opposed to those of nodes and clients.
	ownSource   = "sim"
	failureMark = "FAILED: "
)

// trace holds the lines of the simulator and the logs of all nodes and clients. Each line starts with the simulated
// seconds since the world began, and with its source.
type trace struct {
	began time.Time
	live  io.Writer

	mu   sync.Mutex
	text []byte
}

func (t *trace) add(source, line string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	start := len(t.text)
	t.text = fmt.Appendf(t.text, "%9.4f %-3s %s\n", time.Since(t.began).Seconds(), source, line)
	if t.live != nil {
		t.live.Write(t.text[start:])
	}
}

// TraceText returns the trace so far.
func (w *World) TraceText() string {
	w.trace.mu.Lock()
	defer w.trace.mu.Unlock()
	return string(w.trace.text)
}

// Tail returns the lines of a trace that most likely explain its failure: the last lines before the failure, and the
// beginnings and ends of the faults before those.
func Tail(text string) string {
	const lastLines, ownLines = 30, 16
	if at := strings.Index(text, failureMark); at >= 0 {
		text = text[:strings.LastIndexByte(text[:at], '\n')+1]
	}
	lines := slices.Collect(strings.Lines(text))
	split := max(len(lines)-lastLines, 0)
	own := slices.DeleteFunc(slices.Clone(lines[:split]), func(line string) bool {
		fields := strings.Fields(line)
		return len(fields) < 3 || fields[1] != ownSource || fields[2] != "begin:" && fields[2] != "end:"
	})
	return strings.Join(slices.Concat(own[max(len(own)-ownLines, 0):], lines[split:]), "")
}
