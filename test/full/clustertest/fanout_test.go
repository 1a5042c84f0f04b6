package clustertest

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// The first message of a new sender has more session headers than a frame holds. The largest body leaves room for the
// own parts of only half of the mailboxes.
func TestFanoutToAThousand(t *testing.T) { Simulate(t, testFanoutToAThousand) }

func testFanoutToAThousand(t *testing.T) {
	s := NewSite(t, 1, 1)
	time.Sleep(2 * time.Second) // Until a node has first measured its shared bodies, it counts one for each mailbox.
	var names []string
	for i := range wire.FanoutMailboxes {
		names = append(names, fmt.Sprint("to.", i))
	}
	s.Sharing(names...)
	s.Grant(t, "shop", wire.ActionSend, "to.>")
	shop, before := s.Connect("shop", pki.Service), int64(0)
	var bodies [][]byte
	for _, step := range []struct{ size, times int64 }{{800 << 10, 1}, {800 << 10, 1}, {1 << 20, 2}} {
		body := Sealed(int(step.size))
		Try(shop.Fanout(t.Context(), names, body)).In(t)
		found := Try(s.Node("n1").CheckBodies(t.Context())).In(t)
		if (found.Bytes-before)/step.size != step.times || found.Missing > 0 {
			t.Errorf("%d bytes were stored, and %d bodies are missing", found.Bytes-before, found.Missing)
		}
		if live := int64(s.Node("n1").Metric("sealmq_live_bytes", "")); live != found.Bytes {
			t.Errorf("the node counts %d live bytes, and has %d", live, found.Bytes)
		}
		bodies, before = append(bodies, body), found.Bytes
	}
	s.Takes(names[0], bodies...)
	s.Takes(names[999], bodies...)
}

func withBriefSegments(o *broker.Options) {
	WithSmallJournal(o)
	o.Testing.SegmentAge = time.Second
}

// outlastSegments keeps the only node busy until all segments that it has now are gone.
func outlastSegments(s *Site) {
	s.Create("busy")
	segments := s.Segments(s.T, "n1")
	Eventually(s.T, "the end of the segments", func() bool {
		s.Send("busy", 0, 1, 30_000)
		s.Consume("busy", 1)
		return s.Segments(s.T, "n1")[0] > segments[len(segments)-1]
	})
}

// A shared body that no node can read is found, and a restore brings back no own part without it.
func TestDamagedSharedBody(t *testing.T) { Simulate(t, testDamagedSharedBody) }

func testDamagedSharedBody(t *testing.T) {
	s := NewSite(t, 1, 1, withBriefSegments)
	names := s.Sharing("a", "b")
	s.Share(names, 1000)
	whole := s.Share(names, 1000)
	outlastSegments(s)
	Check(t, errors.Join(s.Node("n1").SpoilRelocated(), s.Stop(), s.Start("n1")))
	if missing, lost := s.Absent(t, "n1"), s.BackUp().Lost; missing != 1 || lost != 1 {
		t.Errorf("%d bodies are missing on the disk, and %d in the backup", missing, lost)
	}
	next, _ := s.Lose()
	if n := next.Absent(t, "n1"); n > 0 {
		t.Errorf("%d bodies are missing after the restore", n)
	}
	next.Takes("a", whole)
	next.Takes("b", whole)
}

// The node itself relocates and sweeps. The first recipients are done before the bodies are relocated, and after.
func TestSharedBodyOutlivesRelocationAndSweep(t *testing.T) {
	Simulate(t, testSharedBodyOutlivesRelocationAndSweep)
}

func testSharedBodyOutlivesRelocationAndSweep(t *testing.T) {
	s := NewSite(t, 1, 1, withBriefSegments)
	names := s.Sharing("a", "b", "c", "d", "e")
	var bodies [][]byte
	for range 10 {
		bodies = append(bodies, s.Share(names, 100_000))
	}
	s.Takes("a", bodies...)
	s.Takes("a", s.Share(names[:1], 100_000))
	outlastSegments(s)
	found := Try(s.Node("n1").CheckBodies(t.Context())).In(t)
	Eventually(t, "live bytes without the body that has gone", func() bool {
		return int64(s.Node("n1").Metric("sealmq_live_bytes", "")) == found.Bytes
	})
	s.Takes("b", bodies...)
	Check(t, s.Owner.DeleteMailbox(t.Context(), "c"))
	Try(admin.New(s.Admin).EraseMailbox(t.Context(), "e")).In(t)
	Check(t, s.Node("n1").Sweep(t.Context()))
	s.Node("n1").FlushStores(t)
	s.Kill()
	Check(t, s.Start("n1"))
	if n := s.Node("n1").RelocatedShared(t); n < len(bodies) {
		t.Fatalf("%d shared bodies are relocated", n)
	}
	s.Takes("d", bodies...)
	Eventually(t, "a sweep", func() bool { return s.Node("n1").RelocatedShared(t) == 0 })
	s.Logs.Errors(t)
}

// The leader is lost in the middle of fan-outs, and comes back without its data.
func TestSharedBodyOutlivesLeaderAndSeed(t *testing.T) {
	Simulate(t, testSharedBodyOutlivesLeaderAndSeed)
}

func testSharedBodyOutlivesLeaderAndSeed(t *testing.T) {
	s := NewSite(t, 3, 1)
	names, lost := s.Sharing("a", "b", "c"), s.LeaderOf(t, 1)
	var bodies [][]byte
	var killing sync.WaitGroup
	for i := range 30 {
		if bodies = append(bodies, s.Share(names, 20_000)); i == 10 {
			killing.Go(func() { s.Kill(lost) })
		}
	}
	killing.Wait()
	s.Takes("a", bodies...)
	Check(t, s.Owner.DeleteMailbox(t.Context(), "c"))
	Check(t, files.RemoveAll(s.Nodes[lost].DataDir))
	Try(broker.Reseed(s.Nodes[lost])).In(t)
	Check(t, s.Start(lost))
	Eventually(t, "all bodies", func() bool { return s.Node(lost).Missing() == 0 && s.Node(lost).HasVotes() })
	found := Try(s.Node(lost).CheckBodies(t.Context())).In(t)
	if n := s.Node(lost).RelocatedShared(t); found.Missing > 0 || found.Messages != 30 || n != 30 {
		t.Fatalf("%d shared bodies have come: %+v", n, found)
	}
	s.Takes("b", bodies...)
}

func TestSharedBodyOutlivesBackupAndExport(t *testing.T) {
	Simulate(t, testSharedBodyOutlivesBackupAndExport)
}

func testSharedBodyOutlivesBackupAndExport(t *testing.T) {
	var full fullDisk
	s, ctx := NewSite(t, 1, 1, full.install), t.Context()
	names := s.Sharing("acked", "erased", "dead", "moved")
	Try(s.Owner.SetMailbox(ctx, "dead", client.FailuresSetting(1))).In(t)
	first := s.Share(names, 300_000)
	s.BackUp()
	second := s.Share(names, 300_000)
	s.Share(names[:1], 1000)
	Check(t, s.Lease("dead", 1)[0].Nack(ctx, client.Fail(1)))
	_, goOn := s.Stalled()
	s.Consume("acked", 3) // the backup has their rows, and will lack bodies
	full.Store(true)
	Eventually(t, "a full disk", func() bool { return s.Node("n1").Node.FullMember() != "" })
	s.RelocateAll()
	time.Sleep(30 * time.Second) // The idle node empties its caches.
	Check(t, goOn())
	Try(admin.New(s.Admin).EraseMailbox(ctx, "erased")).In(t)
	Eventually(t, "the ledger", func() bool { return Try(admin.New(s.Admin).Backups(ctx)).In(t).LedgerShipped == 1 })
	size := int64(0)
	Check(t, files.WalkDir(s.Offsite, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			size += Try(e.Info()).In(t).Size()
		}
		return nil
	}))
	if size > 900_000 {
		t.Errorf("the backups take %d bytes", size)
	}

	next, result := s.Lose()
	if result.Done != 2 || result.Expired != 0 {
		t.Errorf("%+v", result)
	}
	next.Takes("acked", first) // its own part is in an object of the first backup
	next.Takes("dead", second)
	var file bytes.Buffer
	only := client.TransferOptions{Mailboxes: []string{"moved"}}
	Try(next.Owner.Export(ctx, &file, only)).In(t)
	Check(t, next.Owner.DeleteMailbox(ctx, "moved"))
	Check(t, next.Node("n1").Sweep(ctx))
	for dead, err := range next.Owner.DeadMessages(ctx, client.DeadFilter{Mailbox: "dead"}) {
		Check(t, errors.Join(err, Try(next.Owner.RequeueDead(ctx, "dead", dead.Seq)).Err))
	}
	next.Takes("dead", first)
	if Check(t, next.Node("n1").Sweep(ctx)); next.Node("n1").RelocatedShared(t) > 0 {
		t.Error("a shared body outlives its last message")
	}

	var unpacked [][]byte
	Check(t, client.Unpack(ctx, client.FromContext(filepath.Join(s.IDs, SiteOwner+".toml")),
		bytes.NewReader(file.Bytes()), only, func(u *client.Unpacked) error {
			unpacked = append(unpacked, u.Body)
			return u.Err
		}))
	if !slices.EqualFunc(unpacked, [][]byte{first, second}, bytes.Equal) {
		t.Error("the export has other bodies")
	}
	other := &Site{T: t, IDs: s.IDs, Cluster: StartCluster(t, 1, 1, nil)}
	other.Grant(t, SiteOwner, wire.ActionManage, ">")
	other.Owner = other.Connect(SiteOwner, pki.Service)
	Try(other.Owner.Import(ctx, bytes.NewReader(file.Bytes()), only)).In(t)
	other.Takes("moved", first, second)
}
