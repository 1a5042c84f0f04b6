package clienttest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

// sendSuspect sends a message that has had two crashes when it is delivered, 30 s later. No worker may have room.
func (b box) sendSuspect() {
	b.send()
	b.receive(1, client.Lease(time.Second))
	time.Sleep(6 * time.Second)
	b.receive(1, client.Lease(30*time.Second))
}

// sendSuspectBehindJob makes message 2 a suspect, and returns when message 1 is the only one that is ready.
func (f fleet) sendSuspectBehindJob() {
	f.send(client.After(10 * time.Second))
	f.sendSuspect()
	time.Sleep(10 * time.Second)
}

func TestSuspectDoesNotWaitForAHungHandler(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		f.sendSuspectBehindJob()
		var ordinary, suspects atomic.Int32
		hanging := make(chan struct{})
		f.start("worker", 4, 0, func(m *client.Message) error {
			switch m.Seq {
			case 1:
				select {
				case <-hanging:
				case <-t.Context().Done():
				}
			case 2:
				suspects.Add(1)
				if m.Failures > 0 {
					t.Errorf("waiting has cost the suspect %d failures", m.Failures)
				}
			default:
				ordinary.Add(1)
			}
			return nil
		})
		time.Sleep(2 * time.Minute)
		for i := range int32(10) { // The suspect keeps coming back, and must not stop the worker again.
			if f.sendJobs(1, 10*time.Second); ordinary.Load() != i+1 {
				t.Fatalf("%d of %d ordinary jobs are done", ordinary.Load(), i+1)
			}
		}
		if suspects.Load() != 0 {
			t.Error("the suspect was not handled alone")
		}
		close(hanging)
		if time.Sleep(time.Minute); suspects.Load() != 1 {
			t.Errorf("the suspect was handled %d times", suspects.Load())
		}
	})
}

// Some handler is always running, and each takes longer than the first wait.
func TestSuspectGetsItsTurnAmongLongJobs(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		f.sendSuspectBehindJob()
		var handled atomic.Bool
		f.start("worker", 8, 3*time.Minute, func(m *client.Message) error {
			handled.CompareAndSwap(false, m.Seq == 2)
			return nil
		})
		if f.sendJobs(10, time.Minute); !handled.Load() {
			t.Error("the suspect was not handled")
		}
	})
}

func TestSuspectDoesNotWaitForTheHungSuspectOfAnotherWorker(t *testing.T) {
	withFleets(t, 5, func(t *testing.T, f fleet) {
		other := newBox(t, f.cluster, "other")
		other.sendSuspect()
		f.sendSuspect()
		other.subscribe(func(ctx context.Context, _ *client.Message) error {
			<-ctx.Done()
			return nil
		})
		var done atomic.Int32
		other.name = f.from
		other.subscribe(func(context.Context, *client.Message) error {
			done.Add(1)
			return nil
		})
		time.Sleep(2 * time.Minute)
		for i := range int32(10) {
			if f.sendJobs(1, 10*time.Second); done.Load() != i+1 {
				t.Fatalf("%d messages are done after %d ordinary jobs", done.Load(), i+1)
			}
		}
	})
}
