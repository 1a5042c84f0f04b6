//go:build unix

package prove

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/test/harness"
)

// loadPause keeps a load small enough for an archive in the repository.
const loadPause = 750 * time.Millisecond

// commandLoad runs commands, and records what they were told. Unlike the client in this process, commands can be those
// of a release, and can have the clock of a stored cluster.
type commandLoad struct {
	*cluster

	mu     sync.Mutex
	record *killedRecord
	taken  []string // the bodies for which an ack was attempted
}

func (l *commandLoad) note(list *[]string, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	*list = append(*list, text)
}

// keepBusy sends to a mailbox, and acks or returns some of its messages, until stop is called. Any command may fail.
func (l *commandLoad) keepBusy() (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	try := func(line string) ([]byte, error) { return l.prepareCommand(ctx, "--as prove "+line).Output() }
	var busy sync.WaitGroup
	repeat := func(step func(i int)) {
		busy.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				step(i)
				time.Sleep(loadPause)
			}
		})
	}
	for range 2 {
		repeat(func(int) {
			body := "load.busy-" + rand.Text()[:8]
			if _, err := try("send load.busy " + body); err == nil {
				l.note(&l.record.Waiting, body)
			}
		})
	}
	repeat(func(i int) {
		var message any
		if out, _ := try("recv load.busy --ack=false"); json.Unmarshal(out, &message) != nil {
			return
		}
		body, handle := parseDelivery(message).Body, field(message, "handle")
		var err error
		if i%3 == 0 {
			_, err = try("nack " + handle)
		} else {
			l.note(&l.taken, body)
			if _, err = try("ack " + handle); err == nil {
				l.note(&l.record.Acked, body)
			}
		}
		if err != nil {
			l.note(&l.record.Handles, handle)
		}
	})
	stop = func() {
		cancel()
		busy.Wait()
		isTaken := func(body string) bool { return slices.Contains(l.taken, body) }
		l.record.Waiting = slices.DeleteFunc(l.record.Waiting, isTaken)
	}
	l.t.Cleanup(stop)
	return stop
}

// awaitAck waits until the load has had another ack confirmed.
func (l *commandLoad) awaitAck() {
	l.t.Helper()
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.record.Acked)
	}
	before := count()
	harness.Eventually(l.t, "another ack", func() bool { return count() > before })
}
