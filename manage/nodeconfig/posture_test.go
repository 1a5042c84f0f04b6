package nodeconfig

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/sealmq/sealmq/wire"
)

func TestHungMountDoesNotHoldStatusUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		mounted := make(chan struct{})
		check := limitCheckTime(func() wire.Posture {
			calls.Add(1)
			<-mounted
			return wire.Posture{Checked: wire.RiskCAOnHost}
		})
		if first, second := check(), check(); first.Checked|second.Checked != 0 || calls.Load() != 1 {
			t.Errorf("a hung check counts as made, or has been started %d times", calls.Load())
		}
		if close(mounted); check().Checked == 0 {
			t.Error("the checks do not resume")
		}
	})
}
