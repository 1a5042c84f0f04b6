package clustertest

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/rig"
	. "github.com/sealmq/sealmq/test/fixture"
)

// ownerAhead connects the site's owner with a clock that is ahead by a time.
func ownerAhead(w WallClocks, ahead time.Duration) *client.Client {
	clock := &rig.Rig{Fault: func(string, uint8) (uint16, bool) { return 0, false }}
	clock.Move(ahead)
	defer rig.Install(clock, hex.EncodeToString(w.ID[:]))()
	return w.Connect(SiteOwner, pki.Service)
}

// All clocks jump, and the owner receives and creates a mailbox during the hold. Sends work then, and after the clocks
// have been corrected. The longer jump is beyond the validity of a key record.
func TestOwnerSharesTheWrongClockOfTheNodes(t *testing.T) {
	t.Parallel()
	for _, ahead := range []time.Duration{20 * 24 * time.Hour, 45 * 24 * time.Hour} {
		SimulateSubtest(t, ahead.String(), func(t *testing.T) {
			w, ctx := NewWallClocks(t, 0, time.Hour), t.Context()
			w.Create("old", "year")
			Try(w.Owner.SetMailbox(ctx, "old", client.KeysLastSetting(false))).In(t)
			before := Try(w.Owner.ShowMailbox(ctx, "old")).In(t).RecordVersion
			w.Restart(ahead, w.Names...)
			w.AwaitStep()
			Try(ownerAhead(w, ahead).CreateMailbox(ctx, "new")).In(t)
			for _, name := range []string{"old", "year", "new"} {
				Try(ownerAhead(w, ahead).Receive(ctx, name)).In(t)
				wrong := ownerAhead(w, ahead)
				Try(wrong.Receive(ctx, name)).In(t)
				Try(wrong.Send(ctx, name, []byte("during"))).In(t)
				if version := Try(wrong.ShowMailbox(ctx, name)).In(t).RecordVersion; version > before+1 {
					t.Errorf("%s has had %d key records", name, version)
				}
			}
			w.Set(0, w.Names...)
			w.AwaitStatus("the right time", TimeIsRight)
			w.Owner = w.Connect(SiteOwner, pki.Service)
			for _, name := range []string{"old", "year", "new"} {
				misdated := ahead > envelope.MaxValidity && name != "year" // Keys for a year outlast the jump.
				if s := Try(w.Owner.PublishedKeys(ctx, name)).In(t); s.Misdated != misdated {
					t.Errorf("the keys of %s are dated %v", name, s.From)
				}
				Try(w.Owner.Send(ctx, name, []byte("after"))).In(t)
				w.AwaitMessage(name, "during")
				w.AwaitMessage(name, "after")
				if Try(w.Owner.PublishedKeys(ctx, name)).In(t).Misdated {
					t.Errorf("the keys of %s were not replaced", name)
				}
			}
		})
	}
}
