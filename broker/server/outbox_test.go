package server

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
)

func say(text string) func([]byte) []byte {
	return func(dst []byte) []byte { return append(dst, text...) }
}

// slowWriter does each write only when it gets a value from go_.
type slowWriter struct {
	go_ chan error
	got bytes.Buffer
}

func (w *slowWriter) Write(b []byte) (int, error) {
	if err := <-w.go_; err != nil {
		return 0, err
	}
	return w.got.Write(b)
}

func TestOutboxWritesAllInOrder(t *testing.T) {
	all := &budget{limitBytes: 1 << 20}
	o := newOutbox(all)
	var got bytes.Buffer
	want := bytes.NewBufferString("early")
	o.append(say("early"))
	o.open(&got, func() { t.Error("a write failed") })
	if o.awaitWriter(); got.String() != "early" {
		t.Errorf("of what came before open, %q is written", got.String())
	}
	var mu sync.Mutex
	var writers sync.WaitGroup
	for i := range 10 {
		writers.Go(func() {
			for range 1000 {
				mu.Lock()
				want.WriteByte('a' + byte(i))
				o.append(say(string(rune('a' + i))))
				mu.Unlock()
			}
		})
	}
	writers.Wait()
	o.close()
	if o.awaitWriter(); got.String() != want.String() {
		t.Errorf("%d of %d bytes in order", got.Len(), want.Len())
	}
	if o.append(say("x")) == nil || o.awaitRoom() == nil {
		t.Error("a closed outbox takes more")
	}
	if used := all.used.Load(); used != 0 {
		t.Errorf("%d bytes are still counted", used)
	}
}

func TestOutboxRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := &budget{limitBytes: 10 << 20}
		o := newOutbox(all)
		w := &slowWriter{go_: make(chan error)}
		failures := 0
		o.open(w, func() { failures++ })
		big := string(make([]byte, outboxBytes))
		o.append(say(big))
		synctest.Wait() // it is being written now
		o.append(say("x"))
		room := make(chan error, 1)
		go func() { room <- o.awaitRoom() }()
		synctest.Wait()
		select {
		case <-room:
			t.Fatal("there is room above the limit")
		default:
		}
		w.go_ <- nil // what is being written counts until it is written
		synctest.Wait()
		if err := <-room; err != nil {
			t.Fatal(err)
		}

		// While all outboxes together are over their budget, each one has little room.
		w.go_ <- nil
		synctest.Wait()
		all.add(20 << 20)
		o.append(say(string(make([]byte, outboxShare+1))))
		go func() { room <- o.awaitRoom() }()
		synctest.Wait()
		select {
		case <-room:
			t.Fatal("there is room above the share")
		default:
		}
		// An error ends the outbox, also for callers that wait for room.
		w.go_ <- io.ErrClosedPipe
		if err := <-room; !errors.Is(err, errOutboxClosed) {
			t.Errorf("room: %v", err)
		}
		if o.awaitWriter(); failures != 1 {
			t.Errorf("%d failures were reported", failures)
		}
		if used := all.used.Load(); used != 20<<20 {
			t.Errorf("%d bytes are still counted", used-20<<20)
		}
	})
}

// TestOutboxNeverBlocksWhoAnswers checks that append does not wait, however much is in the outbox.
func TestOutboxNeverBlocksWhoAnswers(t *testing.T) {
	o := newOutbox(&budget{})
	for range 100 {
		if err := o.append(say(string(make([]byte, 100_000)))); err != nil {
			t.Fatal(err)
		}
	}
}
