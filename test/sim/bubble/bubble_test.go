package bubble

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/envelope"
)

func TestRun(t *testing.T) {
	ids := map[uint64]bool{ID(): true}
	for range 2 {
		Run(t, func(t *testing.T) {
			if !time.Now().Equal(Start) {
				t.Errorf("the test begins at %v", time.Now())
			}
			inner := make(chan uint64)
			go func() {
				inner <- ID()
				time.Sleep(time.Minute) // This goroutine outlives the test.
			}()
			ids[ID()], ids[<-inner] = true, true
			roundTrip(t)
		})
	}
	roundTrip(t)
	if !ids[0] || len(ids) != 3 {
		t.Errorf("a test and its two bubbles have the ids %v", ids)
	}
}

// roundTrip uses the zstd encoder and decoder that the whole process shares.
func roundTrip(t *testing.T) {
	body := bytes.Repeat([]byte("text"), 100)
	if got, err := envelope.Decompress(envelope.Compress(body), uint64(len(body))); !bytes.Equal(got, body) {
		t.Error(err)
	}
}

func sleepLocked(mu *sync.Mutex) {
	defer mu.Unlock()
	time.Sleep(time.Second)
}

var stalling = flag.Bool("stall", false, "stall a bubble, as the child process of TestWatchdogReportsAStall")

func TestWatchdogReportsAStall(t *testing.T) {
	if *stalling {
		inspectEvery = time.Millisecond
		Run(t, func(*testing.T) {
			var mu sync.Mutex
			mu.Lock()
			go sleepLocked(&mu)
			mu.Lock()
			defer mu.Unlock()
		})
	}
	out, err := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=2m", "-stall").CombinedOutput()
	waiters, owners, _ := strings.Cut(string(out), "The owner of the mutex")
	if err == nil || !strings.Contains(waiters, "[sync.Mutex.Lock]") || !strings.Contains(owners, "sleepLocked") {
		t.Errorf("%v: %s", err, out)
	}
}

// A goroutine may wait for a mutex for any length of real time, as long as the owner is working.
func TestWatchdogIgnoresSlowWork(t *testing.T) {
	Run(t, func(t *testing.T) {
		var mu sync.Mutex
		mu.Lock()
		defer mu.Unlock()
		go func() {
			mu.Lock()
			defer mu.Unlock()
		}()
		all := allGoroutines()
		for ; stall(all, ID()) == ""; all = allGoroutines() { // The list lacks this goroutine, which owns the mutex.
			runtime.Gosched()
		}
		for _, state := range []string{"running", "runnable", "syscall", "GC assist wait", "IO wait", "chan receive"} {
			if report := stall(append(all, goroutine{state: state, bubble: ID()}), ID()); report != "" {
				t.Errorf("an owner in the state %q counts as stalled", state)
			}
		}
	})
}
