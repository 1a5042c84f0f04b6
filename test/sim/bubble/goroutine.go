package bubble

import (
	"regexp"
	"runtime"
	"strconv"
	"strings"
)

// goroutine is a goroutine as a stack trace describes it.
type goroutine struct {
	id     string
	state  string // for example "running", "sync.Mutex.Lock" or "sleep (durable)"
	bubble uint64 // 0 outside of a bubble
	frames string
}

var (
	headerPattern = regexp.MustCompile(`^goroutine (\d+)[^\[]*\[([^,\]]*)`)
	bubblePattern = regexp.MustCompile(`, synctest bubble (\d+)`)
)

func parseGoroutine(trace string) goroutine {
	header, frames, _ := strings.Cut(trace, "\n")
	g := goroutine{frames: frames}
	if m := headerPattern.FindStringSubmatch(header); m != nil {
		g.id, g.state = m[1], m[2]
	}
	if m := bubblePattern.FindStringSubmatch(header); m != nil {
		g.bubble, _ = strconv.ParseUint(m[1], 10, 64)
	}
	return g
}

// allGoroutines returns the goroutines of the process at one instant, except for the caller.
func allGoroutines() []goroutine {
	traces := make([]byte, 4<<20)
	n := runtime.Stack(traces, true)
	for ; n == len(traces); n = runtime.Stack(traces, true) {
		traces = make([]byte, 4*len(traces))
	}
	var all []goroutine
	for _, trace := range strings.Split(string(traces[:n]), "\n\n")[1:] {
		all = append(all, parseGoroutine(trace))
	}
	return all
}

// durable reports whether the goroutine waits in a way that lets the clock of its bubble advance.
func (g goroutine) durable() bool { return strings.Contains(g.state, "(durable)") }

func (g goroutine) waitsForMutex() bool {
	return strings.HasPrefix(g.state, "sync.Mutex.") || strings.HasPrefix(g.state, "sync.RWMutex.")
}

// active reports whether the goroutine makes progress as soon as it gets a CPU or its system call returns.
func (g goroutine) active() bool {
	for _, waiting := range []string{"sync.", "chan ", "select", "sleep", "IO wait", "finalizer wait", "cleanup wait"} {
		if strings.HasPrefix(g.state, waiting) {
			return false
		}
	}
	return !g.durable() && !strings.HasPrefix(g.frames, "os/signal.signal_recv")
}

func (g goroutine) String() string { return "goroutine " + g.id + " [" + g.state + "]:\n" + g.frames }
