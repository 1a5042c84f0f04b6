package pinstore

import (
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/fixture"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/test/testkit"
)

// The owner of a mailbox stays pinned even if the process is killed right after it met the mailbox.
func TestOwnersArePinnedBeforeAKill(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pins.toml")
	for _, owner := range []string{"bob", "mallory"} {
		p, err := open(path)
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

// Whoever has stolen a former key can put a key of its own in front of it, with any date.
func TestForgedPredecessorIsNoYounger(t *testing.T) {
	c := Claim{Name: "bob", Key: key(3)}
	c.Lineage.Steps = []lineage.Step{{From: key(1), To: key(2), Minute: 9000}, {From: key(2), To: key(3), Minute: 10}}
	if s, _ := c.AsFormer(key(1)); s.Replaced.Unix() != 600 {
		t.Errorf("the key counts as replaced at %v", s.Replaced)
	}
}

// Once the pins are full, the owner of a new mailbox is refused, not accepted anew each time.
func TestOwnersAboveTheLimitAreNotBelieved(t *testing.T) {
	p := surely(open(""))
	for i := range ownersMax {
		if err := p.CheckOwner(fmt.Sprint("box", i), "bob"); err != nil {
			t.Fatal(err)
		}
	}
	if p.CheckOwner("late", "bob") == nil && p.CheckOwner("late", "mallory") == nil {
		t.Error("a mailbox has one owner and then another, and both are fine")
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
		p, err := open(path)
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

// A partner with a mailbox for each question leaves room for the mailboxes of the client itself.
func TestManyMailboxesOfAPartnerLeaveRoom(t *testing.T) {
	all := newPinned()
	meet := func(mailbox, name string) {
		change, err := all.judgeOwner(&OwnerClaim{Claim: Claim{Name: name}, Mailbox: mailbox, Me: "me"})
		if err != nil {
			t.Fatalf("%s: %v", mailbox, err)
		} else if change != nil {
			change(&all, new(pinWrite))
		}
	}
	for i := range ownersMax {
		meet(fmt.Sprint("shop.", i), "shop")
	}
	meet("own", "me")
	if all.owners["shop.0"].name != "shop" || all.owners["own"].name != "me" {
		t.Error("there is no room for the partner, or after it")
	}
}

// twoOwners returns pins with two owners, which are not in pins.toml yet.
func twoOwners(t *testing.T) *Store {
	t.Helper()
	p, err := open(filepath.Join(t.TempDir(), "pins.toml"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Sync() })
	for i := range fewPins {
		p.Check(fmt.Sprint("name", i), key(1))
	}
	for _, mailbox := range []string{"first", "second"} {
		if err := p.CheckOwner(mailbox, "alice"); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func TestFailedChangeKeepsOwners(t *testing.T) {
	p := twoOwners(t)
	if _, err := p.AcceptKey("nobody", ""); !errors.Is(err, ErrNotOffered) {
		t.Fatal(err)
	}
	if err := p.CheckOwner("second", "mallory"); !errors.As(err, new(*OwnerChangedError)) {
		t.Errorf("another owner after a change that failed: %v", err)
	}
}

// New owners are written to pins.toml soon, even if nothing else happens: older programs look nowhere else.
func TestOwnersAreWrittenSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := twoOwners(t)
		for until := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
			other, _, err := readPins(p.path)
			if err != nil {
				t.Fatal(err)
			}
			if _, there := other.owners["second"]; there {
				return
			}
			if time.Now().After(until) {
				t.Fatal("the second owner is not in the file")
			}
		}
	})
}

func TestStoredPins(t *testing.T) {
	s := fixture.NewMemoryStorage()
	one, two := surely(openIn(s)), surely(openIn(s))
	s.BeforeNextSave = func() { surely(two.Check("a", key(2))) }
	if _, err := one.Check("a", key(1)); !errors.As(err, new(*KeyChangedError)) {
		t.Errorf("the second to pin a name: %v", err)
	}
	s.BeforeNextSave = func() { surely(two.Block("a")) }
	if err := one.SetKnownOnly(true); err != nil {
		t.Fatal(err)
	}
	const n = 1500
	for i := range n {
		surely([]*Store{one, two}[i%2].Check(fmt.Sprint("n", i), key(3)))
	}
	third := surely(openIn(s))
	if all := surely(third.List()); len(all) != n+1 || !all[0].Blocked || !surely(third.KnownOnly()) ||
		len(s.Values) != 2 || s.Written > n*pinsHeadBytes*6/10 {
		t.Errorf("%d pins, %+v, %d values, %d bytes written", len(all), all[0], len(s.Values), s.Written)
	}

	down := errors.New("down")
	s.BeforeNextSave = func() { s.Fail(down) }
	if _, err := one.Check("new", key(4)); !errors.Is(err, down) {
		t.Error(err)
	}
	one.stored.tried = time.Time{}
	if all, err := one.List(); len(all) != n+1 {
		t.Errorf("while the storage fails: %d pins, %v", len(all), err)
	}
	one.stored.loaded = time.Now().Add(-StaleFor)
	if _, err := one.List(); !errors.Is(err, down) {
		t.Errorf("when it has failed for long: %v", err)
	}
	s.Fail(nil)
	for name, value := range s.Values {
		value[len(value)/2] ^= 1
		if _, err := openIn(s); !errors.Is(err, errs.CodeBadSeal) {
			t.Errorf("%s is damaged: %v", name, err)
		}
		value[len(value)/2] ^= 1
	}
}

var update = flag.Bool("update", false, "write golden files")

func open(path string) (*Store, error) {
	p := new(Store)
	return p, p.Open(path)
}

func openIn(storage store.Storage) (*Store, error) {
	p := new(Store)
	return p, p.OpenIn(storage)
}

func openPins(t *testing.T, path string) *Store {
	t.Helper()
	p, err := open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Sync() })
	return p
}

func key(b byte) (k [32]byte) {
	for i := range k {
		k[i] = b
	}
	return k
}

func surely[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
