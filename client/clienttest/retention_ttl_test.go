package clienttest_test

import (
	"testing"

	"github.com/sealmq/sealmq/client"
)

// Whoever has the owner's key can raise both settings and requeue dead letters. Only the requeue gains time, and only
// until the sealed expiry time, which is after 14 days in a mailbox with a shorter TTL.
func TestOwnerCannotRetainBeyondTheSealedExpiry(t *testing.T) {
	ann, sam := annAndSam(t, client.TTLSetting(2*oneDay), client.KeepSetting(2*oneDay))
	sam.send("early")
	ann.gets("early")
	sam.send("requeued")
	sure(0, sure(ann.Receive(t.Context(), "box"))[0].Nack(t.Context(), client.Final()))
	sam.send("late")
	ann.cluster.Advance(oneDay)

	sure(ann.SetMailbox(t.Context(), "box", client.TTLSetting(100*oneDay), client.KeepSetting(100*oneDay)))
	ann.gets("late")
	sure(ann.Requeue(t.Context(), "box", 2))
	ann.gets("requeued")
	if n := len(ann.replay()); n != 3 {
		t.Fatalf("%d messages are retained within their TTL", n)
	}
	ann.cluster.Advance(oneDay + oneDay/10)
	if left := ann.replay(); len(left) != 1 || left[0].Seq != 2 {
		t.Errorf("after their TTL, these messages are retained: %+v", left)
	}
	ann.cluster.Advance(12 * oneDay)
	if n := len(ann.replay()); n != 0 {
		t.Errorf("%d messages are retained beyond their sealed expiry time", n)
	}
}
