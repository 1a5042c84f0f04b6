package client

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/testkit"
)

// Accepting a changed key accepts the one that the error showed, not another that came in the meantime.
func TestAcceptedKeyIsTheOneThatWasCompared(t *testing.T) {
	p := NewPins()
	p.Check("payments", key(1))
	_, compared := p.Check("payments", key(2))
	p.Check("payments", key(3))
	if pin, err := p.Accept("payments"); err == nil && pin.Key == key(3) {
		t.Errorf("%s was accepted after: %v", envelope.Fingerprint(key(3)), compared)
	}
}

// The owner of a mailbox stays pinned even if the process is killed right after it met the mailbox.
func TestOwnersArePinnedBeforeAKill(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pins.toml")
	for _, owner := range []string{"bob", "mallory"} {
		p, err := OpenPins(path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.Sync() })
		for i := range fewPins + 2 { // one soon after the other, without a Sync
			box := fmt.Sprint("box", fewPins+1-i)
			if owner == "mallory" {
				box = fmt.Sprint("box", i)
			}
			if err := p.CheckOwner(box, owner); (err == nil) != (owner == "bob") {
				t.Errorf("%s as the owner of %s: %v", owner, box, err)
			}
		}
	}
}

// Once the pins are full, the owner of a new mailbox is refused, not accepted anew each time.
func TestOwnersAboveTheLimitAreNotBelieved(t *testing.T) {
	p := NewPins()
	for i := range ownersMax {
		if err := p.CheckOwner(fmt.Sprint("box", i), "bob"); err != nil {
			t.Fatal(err)
		}
	}
	if p.CheckOwner("late", "bob") == nil && p.CheckOwner("late", "mallory") == nil {
		t.Error("a mailbox has one owner and then another, and both are fine")
	}
}

// A sender whose messages are all given back is not pinned: it could fill the pins with invented names.
func TestUnwantedSendersAreNotPinned(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	mustSend(t, alice, "box", "x")
	ms, err := bob.Receive(t.Context(), "box")
	if err != nil || len(ms) != 1 {
		t.Fatalf("%d messages, %v", len(ms), err)
	}
	if err := ms[0].Nack(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, found, err := bob.opts.Pins.Lookup("alice"); found || err != nil {
		t.Errorf("pinned: %v, %v", found, err)
	}
}

// Pinning a new sender costs the same, however many senders are pinned already.
func TestNewSenderCostsTheSameBesideMany(t *testing.T) {
	cost := func(known int) uint64 {
		all := newPinned()
		for i := range known {
			name := fmt.Sprint("known", i)
			all.pins[name] = Pin{Name: name, Key: key(1), FirstSeen: time.Now()}
		}
		path := filepath.Join(t.TempDir(), "pins.toml")
		if err := durable.Replace(path, marshalPins(all)); err != nil {
			t.Fatal(err)
		}
		p, err := OpenPins(path)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Sync()
		p.Check("first", key(2)) // makes pins.seen
		met := 0
		return testkit.AllocatedBytes(func() {
			met++
			if _, err := p.Check(fmt.Sprint("new", met), key(2)); err != nil {
				t.Error(err)
			}
		})
	}
	if few, many := cost(100), cost(2_000); many > 4*few {
		t.Errorf("beside 100 senders a new one takes %d bytes, beside 2,000 it takes %d", few, many)
	}
}

// A partner with a mailbox for each question, and a service with many of its own, leave room for first contacts.
func TestManyMailboxesLeaveRoomForPartners(t *testing.T) {
	all := newPinned()
	meet := func(mailbox, name string) {
		change, err := all.judgeOwner(&ownerClaim{claim: claim{name: name}, mailbox: mailbox, me: "me"})
		if err != nil {
			t.Fatalf("%s: %v", mailbox, err)
		} else if change != nil {
			change(&all, new(pinWrite))
		}
	}
	for _, name := range []string{"shop", "me"} {
		for i := range ownersMax {
			meet(fmt.Sprint(name, ".", i), name)
		}
		meet("after-"+name, "bob")
		if all.owners[name+".0"].name != name || all.owners["after-"+name].name != "bob" {
			t.Errorf("no room for %s, or after it", name)
		}
	}
}
