package receipts

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

func acceptAny(*storage.Mailbox) error { return nil }

func TestLaggingReplicaCatchesUpOnceForARequest(t *testing.T) {
	n := newFakeCluster(t)
	var tried Lookups
	find := func(name string, want error) {
		t.Helper()
		ref := wire.MailboxRef{ID: storage.Hash16(name)}
		if _, err := n.FindMailbox(t.Context(), 1, ref, &tried, acceptAny); err != want {
			t.Errorf("the search for %s returns %v, want %v", name, err, want)
		}
	}
	n.source.catchUp = func() error {
		n.source.createMailbox("new")
		return nil
	}
	find("new", nil)
	n.source.catchUp = func() error { return context.DeadlineExceeded }
	find("missing", ErrNoMailbox)
	tried = Lookups{}
	find("missing", ErrUnavailable)
	find("new", nil)
}

func TestRemoteMailboxIsCachedButNeverRefusedByTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeCluster(t)
		find := func(when string, check func(*storage.Mailbox) error, want error, questions int64) {
			t.Helper()
			n.target.Asked.Store(0)
			_, err := n.FindMailbox(t.Context(), 2, wire.MailboxRef{ID: n.receiptBox.ID}, new(Lookups), check)
			if asked := n.target.Asked.Load(); err != want || asked != questions {
				t.Errorf("%s, the search returns %v after %d questions", when, err, asked)
			}
		}
		hasLimit := func(mb *storage.Mailbox) error {
			if machine.SettingsOf(mb)[machine.SettingMaxMessages] != 7 {
				return errors.ErrUnsupported
			}
			return nil
		}
		find("at first", acceptAny, nil, 1)
		find("while the cache is fresh", acceptAny, nil, 0)
		find("before a change", hasLimit, errors.ErrUnsupported, 1)
		n.setOnTarget(machine.SettingMaxMessages, 7)
		find("just after a change", hasLimit, nil, 1)

		n.target.Down.Store(true)
		time.Sleep(remoteFresh)
		find("when an outage begins", acceptAny, nil, 1)
		time.Sleep(remoteFresh)
		find("during the outage", acceptAny, nil, 0)
		refuse := func(*storage.Mailbox) error { return errors.ErrUnsupported }
		find("without the current state", refuse, ErrUnavailable, 1)

		n.target.Down.Store(false)
		n.target.MustCommit(&machine.MailboxDelete{Principal: "ada", Mailbox: n.receiptBox.ID})
		time.Sleep(remoteRetry)
		find("after its deletion", acceptAny, ErrNoMailbox, 2)
	})
}

func TestSilentGroupCountsAsOneDelayedReceipt(t *testing.T) {
	n := newFakeCluster(t)
	for _, down := range []bool{false, true} {
		n.target.Down.Store(down)
		var info wire.MailboxInfo
		n.FindDelayed(t.Context(), TargetOf(1, n.box), true).AddTo(&info)
		if got := info.ClusterReceipts(); (got == 1) != down {
			t.Errorf("%d receipts are counted, and the group is down: %v", got, down)
		}
	}
}
