package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A message counts as handled only when its handler has succeeded. After that its key does not bring it back, also when
// the cluster has forgotten the key, until the store forgets it too.
func TestOnce(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		var calls atomic.Int32
		w.work(func(ctx context.Context, m *Message) error {
			switch calls.Add(1) {
			case 1:
				return errors.New("broken")
			case 2:
				panic("poison")
			case 3:
				return m.Nack(ctx, Delay(time.Second))
			}
			return nil
		}, Use(Once(MemoryOnce(15*time.Minute))))
		for _, want := range []int32{4, 4, 5} {
			if r, err := w.alice.Send(w.Context(), "box", nil, Key("order 17")); err != nil || r.Duplicate {
				w.Fatal(r, err)
			}
			if time.Sleep(fakeRemembers + time.Second); calls.Load() != want || !emptied(w.T, w.bob) {
				t.Errorf("%d calls, not %d", calls.Load(), want)
			}
		}
	})
}

// Copies that come at the same time are handled once. The same id from another sender or mailbox is no copy.
func TestOnceTellsCopiesFromOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		handle := Once(MemoryOnce(time.Hour))(func(context.Context, *Message) error {
			time.Sleep(time.Second)
			calls.Add(1)
			return nil
		})
		var all sync.WaitGroup
		for _, from := range [][2]string{{"a", "ada"}, {"a", "ada"}, {"a", "bob"}, {"b", "ada"}} {
			all.Go(func() {
				err := handle(t.Context(), &Message{Mailbox: from[0], Sender: from[1]})
				if err != nil || calls.Load() == 0 {
					t.Errorf("returned before anything was handled: %v", err)
				}
			})
		}
		if all.Wait(); calls.Load() != 3 {
			t.Errorf("%d calls", calls.Load())
		}
	})
}
