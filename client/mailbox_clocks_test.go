package client

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/rig"
)

// replicaOf connects an owner on a host that starts empty, and whose clock is ahead by a time.
func (f *fakeCluster) replicaOf(t *testing.T, owner *Client, ahead time.Duration) *Client {
	o := f.optionsFor(owner.self.Name(), owner.opts.Identity, surely(OpenKeyStore(keysInMemory(t))))
	c := connect(t, o)
	c.rig = new(rig.Rig)
	c.rig.Move(ahead)
	return c
}

// keepOn looks after the keys of "box" on such a replica, and returns them.
func (f *fakeCluster) keepOn(t *testing.T, owner *Client, ahead time.Duration) *keystore.Ring {
	replica := f.replicaOf(t, owner, ahead)
	defer replica.Close()
	box := surely(replica.mailbox("box"))
	return surely(box.keys.CachedRing(surely(box.keys.RenewIfDue(t.Context()))))
}

func (f *fakeCluster) setSkew(skew time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.skew = skew
}

func wantMessages(t *testing.T, c *Client, n int) {
	t.Helper()
	if got, err := c.Receive(t.Context(), "box", Max(9)); err != nil || len(got) != n {
		t.Fatalf("%d messages, want %d: %v", len(got), n, err)
	}
}

func TestClockAheadDoesNoLastingHarm(t *testing.T) {
	for _, ahead := range []time.Duration{20 * time.Minute, 8 * day, 37 * day, 3000 * day} {
		synctest.Test(t, func(t *testing.T) {
			f := newSlowFake(t)
			alice, bob := f.client(t, "alice"), f.client(t, "bob")
			mustCreate(t, f.replicaOf(t, bob, ahead), "box")
			mustSend(t, alice, "box", "old")
			time.Sleep(8 * day)
			for _, by := range []time.Duration{ahead, 0, ahead, ahead} {
				f.keepOn(t, bob, by)
			}
			if r := f.recordOf(t, "box"); r.Version != 2 || r.Signed().After(time.Now()) {
				t.Errorf("%v ahead: record %d is dated %v", ahead, r.Version, r.Signed())
			}
			mustSend(t, alice, "box", "new")
			wantMessages(t, f.replicaOf(t, bob, 0), 2)
			time.Sleep(31 * day)
			if f.keepOn(t, bob, 0).Has(1) {
				t.Errorf("%v ahead: the first key outlives its maximum age", ahead)
			}
		})
	}
}

// The keys have just expired, but not by the sender's clock. Each session that it opens is therefore over already.
func TestSendEndsIfEverySessionHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		alice, bob := f.client(t, "alice"), f.client(t, "bob")
		mustCreate(t, bob, "box")
		bob.Close()
		time.Sleep(time.Until(f.recordOf(t, "box").NotAfter) + time.Hour)
		_, err := f.replicaOf(t, alice, -2*time.Hour).Send(t.Context(), "box", nil)
		if !errs.Is(err, CodeExpired) {
			t.Errorf("got %v, want the code expired", err)
		}
	})
}

// Senders use the second key until day 29. A clock that shows day 15 must not start its age then.
func TestClockBehindHastensNoDestruction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		_, bob := pair(t, f)
		time.Sleep(29 * day)
		f.keepOn(t, bob, -14*day)
		if !f.keepOn(t, bob, 0).Has(2) {
			t.Error("the key was destroyed while sessions may use it")
		}
	})
}

func TestNodesTimePostponesDestructionOnce(t *testing.T) {
	for _, skew := range []time.Duration{-time.Hour, 100 * day} {
		synctest.Test(t, func(t *testing.T) {
			f := newSlowFake(t)
			_, bob := pair(t, f)
			time.Sleep(8 * day)
			f.keepOn(t, bob, 0)
			f.setSkew(skew)
			for i, days := range []time.Duration{2, 29, 29, 2} {
				time.Sleep(days * day)
				if kept := f.keepOn(t, bob, 0).Has(1); kept != (i < 3) {
					t.Errorf("skew %v, look %d: the key is kept: %v", skew, i, kept)
				}
			}
		})
	}
}

func TestOwnerReplacesRecordFromTheFuture(t *testing.T) {
	for name, repair := range map[string]func(*testing.T, *Client){
		"receive": func(t *testing.T, c *Client) { surely(surely(c.mailbox("box")).reader(t.Context())) },
		"ensure":  func(t *testing.T, c *Client) { surely(c.EnsureMailboxes(t.Context(), MailboxSpec{Name: "box"})) },
		"renew":   func(t *testing.T, c *Client) { surely(c.RenewKeys(t.Context(), ">")) },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newSlowFake(t)
			alice, bob := pair(t, f)
			carol := f.client(t, "carol")
			mustSend(t, alice, "box", "before")
			time.Sleep(time.Hour)
			f.setSkew(10 * day)
			f.keepOn(t, bob, 10*day)
			f.setSkew(0)
			for _, c := range []*Client{alice, carol} {
				_, err := c.Send(t.Context(), "box", nil)
				if !errs.Is(err, CodeNoKey) || !surely(c.PublishedKeys(t.Context(), "box")).Misdated {
					t.Fatalf("%s: a send to the closed mailbox: %v", name, err)
				}
			}
			repair(t, f.replicaOf(t, bob, 0))
			mustSend(t, alice, "box", "after")
			// Carol misses the repair, and next sees a record that is dated before the wrong one.
			time.Sleep(8 * day)
			f.keepOn(t, bob, 0)
			time.Sleep(3 * day)
			mustSend(t, carol, "box", "later")
			wantMessages(t, f.replicaOf(t, bob, 0), 3)
		})
	}
}

func TestWrongClockDatesNoIdentityKey(t *testing.T) {
	f := newSlowFake(t)
	_, bob := pair(t, f)
	next := connect(t, f.optionsFor("bob", surely(envelope.NewIdentity("bob")), bob.opts.KeyStore))
	f.setSkew(2 * day)
	if _, err := bob.HandOver(t.Context(), next); !errs.Is(err, CodeClockSkew) || next.opts.Identity.Lineage() != nil {
		t.Error(err)
	}
}

func TestClockHoldIsNotBlamedOnAClock(t *testing.T) {
	for ahead, namesHold := range map[time.Duration]bool{0: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			o, warnings := newSlowFake(t).options(t, "bob"), make(chan error, 1)
			o.OnEvent = func(e Event) {
				if e.Kind == EventWarning && strings.Contains(e.Err.Error(), "confirmed time") {
					warnings <- e.Err
				}
			}
			now := time.Now()
			clocks := mailboxkeys.Clocks{Local: now.Add(ahead), Cluster: now, Confirmed: now.Add(-12 * time.Minute)}
			connect(t, o).keys.WarnOfClocks(clocks)
			if warning := <-warnings; strings.Contains(warning.Error(), "clock hold") != namesHold {
				t.Errorf("%v ahead: %v", ahead, warning)
			}
		})
	}
}

func TestHostThatIsBehindReceivesByAFreshRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowFake(t)
		f.setSkew(10 * time.Minute)
		late := f.client(t, "bob")
		punctual := f.replicaOf(t, late, 10*time.Minute)
		mustCreate(t, punctual, "box")
		wantMessages(t, late, 0)
		wantUnsent(t, late, "box", CodeClockSkew)
		f.setSkew(0)
		mustCreate(t, late, "jobs")
		mustSend(t, f.client(t, "alice"), "jobs", "job")
		if got, err := f.replicaOf(t, late, -10*time.Minute).Receive(t.Context(), "jobs"); len(got) != 1 {
			t.Errorf("%d messages: %v", len(got), err)
		}
	})
}
