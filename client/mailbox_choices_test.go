package client

import (
	"bytes"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// chooser has the sender alice, and bob, who owns "box".
type chooser struct {
	*testing.T
	f          *fakeCluster
	alice, bob *Client
}

func withChooser(t *testing.T, name string, test func(*chooser), opts ...CreateOption) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newSlowFake(t)
			c := &chooser{t, f, f.client(t, "alice"), f.client(t, "bob")}
			mustCreate(t, c.bob, "box", opts...)
			test(c)
		})
	})
}

func (c *chooser) must(_ any, err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *chooser) set(host *Client, settings ...Setting) {
	c.Helper()
	c.must(host.SetMailbox(c.Context(), "box", settings...))
}

func (c *chooser) stored() *fakeBox { return c.f.backup()["box"] }

func (c *chooser) lie(edit func(*fakeBox)) { c.f.change(func() { edit(c.f.boxes["box"]) }) }

func (c *chooser) emptyHost() *Client { return c.f.host(c.T, c.bob.opts.Identity) }

// restart gives bob a new process, with his key store and without pins.
func (c *chooser) restart() {
	c.bob.Close()
	c.bob = connect(c.T, c.f.optionsFor("bob", c.bob.opts.Identity, c.bob.opts.KeyStore))
}

// rotate has bob publish his next key record.
func (c *chooser) rotate() {
	c.Helper()
	time.Sleep(8 * day)
	c.must(c.bob.Receive(c.Context(), "box"))
}

func (c *chooser) rekey() {
	next := c.f.host(c.T, newIdentity(c.T, "bob"))
	c.must(c.bob.HandOver(c.Context(), next))
	c.bob = next
}

// createWithoutYear replaces the mailbox by one without a choice of keys-last, as version 0.4.0 creates it.
func (c *chooser) createWithoutYear() {
	c.must(nil, c.bob.DeleteMailbox(c.Context(), "box"))
	c.must(c.bob.EnsureMailboxes(c.Context(), MailboxSpec{Name: "box", ShortKeysByDefault: true}))
}

// dropNote leaves bob with a key store as version 0.3.0 writes it.
func (c *chooser) dropNote() {
	ring, err := c.bob.opts.KeyStore.store.Look(c.stored().id)
	c.must(nil, err)
	c.bob.Close()
	c.bob = c.emptyHost()
	c.must(nil, c.bob.opts.KeyStore.store.Replace(&keystore.Ring{Mailbox: ring.Mailbox, Name: "box", Keys: ring.Keys}))
}

func (c *chooser) wantKeysFor(want time.Duration) {
	c.Helper()
	keys, err := c.alice.PublishedKeys(c.Context(), "box")
	if got := keys.Until.Sub(keys.From); err != nil || got != want {
		c.Errorf("the key record lasts for %d days, want %d: %v", got/day, want/day, err)
	}
}

func (c *chooser) wantSigned(want bool) {
	c.Helper()
	if got := c.f.recordOf(c.T, "box").Policy&envelope.PolicySigned != 0; got != want {
		c.Errorf("the key record requires signatures: %v", got)
	}
}

func (c *chooser) wantUploaded(want bool) {
	c.Helper()
	if got := len(c.stored().ring) > 0; got != want {
		c.Errorf("the cluster has the keyring: %v", got)
	}
}

func hideRecord(b *fakeBox) { b.record, b.version, b.hash = nil, 0, [32]byte{} }

var keyringAges = map[string]func(*chooser){"noted": (*chooser).restart, "without a note": (*chooser).dropNote}

func TestStolenIdentityGetsNoLocalKeys(t *testing.T) {
	for name, prepare := range keyringAges {
		withChooser(t, name, func(c *chooser) {
			mustSend(c.T, c.alice, "box", "secret")
			prepare(c)
			c.set(c.emptyHost(), KeysSetting(true))
			for range 2 {
				c.must(nil, receiveBody(c.T, c.bob, "secret").Nack(c.Context(), Release()))
				if ms, _ := c.emptyHost().Receive(c.Context(), "box"); len(ms) > 0 {
					c.Fatal("the identity key alone opens the message")
				}
				time.Sleep(4 * day)
				c.restart()
			}
			c.set(c.bob, KeysSetting(true))
			receiveBody(c.T, c.emptyHost(), "secret")
		}, With(KeysSetting(false)))
	}
}

func TestNodesCannotEndLocalKeys(t *testing.T) {
	for name, prepare := range keyringAges {
		withChooser(t, name, func(c *chooser) {
			prepare(c)
			c.lie(func(b *fakeBox) { b.keys = wire.KeysCluster })
			c.rotate()
			exchange(c.T, c.alice, c.bob)
			if _, err := c.bob.HandOver(c.Context(), c.f.host(c.T, newIdentity(c.T, "bob"))); err == nil {
				c.Error("local keys were handed over")
			}
			c.wantUploaded(false)
		}, With(KeysSetting(false)))
	}
	withChooser(t, "before the first keys", func(c *chooser) {
		c.lie(func(b *fakeBox) { b.keys = wire.KeysUnset })
		c.restart()
		exchange(c.T, c.alice, c.bob)
		c.wantUploaded(false)
	}, NoKeys(), With(KeysSetting(false)))
	withChooser(t, "through another mailbox", func(c *chooser) {
		mustCreate(c.T, c.bob, "other", NoKeys())
		c.lie(func(b *fakeBox) { b.keys, c.f.boxes["other"].id = wire.KeysCluster, b.id })
		c.bob.SetMailbox(c.Context(), "other", KeysSetting(true))
		c.rotate()
		if n := len(taken[*wire.KeyringPut](c.f)); n > 0 {
			c.Errorf("%d uploads", n)
		}
	}, With(KeysSetting(false)))
}

func TestOtherHostWithTheKeyringEndsLocalKeys(t *testing.T) {
	withChooser(t, "copy", func(c *chooser) {
		ring, _ := c.bob.opts.KeyStore.store.Look(c.stored().id)
		other := c.emptyHost()
		c.must(nil, other.opts.KeyStore.store.Replace(ring))
		other.opts.KeyStore.store.RefuseChanges(fs.ErrPermission)
		c.set(other, KeysSetting(true))
		c.rotate()
		c.rotate()
		mustSend(c.T, c.alice, "box", "x")
		receiveBody(c.T, c.emptyHost(), "x")
	}, With(KeysSetting(false)))
}

func TestNodesCannotTurnExtensionsOnAgain(t *testing.T) {
	off := KeysLastSetting(false)
	rollBack := func(c *chooser, old *fakeBox) { c.lie(func(b *fakeBox) { b.ring = old.ring }) }
	for name, withdraw := range map[string]func(c *chooser, old *fakeBox){
		"older keyring": func(c *chooser, old *fakeBox) {
			c.set(c.bob, off)
			rollBack(c, old)
			c.restart()
		},
		"older keyring and no disk": func(c *chooser, old *fakeBox) {
			c.bob.opts.KeyStore.store.RefuseChanges(fs.ErrPermission)
			c.set(c.bob, off)
			rollBack(c, old)
		},
		"older keyring, no disk and dropped keys": func(c *chooser, old *fakeBox) {
			c.bob.opts.KeyStore.store.RefuseChanges(fs.ErrPermission)
			c.set(c.bob, off)
			rollBack(c, old)
			mustLoseMailbox(c.T, c.bob)
		},
		"hidden mailbox": func(c *chooser, old *fakeBox) {
			c.lie(hideRecord)
			c.lie(func(b *fakeBox) { b.id, b.owner = [16]byte{1}, "alice" })
			c.set(c.bob, off)
			c.lie(func(b *fakeBox) { *b = *old })
		},
		"another replica": func(c *chooser, _ *fakeBox) { c.set(c.emptyHost(), off) },
		"ensure": func(c *chooser, _ *fakeBox) {
			c.must(c.bob.EnsureMailboxes(c.Context(), MailboxSpec{Name: "box", Settings: []Setting{off}}))
			c.bob.Close()
			c.bob = c.emptyHost()
		},
		"rekey": func(c *chooser, _ *fakeBox) {
			c.set(c.bob, off)
			c.rekey()
		},
	} {
		withChooser(t, name, func(c *chooser) {
			c.set(c.bob, TTLSetting(400*day), KeysLastSetting(true))
			old := c.stored()
			withdraw(c, old)
			c.lie(func(b *fakeBox) { b.extension = old.extension })
			c.rotate()
			c.wantKeysFor(30 * day)
			c.set(c.bob, TTLSetting(300*day))
			c.wantKeysFor(30 * day)
			c.set(c.emptyHost(), KeysLastSetting(true))
			c.rotate()
			c.wantKeysFor(300 * day)
		})
	}
	withChooser(t, "former key", func(c *chooser) {
		c.createWithoutYear()
		c.set(c.bob, TTLSetting(400*day))
		former := c.bob.opts.Identity
		c.rekey()
		signed, _ := former.ExtendRecord(c.f.recordOf(c.T, "box"), 400*day)
		c.lie(func(b *fakeBox) { b.extension = signed })
		c.rotate()
		c.wantKeysFor(30 * day)
	})
}

func TestNodesCannotHaveKeysExtendedToAYear(t *testing.T) {
	for want, choice := range map[time.Duration]Setting{
		30 * day: KeysLastSetting(false), 60 * day: KeysLastSetting(true), mailboxkeys.KeysYear: KeysLastYearSetting(),
	} {
		withChooser(t, choice.Text(), func(c *chooser) {
			c.set(c.bob, TTLSetting(60*day), KeysLastYearSetting())
			old := c.stored()
			c.set(c.bob, choice)
			c.lie(func(b *fakeBox) { b.extension, b.ring = old.extension, old.ring })
			c.rotate()
			c.wantKeysFor(want)
		})
	}
}

func TestNodesCannotHaveAnEarlierTTLSigned(t *testing.T) {
	withChooser(t, "shortened", func(c *chooser) {
		c.set(c.bob, TTLSetting(400*day), KeysLastSetting(true))
		old := c.stored()
		c.set(c.bob, TTLSetting(60*day))
		c.lie(func(b *fakeBox) { b.life, b.signedLife = old.life, old.signedLife })
		c.rotate()
		c.wantKeysFor(60 * day)
		c.rekey()
		ttl, _ := envelope.VerifyLife(c.stored().signedLife, c.bob.opts.Identity.PublicKey(), old.id)
		if ttl != 60*day {
			c.Errorf("the new key has signed a TTL of %d days", ttl/day)
		}
	})
}

// A replica of version 0.3.0 signs settings without noting them.
func TestSettingsOfAnOlderReplicaCount(t *testing.T) {
	withChooser(t, "never withdrawn", func(c *chooser) {
		c.createWithoutYear()
		c.set(c.bob, TTLSetting(60*day))
		unnoted := c.stored().ring
		c.set(c.emptyHost(), TTLSetting(200*day), KeysLastSetting(true))
		c.lie(func(b *fakeBox) { b.ring = unnoted })
		c.rotate()
		c.wantKeysFor(200 * day)
	})
}

func TestNodesCannotRemoveAPolicy(t *testing.T) {
	for name, prepare := range map[string]func(*chooser){
		"no pins":    (*chooser).restart,
		"empty host": func(c *chooser) { c.bob = c.emptyHost() },
		"hidden keyring": func(c *chooser) {
			c.dropNote()
			c.rotate()
			c.lie(func(b *fakeBox) { b.ring, b.ringVersion = nil, 0 })
			c.restart()
		},
	} {
		withChooser(t, name, func(c *chooser) {
			prepare(c)
			c.lie(hideRecord)
			exchange(c.T, c.alice, c.bob)
			c.wantSigned(true)
		}, Signed())
	}
}

func TestClaimedDeletionUndoesNoChoice(t *testing.T) {
	hide := func(c *chooser) { c.f.change(func() { delete(c.f.boxes, "box") }) }
	ensure := func(c *chooser) { c.must(c.bob.EnsureMailboxes(c.Context(), MailboxSpec{Name: "box"})) }
	remove := func(c *chooser) { c.must(nil, c.bob.DeleteMailbox(c.Context(), "box")) }
	create := func(c *chooser) { mustCreate(c.T, c.bob, "box") }
	createBare := func(c *chooser) { mustCreate(c.T, c.bob, "box", NoKeys()) }
	invent := func(c *chooser) {
		mustCreate(c.T, c.emptyHost(), "box", NoKeys(), With(KeysSetting(true)))
	}
	for name, tt := range map[string]struct {
		end, begin func(*chooser)
		inherits   bool
	}{
		"ensured": {hide, ensure, true}, "shown without keys": {hide, invent, true},
		"deleted here": {remove, ensure, false}, "created here": {hide, create, false},
		"created here without keys": {hide, createBare, false},
	} {
		withChooser(t, name, func(c *chooser) {
			tt.end(c)
			c.restart()
			tt.begin(c)
			exchange(c.T, c.alice, c.bob)
			c.wantSigned(tt.inherits)
			c.wantUploaded(!tt.inherits)
		}, Signed(), With(KeysSetting(false)))
	}
}

func TestChoicesBeforeTheFirstKeysHinderNoRekey(t *testing.T) {
	withChooser(t, "no keys", func(c *chooser) {
		c.rekey()
		exchange(c.T, c.alice, c.bob)
	}, NoKeys(), With(KeysSetting(true), TTLSetting(day)))
}

// This node goes on showing the consent, whatever the owner sets.
func TestNodesCannotTurnReceiptsOnAgain(t *testing.T) {
	withReceipts(t, func(p receiptParties) {
		c := &chooser{p.T, p.f, p.alice, p.bob}
		if c.set(p.bob, SignedReceiptsSetting(false)); p.deliver() {
			p.Error("a receipt was signed after the withdrawal")
		}
		c.set(c.emptyHost(), SignedReceiptsSetting(true))
		if time.Sleep(lifeFresh); !p.deliver() {
			p.Error("another replica cannot turn signing on")
		}
		c.set(p.bob, SignedReceiptsSetting(false))
		c.rekey()
		renewed := c.bob.opts.Identity.SignReceiptConsent("box", c.stored().id)
		for _, m := range taken[*wire.MailboxSet](p.f) {
			if bytes.Equal(m.ReceiptConsent(), renewed) {
				p.Error("the new key has signed the consent")
			}
		}
	})
}

// Receiving goes on with the key store's copy when the nodes refuse to return theirs.
func TestRefusedKeyringHidesNoWithdrawalOfReceipts(t *testing.T) {
	for _, restarts := range []bool{true, false} {
		withReceipts(t, func(p receiptParties) {
			c := &chooser{p.T, p.f, p.alice, p.bob}
			if !p.deliver() {
				p.Fatal("no receipt was signed before the withdrawal")
			}
			command := connect(p.T, p.f.optionsFor("bob", p.bob.opts.Identity, p.bob.opts.KeyStore))
			c.set(command, SignedReceiptsSetting(false))
			p.f.onRequest(func(r *fakeRequest) fault {
				if r.t == wire.TypeKeyringGet {
					return fault{failure: refuseWith(wire.CodePermissionDenied)}
				}
				return fault{}
			})
			if restarts {
				c.restart()
				p.bob = c.bob
			} else {
				time.Sleep(mailboxkeys.CheckEvery)
			}
			if p.deliver() {
				p.Errorf("with a restart %v, a receipt was signed after the withdrawal", restarts)
			}
		})
	}
}

func TestEndingLocalKeysWithoutThemWarns(t *testing.T) {
	for name, hasKeys := range map[string]bool{"with the keyring": true, "without it": false} {
		withChooser(t, name, func(c *chooser) {
			host := c.bob
			if !hasKeys {
				host = c.emptyHost()
			}
			var warned atomic.Bool
			o := c.f.optionsFor("bob", host.opts.Identity, host.opts.KeyStore)
			o.OnEvent = func(e Event) {
				if e.Kind == EventWarning && strings.Contains(e.Err.Error(), "set keys=cluster there too") {
					warned.Store(true)
				}
			}
			host = connect(c.T, o)
			c.set(host, KeysSetting(true))
			host.Close()
			if warned.Load() == hasKeys {
				c.Errorf("warned: %v", warned.Load())
			}
		}, With(KeysSetting(false)))
	}
}

func TestClaimedDeletionGivesNoYear(t *testing.T) {
	for want, opts := range map[time.Duration][]CreateOption{
		30 * day: {With(KeysLastSetting(false))}, mailboxkeys.KeysYear: nil,
	} {
		withChooser(t, want.String(), func(c *chooser) {
			for range 2 {
				c.f.change(func() { delete(c.f.boxes, "box") })
				c.must(c.bob.EnsureMailboxes(c.Context(), MailboxSpec{Name: "box"}))
				c.wantKeysFor(want)
			}
			c.must(nil, c.bob.DeleteMailbox(c.Context(), "box"))
			c.must(c.bob.EnsureMailboxes(c.Context(), MailboxSpec{Name: "box"}))
			c.wantKeysFor(mailboxkeys.KeysYear)
		}, opts...)
	}
}

func TestOnlyTheCreatingCallChoosesAYear(t *testing.T) {
	for name, option := range map[string]CreateOption{
		"declined": With(KeysLastSetting(false)), "local": With(KeysSetting(false)), "without keys": NoKeys(),
	} {
		withChooser(t, name, func(c *chooser) {
			c.must(c.bob.EnsureMailboxes(c.Context(), MailboxSpec{Name: "box"}))
			c.rotate()
			c.wantKeysFor(30 * day)
		}, option)
	}
}

func TestOwnersSendRenewsOnlyKeysInTheCluster(t *testing.T) {
	for _, inCluster := range []bool{true, false} {
		withChooser(t, KeysSetting(inCluster).Text(), func(c *chooser) {
			c.bob.Close()
			c.alice.Close()
			time.Sleep(31 * day)
			if _, err := c.emptyHost().Send(c.Context(), "box", nil); (err == nil) != inCluster {
				c.Errorf("the send has returned %v", err)
			}
		}, With(KeysSetting(inCluster), KeysLastSetting(false)))
	}
}

func TestNodesDoNotHearOfAReplyMailboxThatIsNotDue(t *testing.T) {
	withChooser(t, "fresh keys", func(c *chooser) {
		mustCreate(c.T, c.alice, "replies")
		c.f.onRequest(func(r *fakeRequest) (none fault) {
			if m, ok := r.message.(*wire.Resolve); ok && m.Name != "box" {
				c.Errorf("the sender has asked for %s", m.Name)
			}
			return none
		})
		for _, name := range []string{"replies", "missing"} {
			c.must(c.alice.Send(c.Context(), "box", nil, ReplyTo(name)))
		}
	})
}
