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
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/undo"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// spreadGroups is the number of groups in these tests. Each of their six nodes holds two.
const spreadGroups = 4

// inEachGroup returns a mailbox name for each mail group, in the order of the groups.
func (f *fleet) inEachGroup(prefix string) []string {
	names := make([]string, spreadGroups)
	for i := 0; slices.Contains(names, ""); i++ {
		name := fmt.Sprint(prefix, i)
		names[f.groupOf(name)-1] = name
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
	f.t.Helper()
	if text := fmt.Sprintf(format, args...); !strings.Contains(f.logs.String(), text) {
		f.t.Errorf("no node has logged %q", text)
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

func TestBackupOfSpreadGroups(t *testing.T) { simulate(t, testBackupOfSpreadGroups) }

func testBackupOfSpreadGroups(t *testing.T) {
	testkit.NotWhenShort(t)
	var busy atomic.Bool
	f := newSpreadFleet(t, 6, spreadGroups, func(o *broker.Options) {
		o.Testing.WrapMail = func(g server.Mail) server.Mail { return busyMail{g, &busy} }
	})
	ctx := t.Context()
	plain, erased, large := f.inEachGroup("plain"), f.inEachGroup("erased"), f.inEachGroup("large")
	sharing := f.sharing(slices.Concat(f.inEachGroup("left"), f.inEachGroup("right"))...)
	shared, body := f.share(sharing, 20_000), sealed(1200<<10)
	f.create(slices.Concat(plain, erased)...)
	for i, name := range plain {
		f.send(name, 0, 10, 5000)
		f.send(name, 10, 11, 0, client.Key("once"))
		f.largeBox(t, large[i]).send(body, io.EOF).in(t)
	}
	first := f.backUp()
	f.verifyDrillAndExport(plain, 11)

	// Between the rows and the bodies of the second backup, messages are acknowledged and mailboxes are erased.
	for _, name := range plain {
		f.send(name, 11, 20, 5000)
	}
	sent := int(try(f.owner.ShowMailbox(ctx, "load")).in(t).Ready)
	runner, goOn := f.stalled()
	gone := map[[16]byte]bool{}
	for _, name := range plain {
		f.consume(name, 12)
	}
	f.stopLoad()
	busy.Store(true) // the erasures are in the ledger, but their mailboxes cannot be deleted yet
	for i, name := range erased {
		erase := &wire.MailboxErase{Name: name, ID: try(f.owner.ShowMailbox(ctx, name)).in(t).ID}
		if !slices.Contains(f.holders(uint16(i+1)), runner) {
			retry[*wire.Done](t, f.leader(t, "operator/admin", 0), erase)
			gone[erase.ID] = true
		}
	}
	time.AfterFunc(2*time.Second, func() { busy.Store(false) })
	check(t, goOn())
	if second := try(f.admin.Backups(ctx)).in(t).Newest; second.Shipped > first.Shipped/10 || second.Lost > 0 {
		t.Errorf("after %+v comes %+v", first, second)
	}
	if strings.Contains(f.logs.String(), "backup attempt failed") {
		t.Error("an attempt has failed")
	}
	f.wantInexact("")
	opened := f.newest().Backup
	check(t, opened.ReadSecrets(ctx, func(s backup.Secret) error {
		if gone[s.Mailbox] {
			t.Errorf("the backup has the secret of an erased mailbox of group %d", s.Group)
		}
		return nil
	}))
	if len(opened.Summary.StoreRows) > 0 || opened.Summary.Witness == "" {
		t.Errorf("the summary is %+v", opened.Summary)
	}

	next, result := f.lose()
	if len(result.Erased) != len(gone) || len(gone) == 0 {
		t.Errorf("the restore has erased %v", result.Erased)
	}
	for i, name := range plain {
		if !try(next.owner.Send(ctx, name, []byte("10"), client.Key("once"))).in(t).Duplicate {
			t.Errorf("group %d has forgotten an idempotency key", i+1)
		}
		next.has(name, 0, 20)
		largeBox{t, next.owner, large[i]}.drain(body)
	}
	for _, name := range sharing {
		next.takes(name, shared)
	}
	next.has("backlog", 0, backlog)
	next.has("load", 0, max(sent, int(try(next.owner.ShowMailbox(ctx, "load")).in(t).Ready)))
}

// verifyDrillAndExport reads the newest backup as these three commands do. Each mailbox must have that many messages.
func (f *fleet) verifyDrillAndExport(mailboxes []string, messages uint64) {
	t, ctx, from := f.t, f.t.Context(), f.newest()
	store := try(destination.Open(f.offsite)).in(t)
	defer store.Close()
	series := try(backup.Find(ctx, store, f.signer)).in(t)
	v := try(series.Verify(ctx, from.Backup.List, backup.Head{}, true, new(backup.Progress))).in(t)
	if len(v.Faults) > 0 || len(v.Extra) > 0 || v.Objects < 2*spreadGroups {
		t.Errorf("the verification has found %+v", v)
	}
	check(t, try(local.Rehearse(ctx, t.TempDir(), from)).err)
	for _, name := range mailboxes {
		r := try(undo.Export(ctx, io.Discard, undo.Options{
			Store: store, Series: series, Keys: []*backup.Key{f.key}, Mailbox: name, Scratch: t.TempDir(),
			Progress: func(_, _ uint64) {},
		})).in(t)
		if r.Messages != messages {
			t.Errorf("the export of %s has %d messages, not %d", name, r.Messages, messages)
		}
	}
}

func TestBackupWhenItsSourcesFail(t *testing.T) { simulate(t, testBackupWhenItsSourcesFail) }

func testBackupWhenItsSourcesFail(t *testing.T) {
	testkit.NotWhenShort(t)
	f, ctx := newSpreadFleet(t, 6, spreadGroups), t.Context()
	boxes, sent := f.inEachGroup("box"), 0
	f.create(boxes...)
	f.stopLoad()
	sendMore := func() {
		for _, name := range boxes {
			f.send(name, sent, sent+5, 1000)
		}
		sent += 5
	}
	// A run avoids a holder until that has reported that it has all bodies.
	restart := func(name string) {
		f.launch(name)
		eventually(t, "the bodies of "+name, func() bool { return f.node(name) != nil && f.node(name).Missing() == 0 })
		f.settle()
		time.Sleep(3 * time.Second)
	}
	// A backup that left out the bodies of a group would be smaller.
	isWhole := func(err error) {
		t.Helper()
		check(t, err)
		b, bodies := f.newest().Backup, 0
		for group := range uint16(spreadGroups) {
			check(t, b.ReadBodies(ctx, group+1, 0, func(backup.Body) error { bodies++; return nil }))
			check(t, b.ReadRows(ctx, group+1, func(page []byte) error {
				if bytes.Contains(page, []byte("odd row")) {
					t.Errorf("group %d comes from the faulty replica", group+1)
				}
				return nil
			}))
		}
		if want := backlog + f.sent + sent*len(boxes); bodies != want {
			t.Fatalf("the backup has %d bodies, not %d", bodies, want)
		}
	}

	// A replica has gone wrong.
	sendMore()
	runner, goOn := f.stalled()
	isWhole(goOn())
	group, source := f.borrowed(runner)
	stores := f.node(source).Stores
	batch := stores.NewBatch(group)
	batch.AddMailbox(&storage.Mailbox{Number: 1 << 40, Name: "odd row"})
	at, _, millis, err := stores.Applied(group)
	check(t, errors.Join(err, batch.Commit(&storage.Marks{Applied: at, TimeMillis: millis}, nil), batch.Close()))
	isWhole(try(f.admin.CreateBackup(ctx, client.BackupOptions{})).err)
	f.hasLogged("no other node confirmed that it has the same state as node %s", source)
	eventually(t, "the end of the faulty node", func() (ended bool) {
		_, ended = f.ended.LoadAndDelete(source)
		return ended
	})
	f.down(source)
	restart(source)

	// A holder dies.
	sendMore()
	runner, goOn = f.stalled()
	_, source = f.borrowed(runner)
	f.down(source)
	isWhole(goOn())
	f.hasLogged("from node %s: the node does not respond", source)
	restart(source)

	// A group moves away from its source.
	sendMore()
	runner, goOn = f.stalled()
	group, source = f.borrowed(runner)
	check(t, f.ops.RemoveNode(ctx, source))
	eventually(t, "the drop", func() bool { return f.node(source).Stores.Absent(group) })
	isWhole(goOn())
	f.hasLogged("from node %s: the node's replica of group", source)
	f.isTold(source)
	f.settle()

	// The groups move away from the writer, which is waiting for the destination.
	sendMore()
	runner, goOn = f.stalled()
	f.remove(runner)
	isWhole(goOn())
	f.hasLogged(`err="the node's replica of group`)

	next, _ := f.lose()
	for _, name := range boxes {
		next.has(name, 0, sent)
	}
}
