package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/wire"
)

func TestStopWaitingBeforeAReceiveLeasesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "x")
		stop := make(chan struct{})
		close(stop)
		ms, err := bob.Receive(t.Context(), "box", Wait(time.Minute), StopWaiting(stop))
		if pulls := taken[*wire.Pull](f); len(ms) > 0 || err != nil || len(pulls) > 0 {
			t.Errorf("got %d messages and %v, with %d pulls", len(ms), err, len(pulls))
		}
		if _, err := bob.Receive(t.Context(), "box.*", StopWaiting(stop)); !errors.Is(err, CodeConfig) {
			t.Errorf("a pattern gives %v", err)
		}
	})
}

// The fake node goes on waiting, as a node of version 0.5.0 does.
func TestStopWaitingTellsTheNodeAndAwaitsItsAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		stop, received := make(chan struct{}), make(chan []*Message, 1)
		go func() {
			ms, _ := bob.Receive(t.Context(), "box", Wait(20*time.Second), StopWaiting(stop))
			received <- ms
		}()
		time.Sleep(time.Second)
		close(stop)
		time.Sleep(time.Second)
		if notes := taken[*wire.Unsubscribe](f); len(notes) != 1 || len(received) > 0 {
			t.Errorf("the node was told %d times, and %d calls have returned", len(notes), len(received))
		}
		mustSend(t, alice, "box", "x")
		if ms := <-received; len(ms) != 1 {
			t.Errorf("got %d messages", len(ms))
		}
	})
}

func TestStopWaitingAfterALostReply(t *testing.T) {
	for name, c := range map[string]struct {
		attemptID       string
		isReady         bool
		pulls, messages int
	}{
		"only this call can get the messages": {isReady: true, pulls: 2, messages: 1},
		"the repetition does not wait":        {pulls: 2},
		"the caller repeats a named attempt":  {attemptID: "a", isReady: true, pulls: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, 1)
				alice, bob := pair(t, f)
				if c.isReady {
					mustSend(t, alice, "box", "x")
				}
				stop := make(chan struct{})
				f.onRequest(func(r *fakeRequest) (what fault) {
					if what.after = r.t == wire.TypePull; what.after {
						f.onRequest(nil)
						close(stop)
					}
					return what
				})
				options := []ReceiveOption{Wait(20 * time.Second), StopWaiting(stop)}
				if c.attemptID != "" {
					options = append(options, AttemptID(c.attemptID))
				}
				ms, err := bob.Receive(t.Context(), "box", options...)
				pulls := taken[*wire.Pull](f)
				if err != nil || len(ms) != c.messages || len(pulls) != c.pulls {
					t.Fatalf("got %d messages and %v, with %d pulls", len(ms), err, len(pulls))
				}
				for _, again := range pulls[1:] {
					if again.Attempt != pulls[0].Attempt || again.WaitMillis != 0 {
						t.Errorf("%+v is repeated as %+v", pulls[0], again)
					}
				}
			})
		})
	}
}
