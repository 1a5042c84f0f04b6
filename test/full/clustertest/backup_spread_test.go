package clustertest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	"github.com/sealmq/sealmq/manage/undo"
	"github.com/sealmq/sealmq/storage"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// spreadGroups is the number of groups in these tests. Each of their six nodes holds two.
const spreadGroups = 4

// inEachGroup returns a mailbox name for each mail group, in the order of the groups.
func (f *fleet) inEachGroup(prefix string) []string {
	names := make([]string, spreadGroups)
	for i := 0; slices.Contains(names, ""); i++ {
		name := fmt.Sprint(prefix, i)
		names[f.GroupOf(name)-1] = name
	}
	return names
}

// borrowed returns a group that a runner lacks, and the node from which its first attempt reads that group.
func (f *fleet) borrowed(runner string) (group uint16, source string) {
	for group = 1; slices.Contains(f.holders(group), runner); group++ {
	}
	holders := slices.Sorted(slices.Values(f.holders(group)))
	return group, holders[int(group)%len(holders)]
}

func (f *fleet) hasLogged(format string, args ...any) {
	f.T.Helper()
	if text := fmt.Sprintf(format, args...); !strings.Contains(f.Logs.String(), text) {
		f.T.Errorf("no node has logged %q", text)
	}
}

// busyMail is a mail group whose leader gets nothing into the log while busy is set.
type busyMail struct {
	server.Mail
	busy *atomic.Bool
}

func (g busyMail) Propose(stands func() bool, commands ...node.Command) error {
	if g.busy.Load() {
		return node.ErrBusy
	}
	return g.Mail.Propose(stands, commands...)
}

func TestBackupOfSpreadGroups(t *testing.T) { Simulate(t, testBackupOfSpreadGroups) }

func testBackupOfSpreadGroups(t *testing.T) {
	var busy atomic.Bool
	f := newSpreadFleet(t, 6, spreadGroups, func(o *broker.Options) {
		o.Testing.WrapMail = func(g server.Mail) server.Mail { return busyMail{g, &busy} }
	})
	ctx := t.Context()
	plain, erased, large := f.inEachGroup("plain"), f.inEachGroup("erased"), f.inEachGroup("large")
	sharing := f.Sharing(slices.Concat(f.inEachGroup("left"), f.inEachGroup("right"))...)
	shared, body := f.Share(sharing, 20_000), Sealed(1200<<10)
	f.Create(slices.Concat(plain, erased)...)
	for i, name := range plain {
		f.Send(name, 0, 10, 5000)
		f.Send(name, 10, 11, 0, client.Key("once"))
		f.LargeBox(t, large[i]).Send(body, io.EOF).In(t)
	}
	first := f.BackUp()
	f.verifyDrillAndExport(plain, 11)

	// Between the rows and the bodies of the second backup, messages are acknowledged and mailboxes are erased.
	for _, name := range plain {
		f.Send(name, 11, 20, 5000)
	}
	sent := int(Try(f.Owner.ShowMailbox(ctx, "load")).In(t).Ready)
	runner, goOn := f.Stalled()
	gone := map[[16]byte]bool{}
	for _, name := range plain {
		f.Consume(name, 12)
	}
	f.stopLoad()
	busy.Store(true) // the erasures are in the ledger, but their mailboxes cannot be deleted yet
	for i, name := range erased {
		erase := &wire.MailboxErase{Name: name, ID: Try(f.Owner.ShowMailbox(ctx, name)).In(t).ID}
		if !slices.Contains(f.holders(uint16(i+1)), runner) {
			Retry[*wire.Done](t, f.Leader(t, "operator/admin", 0), erase)
			gone[erase.ID] = true
		}
	}
	time.AfterFunc(2*time.Second, func() { busy.Store(false) })
	Check(t, goOn())
	second := Try(admin.New(f.Admin).Backups(ctx)).In(t).Newest
	if second.Shipped > first.Shipped/10 || second.Lost > 0 {
		t.Errorf("after %+v comes %+v", first, second)
	}
	if strings.Contains(f.Logs.String(), "backup attempt failed") {
		t.Error("an attempt has failed")
	}
	f.WantInexact("")
	opened := f.Newest().Backup
	Check(t, opened.ReadSecrets(ctx, func(s backup.Secret) error {
		if gone[s.Mailbox] {
			t.Errorf("the backup has the secret of an erased mailbox of group %d", s.Group)
		}
		return nil
	}))
	if len(opened.Summary.StoreRows) > 0 || opened.Summary.Witness == "" {
		t.Errorf("the summary is %+v", opened.Summary)
	}

	next, result := f.Lose()
	if len(result.Erased) != len(gone) || len(gone) == 0 {
		t.Errorf("the restore has erased %v", result.Erased)
	}
	for i, name := range plain {
		if !Try(next.Owner.Send(ctx, name, []byte("10"), client.Key("once"))).In(t).Duplicate {
			t.Errorf("group %d has forgotten an idempotency key", i+1)
		}
		next.Has(name, 0, 20)
		LargeBox{T: t, C: next.Owner, Name: large[i]}.Drain(body)
	}
	for _, name := range sharing {
		next.Takes(name, shared)
	}
	next.Has("backlog", 0, Backlog)
	next.Has("load", 0, max(sent, int(Try(next.Owner.ShowMailbox(ctx, "load")).In(t).Ready)))
}

// verifyDrillAndExport reads the newest backup as these three commands do. Each mailbox must have that many messages.
func (f *fleet) verifyDrillAndExport(mailboxes []string, messages uint64) {
	t, ctx, from := f.T, f.T.Context(), f.Newest()
	store := Try(destination.Open(f.Offsite)).In(t)
	defer store.Close()
	series := Try(backup.Find(ctx, store, f.Signer)).In(t)
	v := Try(series.Verify(ctx, from.Backup.List, backup.Head{}, true, new(backup.Progress))).In(t)
	if len(v.Faults) > 0 || len(v.Extra) > 0 || v.Objects < 2*spreadGroups {
		t.Errorf("the verification has found %+v", v)
	}
	Check(t, Try(rebuild.Rehearse(ctx, t.TempDir(), from)).Err)
	for _, name := range mailboxes {
		r := Try(undo.Export(ctx, io.Discard, undo.Options{
			Store: store, Series: series, Keys: []*backup.Key{f.Key}, Mailbox: name, Scratch: t.TempDir(),
			Progress: func(_, _ uint64) {},
		})).In(t)
		if r.Messages != messages {
			t.Errorf("the export of %s has %d messages, not %d", name, r.Messages, messages)
		}
	}
}

func TestBackupWhenItsSourcesFail(t *testing.T) { Simulate(t, testBackupWhenItsSourcesFail) }

func testBackupWhenItsSourcesFail(t *testing.T) {
	f, ctx := newSpreadFleet(t, 6, spreadGroups), t.Context()
	boxes, sent := f.inEachGroup("box"), 0
	f.Create(boxes...)
	f.stopLoad()
	sendMore := func() {
		for _, name := range boxes {
			f.Send(name, sent, sent+5, 1000)
		}
		sent += 5
	}
	// A run avoids a holder until that has reported that it has all bodies.
	restart := func(name string) {
		f.launch(name)
		Eventually(t, "the bodies of "+name, func() bool { return f.Node(name) != nil && f.Node(name).Missing() == 0 })
		f.settle()
		time.Sleep(3 * time.Second)
	}
	// A backup that left out the bodies of a group would be smaller.
	isWhole := func(err error) {
		t.Helper()
		Check(t, err)
		b, bodies := f.Newest().Backup, 0
		for group := range uint16(spreadGroups) {
			Check(t, b.ReadBodies(ctx, group+1, 0, func(backup.Body) error { bodies++; return nil }))
			Check(t, b.ReadRows(ctx, group+1, func(page []byte) error {
				if bytes.Contains(page, []byte("odd row")) {
					t.Errorf("group %d comes from the faulty replica", group+1)
				}
				return nil
			}))
		}
		if want := Backlog + f.sent + sent*len(boxes); bodies != want {
			t.Fatalf("the backup has %d bodies, not %d", bodies, want)
		}
	}

	// A replica has gone wrong.
	sendMore()
	runner, goOn := f.Stalled()
	isWhole(goOn())
	group, source := f.borrowed(runner)
	stores := f.Node(source).Stores
	batch := stores.NewBatch(group)
	batch.AddMailbox(&storage.Mailbox{Number: 1 << 40, Name: "odd row"})
	at, _, millis, err := stores.Applied(group)
	Check(t, errors.Join(err, batch.Commit(&storage.Marks{Applied: at, TimeMillis: millis}, nil), batch.Close()))
	isWhole(Try(admin.New(f.Admin).CreateBackup(ctx, admin.BackupOptions{})).Err)
	f.hasLogged("no other node confirmed that it has the same state as node %s", source)
	Eventually(t, "the end of the faulty node", func() (ended bool) {
		_, ended = f.ended.LoadAndDelete(source)
		return ended
	})
	f.down(source)
	restart(source)

	// A holder dies.
	sendMore()
	runner, goOn = f.Stalled()
	_, source = f.borrowed(runner)
	f.down(source)
	isWhole(goOn())
	f.hasLogged("from node %s: the node does not respond", source)
	restart(source)

	// A group moves away from its source.
	sendMore()
	runner, goOn = f.Stalled()
	group, source = f.borrowed(runner)
	Check(t, f.ops.RemoveNode(ctx, source))
	Eventually(t, "the drop", func() bool { return f.Node(source).Stores.Absent(group) })
	isWhole(goOn())
	f.hasLogged("from node %s: the node's replica of group", source)
	f.isTold(source)
	f.settle()

	// The groups move away from the writer, which is waiting for the destination.
	sendMore()
	runner, goOn = f.Stalled()
	f.remove(runner)
	isWhole(goOn())
	f.hasLogged(`err="the node's replica of group`)

	next, _ := f.Lose()
	for _, name := range boxes {
		next.Has(name, 0, sent)
	}
}
