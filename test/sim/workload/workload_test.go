package workload

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/world"
)

// withWorkload calls f with a workload on a cluster without faults.
func withWorkload(t *testing.T, f func(*testing.T, *turn)) {
	bubble.Run(t, func(t *testing.T) {
		l, err := Start(world.New(t, world.Config{Seed: 1, Nodes: 3, Groups: 1}), Config{Large: true})
		if err != nil {
			t.Fatal(err)
		}
		f(t, l.newTurn())
	})
}

func TestMessagingWithoutFaults(t *testing.T) {
	withWorkload(t, func(t *testing.T, l *turn) {
		ctx, cancel := context.WithTimeout(l.ctx, time.Minute)
		defer cancel()
		l.Run(ctx)
		l.Drain()
		if err := l.world.Err(); err != nil {
			t.Fatalf("%v\n%s", err, world.Tail(l.world.TraceText()))
		}
		if counts := l.world.Counts(); counts[deliveriesChecked.Name] == 0 {
			t.Errorf("no delivery was checked: %v", counts)
		}
	})
}

func TestDrainNoticesALoss(t *testing.T) {
	withWorkload(t, func(t *testing.T, l *turn) {
		b := l.backlog
		l.sendPlain(l.anySender(), b)
		stolen, err := b.owner.client().Receive(l.ctx, b.name, client.Wait(time.Second))
		if err != nil || len(stolen) != 1 || stolen[0].Ack(l.ctx) != nil {
			t.Fatalf("cannot take the message behind the model's back: %v", err)
		}
		l.Drain()
		if err := l.world.Err(); err == nil || !strings.Contains(err.Error(), "a stored message is not lost") {
			t.Errorf("the failure is %v, want a lost message", err)
		}
	})
}

func TestNoRepairIsExpectedIntoTwoZones(t *testing.T) {
	for _, c := range []struct {
		nodes  []int
		copies int
		want   bool
	}{
		{[]int{2, 2, 0}, 4, false}, {[]int{2, 2, 0}, 3, false}, {[]int{3, 1, 1}, 5, false},
		{[]int{1, 1, 1}, 3, true}, {[]int{2, 1, 1}, 4, true}, {[]int{2, 2, 1}, 5, true},
	} {
		if got := zonesCanHold(c.nodes, c.copies); got != c.want {
			t.Errorf("zonesCanHold(%v, %d) = %v", c.nodes, c.copies, got)
		}
	}
}
