package clustertest

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// ownerAhead connects the site's owner with a clock that is ahead by a time.
func (w wallClocks) ownerAhead(ahead time.Duration) *client.Client {
	clock := &rig.Rig{Fault: func(string, uint8) (uint16, bool) { return 0, false }}
	clock.Move(ahead)
	defer rig.Install(clock, hex.EncodeToString(w.id[:]))()
	return w.connect(siteOwner, local.Service)
}

// All clocks jump, and the owner receives and creates a mailbox during the hold. Sends work then, and after the clocks
// have been corrected. The longer jump is beyond the validity of a key record.
func TestOwnerSharesTheWrongClockOfTheNodes(t *testing.T) {
	t.Parallel()
	for _, ahead := range []time.Duration{20 * 24 * time.Hour, 45 * 24 * time.Hour} {
		simulateSubtest(t, ahead.String(), func(t *testing.T) {
			w, ctx := newWallClocks(t, 0, time.Hour), t.Context()
			w.create("old")
			w.restart(ahead, w.names...)
			w.awaitStep()
			try(w.ownerAhead(ahead).CreateMailbox(ctx, "new")).in(t)
			for _, name := range []string{"old", "new"} {
				try(w.ownerAhead(ahead).Receive(ctx, name)).in(t)
				wrong := w.ownerAhead(ahead)
				try(wrong.Receive(ctx, name)).in(t)
				try(wrong.Send(ctx, name, []byte("during"))).in(t)
				if version := try(wrong.ShowMailbox(ctx, name)).in(t).RecordVersion; version > 2 {
					t.Errorf("%s has had %d key records", name, version)
				}
			}
			w.set(0, w.names...)
			w.awaitStatus("the right time", timeIsRight)
			w.owner = w.connect(siteOwner, local.Service)
			for _, name := range []string{"old", "new"} {
				if s := try(w.owner.PublishedKeys(ctx, name)).in(t); s.Misdated != (ahead > envelope.MaxValidity) {
					t.Errorf("the keys of %s are dated %v", name, s.From)
				}
				try(w.owner.Send(ctx, name, []byte("after"))).in(t)
				w.awaitMessage(name, "during")
				w.awaitMessage(name, "after")
				if try(w.owner.PublishedKeys(ctx, name)).in(t).Misdated {
					t.Errorf("the keys of %s were not replaced", name)
				}
			}
		})
	}
}

func TestNodesRefuseKeyRecordsFromTheFuture(t *testing.T) {
	testkit.NotInShortRace(t)
	simulate(t, func(t *testing.T) {
		w := newWallClocks(t, 0, time.Hour)
		box, id := w.owned(t, "ann", "ann.box"), try(envelope.NewIdentity("ann")).in(t)
		key := try(envelope.GenerateEpochKey(1, time.Now(), time.Now().Add(time.Hour))).in(t)
		version, previous := uint64(1), [32]byte{}
		publish := func(ahead time.Duration, accepted bool) []byte {
			t.Helper()
			r := &envelope.KeyRecord{
				MailboxID: box.ID, Name: "ann.box", Version: version, Previous: previous,
				NotAfter: time.Now().Add(envelope.MaxValidity + ahead), Epochs: []envelope.EpochPublic{key.Public()},
			}
			m := &wire.KeyRecordPublish{
				Mailbox: box, Name: r.Name, Version: version, PreviousHash: previous, OwnerKey: id.PublicKey(),
				Record: try(r.Sign(id)).in(t),
			}
			conn := w.leading(t, "ann", r.Name)
			retry[*wire.ResolveReply](t, conn, &wire.Resolve{Name: r.Name})
			if accepted {
				expect[*wire.Done](t, conn.call(m))
				version, previous = version+1, r.Hash()
			} else if f := expect[*wire.Failure](t, conn.call(m)); f.Code != wire.CodeClockSkew {
				t.Fatalf("a record that is %v ahead: %v", ahead, f)
			}
			return m.Record
		}
		item := wire.MailboxWanted{Name: "ann.box", ID: box.ID, Record: publish(7*time.Minute, false)}
		ensure := &wire.MailboxEnsure{OwnerKey: id.PublicKey(), Items: []wire.MailboxWanted{item}}
		reply := expect[*wire.MailboxEnsureReply](t, w.leading(t, "ann", item.Name).call(ensure))
		if code := reply.Items[0].Code; code != wire.CodeClockSkew {
			t.Errorf("creating a mailbox with such a record: %v", code)
		}
		publish(4*time.Minute, true)

		// During a hold, a renewal has the unconfirmed time only if it cannot wait.
		w.restart(8*24*time.Hour, w.names...)
		w.awaitStep()
		publish(8*24*time.Hour, false)
		publish(0, true)
		w.restart(20*24*time.Hour, w.names...)
		publish(20*24*time.Hour, true)

		w.set(0, w.names...)
		w.awaitStatus("the right time", timeIsRight)
		o := client.SurveyOptions{Troubles: wire.TroubleKeysEnding}
		if try(w.admin.SurveyMailboxes(t.Context(), o)).in(t).Found != 1 {
			t.Error("an empty mailbox with a record from the future has no trouble")
		}
	})
}
