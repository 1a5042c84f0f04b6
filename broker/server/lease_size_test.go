package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

func TestLimitLease(t *testing.T) {
	for name, tt := range map[string]struct {
		readable, ready int64
		receivers       int
		want            int64
	}{
		"slow":                    {1000, 1 << 30, 1, leaseBytes},
		"faster":                  {1 << 20, 0, 1, 1 << 20},
		"fastest":                 {1 << 30, 0, 1, fastLeaseBytes},
		"sharing a small backlog": {1 << 30, 1 << 20, 4, leaseBytes},
		"sharing a larger one":    {1 << 30, 4 << 20, 4, 1 << 20},
		"enough for all":          {1 << 30, 1 << 30, 4, fastLeaseBytes},
	} {
		if got := limitLease(tt.readable, tt.ready, tt.receivers); got != tt.want {
			t.Errorf("%s: got %d, want %d", name, got, tt.want)
		}
	}
}

func TestReadMeterFollowsTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m readMeter
		var got int64
		for range 200 {
			m.written.Add(1000)
			time.Sleep(readPeriod / 10)
			got = m.estimateShare()
		}
		if got < 9000 || got > 10_000 {
			t.Errorf("%d bytes, and the client reads 10,000 in a period", got)
		}
		m.rounds.Add(4)
		if shared := m.estimateShare(); shared != got/4 {
			t.Errorf("each of four receivers gets %d of %d bytes", shared, got)
		}
		m.written.Add(1 << 20)
		time.Sleep(5 * time.Second)
		if got := m.estimateShare(); got != 0 {
			t.Errorf("%d bytes after a pause", got)
		}
	})
}

// A repeated pull gets its whole lease, whatever its size is. No frame may need more memory than a usual lease.
func TestPullInParts(t *testing.T) {
	const stored = wire.PullParts + 3
	for inParts, want := range map[bool]uint64{false: 1, true: wire.PullParts + 1} {
		r := newOrderRig(t)
		for range stored {
			r.counter++
			send := r.node.sendOf(r.box.ID, r.counter, 0)
			send.Items[0].Sealed = make([]byte, leaseBytes/2)
			r.node.mail.apply(t, send)
		}
		pull := r.pullOf(1, 0)
		r.node.mail.apply(t, &machine.Lease{Principal: "ada", Mailbox: r.box.ID, Receiver: pull.Receiver,
			Attempt: pull.Attempt, Lease: [8]byte{1}, MaxMessages: stored, MaxBytes: 1 << 30, LeaseMillis: 3_600_000})
		if inParts {
			pull.SetParts()
		}
		if _, err := r.ada.tls.Write(wire.AppendFrame(nil, 100, pull)); err != nil {
			t.Fatal(err)
		}
		const firstSeq = 2
		for i := range want {
			m, _, err := r.ada.read()
			d, last := m.(*wire.Deliver)
			if part, ok := m.(*wire.DeliverMany); ok {
				d = &part.Deliveries[0]
			}
			if d == nil || last != (i == want-1) || len(d.Items) != 1 || d.Items[0].Seq != firstSeq+i {
				t.Fatalf("frame %d of %d is a wrong %T: %v", i+1, want, m, err)
			}
		}
		d := answer[*wire.Deliver](r.ada, r.pullOf(1, 60_000))
		if len(d.Items) != 1 || d.Items[0].Seq != firstSeq+want {
			t.Error("the rest of the lease was not released")
		}
	}
}
