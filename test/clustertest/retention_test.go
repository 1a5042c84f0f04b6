package clustertest

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
)

// retains fails the test unless the mailbox retains exactly these bodies. It opens them from an export, which reads
// each body and session header from the nodes.
func (s *site) retains(b largeBox, want ...[]byte) {
	s.t.Helper()
	var got [][]byte
	b.c = s.owner
	as := client.FromContext(s.ids + "/" + siteOwner + ".toml")
	check(s.t, client.Unpack(s.t.Context(), as, b.export(), client.TransferOptions{}, func(m *client.Unpacked) error {
		if m.Large != nil {
			m.Body = try(io.ReadAll(m.Large)).in(s.t)
		}
		if m.Retained {
			got = append(got, m.Body)
		}
		return m.Err
	}))
	if shown := b.show().Retained; !slices.EqualFunc(got, want, bytes.Equal) || int(shown) != len(want) {
		s.t.Fatalf("%d bodies are retained and %d are shown, want other %d", len(got), shown, len(want))
	}
}

// ack receives and acknowledges the next message.
func (b largeBox) ack() { check(b.t, b.next().Ack(b.t.Context())) }

// The queue has long passed a retained message when its segment is relocated, swept, and sent to a new replica.
func TestRetainedMessagesOutliveTheirSegment(t *testing.T) {
	simulate(t, testRetainedMessagesOutliveTheirSegment)
}

func testRetainedMessagesOutliveTheirSegment(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	s, ctx := newSite(t, 3, 1, withSmallJournal, withSmallPieces), t.Context()
	log, other := s.largeBox(t, "log", client.KeepSetting(time.Hour)), s.largeBox(t, "other")
	bodies := [][]byte{[]byte("small"), sealed(3 * smallPiece), sealed(smallPiece / 2)}
	log.send(bodies[0], io.EOF).in(t)
	log.send(bodies[1], io.EOF).in(t)
	for _, r := range try(s.owner.Fanout(ctx, []string{log.name, other.name}, bodies[2])).in(t) {
		check(t, r.Err)
	}
	for range bodies {
		log.ack()
	}
	other.ack()
	// These pass through the same mailbox, but their own TTL ends their retention.
	s.send(log.name, 0, 800, 3_000, client.TTL(time.Minute))
	s.consume(log.name, 800)
	time.Sleep(2 * time.Minute)
	log.set(client.KeepMessagesSetting(1_000)) // This deletes what has ended, without waiting for its expiry bucket.
	s.send(other.name, 0, 400, 3_000)
	s.consume(other.name, 400)
	for _, name := range s.names {
		n := s.node(name)
		eventually(t, "relocation on "+name, func() bool { return len(n.Relocated(t)) > len(bodies) })
		check(t, n.Sweep(ctx))
		if found := try(n.CheckBodies(ctx)).in(t); found.Missing > 0 || found.Bytes != int64(log.show().Bytes) {
			t.Fatalf("%s has %+v of %+v", name, found, log.show())
		}
	}
	// Every node is replaced in turn, so that each remaining body has come through a snapshot transfer.
	for _, name := range s.names {
		s.kill(name)
		check(t, files.RemoveAll(s.nodes[name].DataDir))
		try(broker.Reseed(s.nodes[name])).in(t)
		check(t, s.start(name))
		seeded := s.node(name)
		eventually(t, "all bodies on "+name, func() bool { return seeded.Missing() == 0 && seeded.HasVotes() })
	}
	s.retains(log, bodies...)

	log.set(client.KeepSetting(time.Minute))
	for _, name := range s.names {
		n := s.node(name)
		eventually(t, "the end of all bodies on "+name, func() bool {
			check(t, n.Sweep(ctx))
			return len(n.Relocated(t)) == 0 && n.Metric("sealmq_live_bytes", "") == 0
		})
	}
}

func TestRetention(t *testing.T) {
	testkit.NotUnderRace(t)
	t.Parallel()
	one, two, large := []byte("1"), []byte("2"), sealed(3*smallPiece)
	// run gives a test a mailbox that retains one and large, and in which two is ready.
	run := func(name string, test func(*testing.T, *site, largeBox)) {
		simulateSubtest(t, name, func(t *testing.T) {
			s := newSite(t, 1, 1, withSmallPieces)
			b := s.largeBox(t, "log", client.KeepSetting(time.Hour))
			for _, body := range [][]byte{one, large, two} {
				b.send(body, io.EOF).in(t)
			}
			b.ack()
			b.ack()
			test(t, s, b)
		})
	}

	run("through an import, a rekey and a restore", func(t *testing.T, s *site, b largeBox) {
		file := b.export()
		b.remove()
		b.load(file).in(t)
		s.retains(b, one, large)
		s.rekey()
		s.owner = s.connect(siteOwner, local.Service)
		s.retains(b, one, large)
		s.backUp()
		s, _ = s.lose()
		s.retains(b, one, large)
		s.has(b.name, 2, 3)
	})

	run("only the owner retains more", func(t *testing.T, s *site, b largeBox) {
		spec := client.GrantSpec{Subject: "manager", Actions: "manage", Resource: ">"}
		_, _, err := s.admin.EnsureGrant(t.Context(), spec)
		check(t, err)
		manager := s.connect("manager", local.Service)
		try(manager.SetMailbox(t.Context(), b.name, client.KeepSetting(2*time.Hour))).
			fails(t, client.CodePermissionDenied)
		try(manager.SetMailbox(t.Context(), b.name, client.KeepMessagesSetting(1))).in(t)
		s.retains(b, large)
		n := s.node("n1")
		if got := n.Metric("sealmq_retained_messages", ""); got != 1 {
			t.Errorf("the metric is %v", got)
		}
		try(s.admin.EraseMailbox(t.Context(), b.name)).in(t)
		eventually(t, "no live bytes", func() bool { return n.Metric("sealmq_live_bytes", "") == 0 })
	})
}
