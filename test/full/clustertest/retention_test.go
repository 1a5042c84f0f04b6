package clustertest

import (
	"io"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

// The queue has long passed a retained message when its segment is relocated, swept, and sent to a new replica.
func TestRetainedMessagesOutliveTheirSegment(t *testing.T) {
	Simulate(t, testRetainedMessagesOutliveTheirSegment)
}

func testRetainedMessagesOutliveTheirSegment(t *testing.T) {
	s, ctx := NewSite(t, 3, 1, WithSmallJournal, WithSmallPieces), t.Context()
	log, other := s.LargeBox(t, "log", client.KeepSetting(time.Hour)), s.LargeBox(t, "other")
	bodies := [][]byte{[]byte("small"), Sealed(3 * SmallPiece), Sealed(SmallPiece / 2)}
	log.Send(bodies[0], io.EOF).In(t)
	log.Send(bodies[1], io.EOF).In(t)
	for _, r := range Try(s.Owner.Fanout(ctx, []string{log.Name, other.Name}, bodies[2])).In(t) {
		Check(t, r.Err)
	}
	for range bodies {
		log.Ack()
	}
	other.Ack()
	// These pass through the same mailbox, but their own TTL ends their retention.
	s.Send(log.Name, 0, 800, 3_000, client.TTL(time.Minute))
	s.Consume(log.Name, 800)
	time.Sleep(2 * time.Minute)
	log.Set(client.KeepMessagesSetting(1_000)) // This deletes what has ended, without waiting for its expiry bucket.
	s.Send(other.Name, 0, 400, 3_000)
	s.Consume(other.Name, 400)
	for _, name := range s.Names {
		n := s.Node(name)
		Eventually(t, "relocation on "+name, func() bool { return len(n.Relocated(t)) > len(bodies) })
		Check(t, n.Sweep(ctx))
		if found := Try(n.CheckBodies(ctx)).In(t); found.Missing > 0 || found.Bytes != int64(log.Show().Bytes) {
			t.Fatalf("%s has %+v of %+v", name, found, log.Show())
		}
	}
	// Every node is replaced in turn, so that each remaining body has come through a snapshot transfer.
	for _, name := range s.Names {
		s.Kill(name)
		Check(t, files.RemoveAll(s.Nodes[name].DataDir))
		Try(broker.Reseed(s.Nodes[name])).In(t)
		Check(t, s.Start(name))
		seeded := s.Node(name)
		Eventually(t, "all bodies on "+name, func() bool { return seeded.Missing() == 0 && seeded.HasVotes() })
	}
	s.Retains(log, bodies...)

	log.Set(client.KeepSetting(time.Minute))
	for _, name := range s.Names {
		n := s.Node(name)
		Eventually(t, "the end of all bodies on "+name, func() bool {
			Check(t, n.Sweep(ctx))
			return len(n.Relocated(t)) == 0 && n.Metric("sealmq_live_bytes", "") == 0
		})
	}
}

func TestRetention(t *testing.T) {
	t.Parallel()
	one, two, large := []byte("1"), []byte("2"), Sealed(3*SmallPiece)
	// run gives a test a mailbox that retains one and large, and in which two is ready.
	run := func(name string, test func(*testing.T, *Site, LargeBox)) {
		SimulateSubtest(t, name, func(t *testing.T) {
			s := NewSite(t, 1, 1, WithSmallPieces)
			b := s.LargeBox(t, "log", client.KeepSetting(time.Hour))
			for _, body := range [][]byte{one, large, two} {
				b.Send(body, io.EOF).In(t)
			}
			b.Ack()
			b.Ack()
			test(t, s, b)
		})
	}

	run("through an import, a rekey and a restore", func(t *testing.T, s *Site, b LargeBox) {
		file := b.Export()
		b.Remove()
		b.Load(file).In(t)
		s.Retains(b, one, large)
		s.Rekey()
		s.Owner = s.Connect(SiteOwner, pki.Service)
		s.Retains(b, one, large)
		s.BackUp()
		s, _ = s.Lose()
		s.Retains(b, one, large)
		s.Has(b.Name, 2, 3)
	})

	run("only the owner retains more", func(t *testing.T, s *Site, b LargeBox) {
		spec := admin.GrantSpec{Subject: "manager", Actions: "manage", Resource: ">"}
		_, _, err := admin.New(s.Admin).EnsureGrant(t.Context(), spec)
		Check(t, err)
		manager := s.Connect("manager", pki.Service)
		Try(manager.SetMailbox(t.Context(), b.Name, client.KeepSetting(2*time.Hour))).
			Fails(t, client.CodePermissionDenied)
		Try(manager.SetMailbox(t.Context(), b.Name, client.KeepMessagesSetting(1))).In(t)
		s.Retains(b, large)
		n := s.Node("n1")
		if got := n.Metric("sealmq_retained_messages", ""); got != 1 {
			t.Errorf("the metric is %v", got)
		}
		Try(admin.New(s.Admin).EraseMailbox(t.Context(), b.Name)).In(t)
		Eventually(t, "no live bytes", func() bool { return n.Metric("sealmq_live_bytes", "") == 0 })
	})
}
