package clienttest_test

import (
	"errors"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// Deleting the first message of an ordering key moves the next one out of the waiting state. If the reply is lost, a
// repeated request must not delete that one too.
func TestPurgeWithALostReply(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		for name, c := range map[string]struct {
			states  []client.MessageState
			unknown bool
			left    uint64
		}{
			"ready":   {[]client.MessageState{client.StateReady}, true, 2},
			"waiting": {[]client.MessageState{client.StateWaiting}, false, 1},
			"both":    {[]client.MessageState{client.StateReady, client.StateWaiting}, false, 0},
		} {
			b := newBox(t, cluster, name)
			for range 3 {
				b.send(client.OrderKey("k"))
			}
			_, err := b.owner.PurgeMailbox(t.Context(), name, client.PurgeOptions{
				States: c.states,
				Confirm: func(client.Purged) bool {
					cluster.Inject(clienttest.Fault{On: clienttest.Purge, LoseAnswer: true, Times: 1})
					return true
				},
			})
			if e, failed := errors.AsType[*client.Error](err); failed != c.unknown ||
				failed && (e.Outcome != client.Unknown || e.Retryable) {
				t.Errorf("%s: the purge returned %v", name, err)
			}
			time.Sleep(time.Second) // The lost request may still be on its way.
			if m := sure(b.owner.ShowMailbox(t.Context(), name)); m.Ready+m.Behind != c.left {
				t.Errorf("%s: want %d messages, got %+v", name, c.left, m)
			}
		}
	})
}
