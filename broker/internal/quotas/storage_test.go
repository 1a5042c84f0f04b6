package quotas

import (
	"errors"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/machinetest"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/internal/question/questiontest"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
)

// fakeGroup is a mail group with a real state machine. This node leads it unless it is remote.
type fakeGroup struct {
	machinetest.Mail
	*questiontest.Asker
	stores *storage.Stores
	sent   uint64
}

func (g *fakeGroup) Leader() string         { return "n1" }
func (g *fakeGroup) ConfirmedMillis() int64 { return g.NowMillis() }

func (g *fakeGroup) MustLead() error {
	if g.Remote {
		return errors.New("not the leader")
	}
	return nil
}

func (g *fakeGroup) Messages() (storage.Reader, io.Closer, error) {
	err := g.WriteOut()
	rows, closer := g.stores.Snapshot(g.Group)
	return rows, closer, err
}

func (g *fakeGroup) DiscardUploads(command *machine.UploadDiscard, done func()) error {
	g.Commit(command.Append)
	done()
	return nil
}

// createMailbox creates a mailbox that has the hash of its name as its ID.
func (g *fakeGroup) createMailbox(owner, name string) {
	g.MustCommit(&machine.MailboxCreate{
		Principal: owner, Items: []machine.MailboxCreateItem{{Name: name, ID: storage.Hash16(name)}},
	})
}

// itemBytes is the size with which each stored item counts.
const itemBytes = 1000

// store adds a message to a mailbox, or else the first piece of a new upload.
func (g *fakeGroup) store(mailbox string, piece bool) {
	g.sent++
	id, minutes := [16]byte{byte(g.sent)}, uint32(g.NowMillis()/60_000)
	item := machine.SendItem{
		Keyed: true, ID: id, NotAfterMinutes: minutes + 24*60, Header: []byte{1}, Sealed: make([]byte, itemBytes-2),
	}
	if piece {
		item.Link = &machine.Link{Piece: true, Upload: id, ID: id}
	}
	g.MustCommit(&machine.Send{
		Principal: "sender", Mailbox: storage.Hash16(mailbox), Sessions: [][16]byte{id},
		NewSessions: []machine.SessionItem{{ID: id, NotAfterMinutes: minutes + 60, Header: []byte{1}}},
		Items:       []machine.SendItem{item},
	})
}

// fakeCluster has two mail groups, in each of which ada owns the mailbox "box".
type fakeCluster struct {
	*Storage
	control       machinetest.Control
	first, second *fakeGroup
}

func newFakeCluster(t *testing.T) *fakeCluster {
	stores := machinetest.OpenStores(t)
	newGroup := func(id uint16) *fakeGroup {
		g := &fakeGroup{
			Mail: machinetest.OpenMail(t, stores, id), Asker: &questiontest.Asker{Group: id}, stores: stores,
		}
		g.createMailbox("ada", "box")
		return g
	}
	c := &fakeCluster{
		control: machinetest.OpenControl(t, stores), first: newGroup(1), second: newGroup(2),
	}
	repeated := throttle.New(slog.New(slog.DiscardHandler), time.Second)
	c.Storage = NewStorage(c.control, []StorageGroup{c.first, c.second}, repeated)
	c.first.Table = question.NewTable(c.Questions()...)
	c.second.Table = c.first.Table
	return c
}

// setQuota changes the quota of ada, and waits for the sum that follows.
func (c *fakeCluster) setQuota(bytes uint64) {
	c.control.MustCommit(&machine.QuotaPut{Principal: "operator/eve", Quota: storage.Quota{Owner: "ada", Bytes: bytes}})
	c.RequestRecount()
	synctest.Wait()
}

// start runs the storage quotas until the test ends.
func (c *fakeCluster) start(t *testing.T) {
	tasks := background.NewGroup(t.Context())
	t.Cleanup(tasks.Stop)
	tasks.Go(c.Run)
}

// awaitSums lets some virtual time pass, and waits until the last sum in it is done.
func awaitSums(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestQuotaSpansGroupsAndOutlastsTheirOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.second.Remote = true
		c.start(t)
		c.first.store("box", false)
		awaitSums(time.Minute)
		if asked := c.second.Asked.Load(); asked != 0 {
			t.Errorf("%d questions are asked in a cluster without quotas", asked)
		}
		c.setQuota(2 * itemBytes)
		if c.IsFull("ada") {
			t.Error("the owner is full at half its quota")
		}
		c.second.store("box", false)
		awaitSums(sumEvery)
		if !c.IsFull("ada") || c.CountFull() != 1 {
			t.Error("the owner is not full at its quota")
		}
		c.second.Down.Store(true)
		awaitSums(time.Minute)
		if !c.IsFull("ada") {
			t.Error("the outage of a group has lifted the quota")
		}
		if _, err := c.ListUsage(t.Context(), ""); !errors.Is(err, questiontest.ErrDown) {
			t.Errorf("a listing without one of the groups returns %v", err)
		}
		c.setQuota(0)
		if c.IsFull("ada") {
			t.Error("the owner is full without a quota")
		}
	})
}

func TestOnlyTheOwnerSendsIntoItsReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.start(t)
		c.first.store("box", false)
		c.setQuota(itemBytes)
		mb, err := c.first.Lookup(storage.Hash16("box"))
		if err != nil {
			t.Fatal(err)
		}
		for i, tt := range []struct {
			sender string
			want   error
		}{{"bob", ErrFull}, {"ada", nil}, {"ada", ErrFull}} {
			send := Send{Sender: tt.sender, Mailbox: mb, FirstBytes: 1, AllBytes: minReserveBytes / 2}
			if _, err := c.AdmitSend(1, send); !errors.Is(err, tt.want) {
				t.Errorf("send %d returns %v, want %v", i, err, tt.want)
			}
		}
	})
}

func TestEvictionFreesOnlyTheExcessFromIdleUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.start(t)
		wantUploads := func(when string, want uint64) {
			t.Helper()
			usage, err := c.ListUsage(t.Context(), "ada")
			if err != nil || usage.Items[0].UsedBytes != want*itemBytes {
				t.Fatalf("%s, the usage is %+v, want %d uploads: %v", when, usage, want, err)
			}
		}
		for range 2 {
			c.first.store("box", true)
			c.second.store("box", true)
		}
		c.setQuota(2 * itemBytes)
		awaitSums(2 * evictEvery)
		wantUploads("before any is idle", 4)
		c.first.Ahead.Store(machine.UploadIdleMillis)
		c.second.Ahead.Store(machine.UploadIdleMillis)
		awaitSums(3 * evictEvery)
		wantUploads("when all are idle", 1)
		if c.IsFull("ada") {
			t.Error("the owner is still full")
		}
	})
}
