package client

import (
	"context"
	"testing"
	"time"
)

func TestPausedWorkerKeepsOnlyItsRunningJob(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		w.send("1h", "0", "0")
		pauses := make(chan bool)
		w.start(func(ctx context.Context) error {
			return w.bob.Subscribe(ctx, "box", takeTime, PauseOn(pauses))
		})
		time.Sleep(time.Second)
		if leased := w.leased(); leased != 3 {
			w.Fatalf("%d messages are leased before the pause", leased)
		}
		pauses <- true
		w.send("0")
		time.Sleep(30 * time.Minute)
		if leased := w.leased(); leased != 1 {
			w.Fatalf("%d messages are leased during the pause", leased)
		}
		time.Sleep(time.Hour)
		w.expect(1, stateAcked, 1, 0)
		w.expect(4, stateReady, 0, 0)
		close(pauses)
		time.Sleep(time.Second)
		for seq := range uint64(4) {
			w.expect(seq+1, stateAcked, 1, 0)
		}
	})
}

func TestPausedWorkerStopsAtOnce(t *testing.T) {
	inWorkshop(t, func(w *workshop) {
		pauses := make(chan bool, 1)
		pauses <- true
		stop := w.work(takeTime, PauseOn(pauses))
		time.Sleep(time.Minute)
		w.stopsAfter(stop, 0, "")
	})
}
