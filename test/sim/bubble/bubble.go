// Package bubble runs tests in the virtual time of [testing/synctest]. Time advances only while all goroutines of a
// bubble wait, so waiting costs nothing and a busy machine cannot make a timeout expire.
//
// A goroutine that waits for a mutex, a real socket or a child process keeps the clock from advancing. Code in a bubble
// therefore uses a simulated network, and must not sleep while it holds a mutex that another goroutine needs.
package bubble

import (
	"bytes"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/envelope"
)

// Start is the time at which the function passed to [Run] begins.
var Start = time.Date(2027, time.January, 4, 0, 0, 0, 0, time.UTC)

// runOut is how long the clock keeps running after a test, so that goroutines which only wait for a timer can end.
const runOut = time.Hour

// Run calls f in a new bubble. As with [synctest.Test], f must not call t.Run, t.Parallel or t.Deadline, and a
// goroutine that never ends fails the test. If the bubble's clock is stuck, Run prints the reason and ends the process.
func Run(t *testing.T, f func(*testing.T)) {
	t.Helper()
	prepareProcess()
	w := startWatchdog(t.Name())
	defer w.stop()
	synctest.Test(t, func(t *testing.T) {
		w.bubble.Store(ID())
		time.Sleep(time.Until(Start))
		t.Cleanup(func() { time.Sleep(runOut) })
		f(t)
	})
}

// prepareProcess triggers the lazy initializations that create channels or goroutines for the whole process. If a
// bubble triggered one, the channels would belong to that bubble, and their use by another test would be fatal.
var prepareProcess = sync.OnceFunc(func() {
	body := make([]byte, 100)
	envelope.Decompress(envelope.Compress(body), uint64(len(body)))

	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt)
	signal.Stop(signals)
})

// ID returns the number of the caller's bubble, or 0 if the caller is not in a bubble.
func ID() uint64 {
	if now := time.Now(); now != now.Round(0) { // Only the real clock has a monotonic reading.
		return 0
	}
	var stack [128]byte
	header, _, _ := bytes.Cut(stack[:runtime.Stack(stack[:], false)], []byte("\n"))
	id := parseGoroutine(string(header)).bubble
	if id == 0 {
		panic("bubble: this version of Go does not name the bubble in a stack trace: " + string(header))
	}
	return id
}
