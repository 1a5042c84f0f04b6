package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestNodesRefuseKeyRecordsFromTheFuture(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		w := NewWallClocks(t, 0, time.Hour)
		box, id := w.Owned(t, "ann", "ann.box"), Try(envelope.NewIdentity("ann")).In(t)
		key := Try(envelope.GenerateEpochKey(1, time.Now(), time.Now().Add(time.Hour))).In(t)
		version, previous := uint64(1), [32]byte{}
		publish := func(ahead time.Duration, accepted bool) []byte {
			t.Helper()
			r := &envelope.KeyRecord{
				MailboxID: box.ID, Name: "ann.box", Version: version, Previous: previous,
				NotAfter: time.Now().Add(envelope.MaxValidity + ahead), Epochs: []envelope.EpochPublic{key.Public()},
			}
			m := &wire.KeyRecordPublish{
				Mailbox: box, Name: r.Name, Version: version, PreviousHash: previous, OwnerKey: id.PublicKey(),
				Record: Try(r.Sign(id)).In(t),
			}
			conn := w.Leading(t, "ann", r.Name)
			Retry[*wire.ResolveReply](t, conn, &wire.Resolve{Name: r.Name})
			if accepted {
				Expect[*wire.Done](t, conn.Call(m))
				version, previous = version+1, r.Hash()
			} else if f := Expect[*wire.Failure](t, conn.Call(m)); f.Code != wire.CodeClockSkew {
				t.Fatalf("a record that is %v ahead: %v", ahead, f)
			}
			return m.Record
		}
		item := wire.MailboxWanted{Name: "ann.box", ID: box.ID, Record: publish(7*time.Minute, false)}
		ensure := &wire.MailboxEnsure{OwnerKey: id.PublicKey(), Items: []wire.MailboxWanted{item}}
		reply := Expect[*wire.MailboxEnsureReply](t, w.Leading(t, "ann", item.Name).Call(ensure))
		if code := reply.Items[0].Code; code != wire.CodeClockSkew {
			t.Errorf("creating a mailbox with such a record: %v", code)
		}
		publish(4*time.Minute, true)

		// During a hold, a renewal has the unconfirmed time only if it cannot wait.
		w.Restart(8*24*time.Hour, w.Names...)
		w.AwaitStep()
		publish(8*24*time.Hour, false)
		publish(0, true)
		w.Restart(20*24*time.Hour, w.Names...)
		publish(20*24*time.Hour, true)

		w.Set(0, w.Names...)
		w.AwaitStatus("the right time", TimeIsRight)
		o := client.SurveyOptions{Troubles: wire.TroubleKeysEnding}
		if Try(w.Admin.SurveyMailboxes(t.Context(), o)).In(t).Found != 1 {
			t.Error("an empty mailbox with a record from the future has no trouble")
		}
	})
}
