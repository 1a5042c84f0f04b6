package clustertest

import (
	"bytes"
	"context"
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
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// fanoutTo returns a fan-out with own parts of 100 bytes.
func fanoutTo(shared []byte, boxes ...wire.MailboxRef) *wire.Fanout {
	m := &wire.Fanout{Shared: shared}
	for _, box := range boxes {
		one := newSender(box).batch(sealed(100))
		one.Items[0].Header.SetSharedBytes(len(shared))
		m.Sends = append(m.Sends, *one)
	}
	return m
}

// sharing makes mailboxes that take shared bodies.
func (s *site) sharing(names ...string) []string {
	var all sync.WaitGroup
	opens := client.With(client.OpensSetting(client.OpensShared))
	for some := range slices.Chunk(names, 1+len(names)/16) {
		all.Go(func() {
			for _, name := range some {
				if _, err := s.owner.CreateMailbox(s.t.Context(), name, opens); err != nil {
					s.t.Error(err)
				}
			}
		})
	}
	all.Wait()
	return names
}

// share sends a random body, which all mailboxes must share.
func (s *site) share(names []string, size int, options ...client.SendOption) []byte {
	s.t.Helper()
	body := sealed(size)
	for _, r := range try(s.owner.Fanout(s.t.Context(), names, body, options...)).in(s.t) {
		if !r.Shared {
			s.t.Fatalf("%s has got a copy", r.Mailbox)
		}
	}
	return body
}

// takes acknowledges all messages of a mailbox, which must have these bodies.
func (s *site) takes(mailbox string, bodies ...[]byte) {
	s.t.Helper()
	for i, m := range s.lease(mailbox, len(bodies)) {
		if check(s.t, m.Ack(s.t.Context())); !bytes.Equal(m.Body, bodies[i]) {
			s.t.Fatalf("message %d of %s has another body", i, mailbox)
		}
	}
	if box := try(s.owner.ShowMailbox(s.t.Context(), mailbox)).in(s.t); box.Ready > 0 {
		s.t.Fatalf("%s has %d messages too many", mailbox, box.Ready)
	}
}

func fanoutCodes(results []client.FanoutResult) (all []client.Code) {
	for _, r := range results {
		code := client.Code("stored")
		if e, failed := errors.AsType[*client.Error](r.Err); failed {
			code = e.Code
		} else if r.Duplicate {
			code = "duplicate"
		}
		all = append(all, code)
	}
	return all
}

func TestFanoutHasAResultForEachAndCompletes(t *testing.T) {
	simulate(t, testFanoutHasAResultForEachAndCompletes)
}

func testFanoutHasAResultForEachAndCompletes(t *testing.T) {
	s, ctx := newSite(t, 1, 2), t.Context()
	opens := client.OpensSetting(client.OpensShared)
	s.sharing("to.new", "to.again", "private")
	s.create("to.old")
	try(s.owner.CreateMailbox(ctx, "to.signed", client.Signed(), client.With(opens))).in(t)
	try(s.owner.CreateMailbox(ctx, "to.small", client.With(opens, client.MaxBytesSetting(5000)))).in(t)
	s.grant(t, "shop", wire.ActionSend, "to.>")
	shop, body := s.connect("shop", local.Service), sealed(10_000)
	try(shop.Send(ctx, "to.again", nil)).in(t)
	check(t, s.owner.DeleteMailbox(ctx, "to.again"))
	s.sharing("to.again")

	names := []string{"to.new", "to.old", "to.signed", "to.again", "to.small", "to.late", "private", "No!", "to.new"}
	send := func(names []string, body []byte, want string) []client.FanoutResult {
		t.Helper()
		results, err := shop.Fanout(ctx, names, body, client.Key("k"), client.ContentType("a/b"))
		failed := slices.ContainsFunc(results, func(r client.FanoutResult) bool { return r.Err != nil })
		if got := fmt.Sprint(fanoutCodes(results)); got != want || (err != nil) != failed {
			t.Fatalf("%s, want %s: %v", got, want, err)
		}
		return results
	}
	r := send(names, body, "[stored stored stored stored too_large not_found permission_denied bad_request stored]")
	if !r[0].Shared || r[1].Shared || !r[2].Shared || r[0].Seq != 0 || r[0].ID == r[2].ID {
		t.Errorf("%+v", r[:3])
	}

	// Another process completes it, though a mailbox takes another form by now.
	s.sharing("to.late")
	try(s.owner.SetMailbox(ctx, "to.old", opens)).in(t)
	try(s.owner.SetMailbox(ctx, "to.small", client.MaxBytesSetting(15_000))).in(t)
	shop = s.connect("shop", local.Service)
	send(names[:6], body, "[duplicate duplicate duplicate duplicate stored stored]")
	send(names[:1], []byte("other"), "[id_conflict]")

	// A full mailbox holds up no other, and gets the message once it has room.
	next, ended := sealed(10_000), make(chan error)
	go func() { ended <- try(shop.Fanout(ctx, names[:6], next)).err }()
	for _, name := range []string{"to.new", "to.old", "to.signed", "to.again", "to.late"} {
		s.takes(name, body, next)
	}
	m := s.lease("to.small", 1)[0]
	if check(t, m.Ack(ctx)); m.Sender != "shop" || m.ContentType != "a/b" {
		t.Errorf("from %s, of type %s", m.Sender, m.ContentType)
	}
	check(t, <-ended)
	s.takes("to.small", next)

	later := try(shop.Fanout(ctx, names[:3], body, client.After(100*time.Millisecond), client.TTL(time.Hour))).in(t)
	if s.takes("to.signed", body); later[2].Due.IsZero() {
		t.Error("the message had no delay")
	}
	try(s.owner.CreateMailbox(ctx, "to.packed", client.With(client.OpensSetting(client.OpensAll)))).in(t)
	text := bytes.Repeat(body[:1000], 10)
	r, _ = shop.Fanout(ctx, []string{"to.packed", "to.signed"}, text, client.Compress())
	s.takes("to.signed", text)
	if s.takes("to.packed", text); !r[0].Shared || r[0].SealedBytes > 2000 || r[1].SealedBytes < len(text) {
		t.Errorf("compressed: %+v", r)
	}
	over, cancel := context.WithCancel(ctx)
	cancel()
	for want, wrong := range map[client.Code]got[[]client.FanoutResult]{
		client.CodeKeyChanged: try(shop.Fanout(ctx, names[2:3], body, client.Owner("another"))),
		client.CodeTooLarge:   try(shop.Fanout(ctx, slices.Repeat(names[2:3], 1001), body)),
		client.CodeBadRequest: try(shop.Fanout(ctx, names[2:3], body, client.Key(""))),
		client.CodeClosed:     try(new(client.Client).Fanout(ctx, names[2:3], body)),
		client.CodeTimeout:    try(shop.Fanout(over, names[2:3], body)),
	} {
		if fanoutCodes(wrong.value)[0] != want {
			t.Errorf("%v, want %s", wrong.err, want)
		}
	}
	s.takes("to.signed")
}

func TestFanoutOnTheWire(t *testing.T) { simulate(t, testFanoutOnTheWire) }

func testFanoutOnTheWire(t *testing.T) {
	c := startCluster(t, 1, 2, func(o *broker.Options) { o.BodyBytes = 4096 })
	c.awaitLevel(t)
	c.grant(t, "ada", wire.ActionManage, "ada.>")
	in := map[uint16][]wire.MailboxRef{}
	for i := 0; len(in[1]) < 2 || len(in[2]) == 0; i++ {
		name := fmt.Sprint("ada.", i)
		in[c.groupOf(name)] = append(in[c.groupOf(name)], c.mailbox(t, "ada", name))
	}
	a, b := in[1][0], in[1][1]
	old := c.dial(t, "n1", "ada")
	conn := c.dial(t, "n1", "ada", func(h *wire.Hello) { h.Capabilities |= wire.ClientShared })
	want := func(m *wire.Fanout, codes ...wire.Code) {
		t.Helper()
		for i, r := range retry[*wire.FanoutReply](t, conn, m).Results {
			if r.Code != codes[i] {
				t.Errorf("mailbox %d: %v, want %v", i, r.Code, codes[i])
			}
		}
	}
	refused(t, conn.call(fanoutTo(sealed(50), a, a)), wire.CodeBadRequest)
	refused(t, conn.call(fanoutTo(sealed(50), a, in[2][0])), wire.CodeBadRequest)
	want(fanoutTo(sealed(200_000), a), wire.CodeTooLarge)
	m := fanoutTo(sealed(3000), a, wire.MailboxRef{Slot: a.Slot, ID: random16()}, b)
	m.Sends[0].Items[0].Header.NotAfterMinutes += 60
	want(m, wire.CodeClockSkew, wire.CodeMailboxGone, wire.CodeOK)
	m.Sends[0].Items[0].Header.NotAfterMinutes -= 60
	want(m, wire.CodeOK, wire.CodeMailboxGone, wire.CodeOK)

	if d := expect[*wire.Deliver](t, old.call(pull(a))); !bytes.Equal(d.Items[0].Sealed, m.Sends[0].Items[0].Sealed) {
		t.Error("a client that knows no shared bodies has got more than the own part")
	}
	d := expect[*wire.Deliver](t, conn.call(pull(b)))
	if len(d.Items) != 1 || !bytes.Equal(d.Items[0].Sealed, slices.Concat(m.Sends[2].Items[0].Sealed, m.Shared)) {
		t.Errorf("%d messages, or not both parts", len(d.Items))
	}

	limit := &wire.GrantAdd{Subject: "ada", Actions: wire.ActionSend, Resource: "ada.>"}
	limit.SetLimits(wire.GrantLimits{Bytes: wire.Rate{Count: 5000, PerSeconds: 86400}})
	retry[*wire.GrantAddReply](t, c.leader(t, "operator/admin", 0), limit)
	want(fanoutTo(sealed(3000), a, b), wire.CodeOK, wire.CodeRateLimited)
}

// The first message of a new sender has more session headers than a frame holds. The largest body leaves room for the
// own parts of only half of the mailboxes.
func TestFanoutToAThousand(t *testing.T) { simulate(t, testFanoutToAThousand) }

func testFanoutToAThousand(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	s := newSite(t, 1, 1)
	time.Sleep(2 * time.Second) // Until a node has first measured its shared bodies, it counts one for each mailbox.
	var names []string
	for i := range wire.FanoutMailboxes {
		names = append(names, fmt.Sprint("to.", i))
	}
	s.sharing(names...)
	s.grant(t, "shop", wire.ActionSend, "to.>")
	shop, before := s.connect("shop", local.Service), int64(0)
	var bodies [][]byte
	for _, step := range []struct{ size, times int64 }{{800 << 10, 1}, {800 << 10, 1}, {1 << 20, 2}} {
		body := sealed(int(step.size))
		try(shop.Fanout(t.Context(), names, body)).in(t)
		found := try(s.node("n1").CheckBodies(t.Context())).in(t)
		if (found.Bytes-before)/step.size != step.times || found.Missing > 0 {
			t.Errorf("%d bytes were stored, and %d bodies are missing", found.Bytes-before, found.Missing)
		}
		if live := int64(s.node("n1").Metric("sealmq_live_bytes", "")); live != found.Bytes {
			t.Errorf("the node counts %d live bytes, and has %d", live, found.Bytes)
		}
		bodies, before = append(bodies, body), found.Bytes
	}
	s.takes(names[0], bodies...)
	s.takes(names[999], bodies...)
}

func withBriefSegments(o *broker.Options) {
	withSmallJournal(o)
	o.Testing.SegmentAge = time.Second
}

// outlastSegments keeps the only node busy until all segments that it has now are gone.
func (s *site) outlastSegments() {
	s.create("busy")
	segments := s.segments(s.t, "n1")
	eventually(s.t, "the end of the segments", func() bool {
		s.send("busy", 0, 1, 30_000)
		s.consume("busy", 1)
		return s.segments(s.t, "n1")[0] > segments[len(segments)-1]
	})
}

// A shared body that no node can read is found, and a restore brings back no own part without it.
func TestDamagedSharedBody(t *testing.T) { simulate(t, testDamagedSharedBody) }

func testDamagedSharedBody(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 1, 1, withBriefSegments)
	names := s.sharing("a", "b")
	s.share(names, 1000)
	whole := s.share(names, 1000)
	s.outlastSegments()
	check(t, errors.Join(s.node("n1").SpoilRelocated(), s.stop(), s.start("n1")))
	if missing, lost := s.absent(t, "n1"), s.backUp().Lost; missing != 1 || lost != 1 {
		t.Errorf("%d bodies are missing on the disk, and %d in the backup", missing, lost)
	}
	next, _ := s.lose()
	if n := next.absent(t, "n1"); n > 0 {
		t.Errorf("%d bodies are missing after the restore", n)
	}
	next.takes("a", whole)
	next.takes("b", whole)
}

// The node itself relocates and sweeps. The first recipients are done before the bodies are relocated, and after.
func TestSharedBodyOutlivesRelocationAndSweep(t *testing.T) {
	simulate(t, testSharedBodyOutlivesRelocationAndSweep)
}

func testSharedBodyOutlivesRelocationAndSweep(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 1, 1, withBriefSegments)
	names := s.sharing("a", "b", "c", "d", "e")
	var bodies [][]byte
	for range 10 {
		bodies = append(bodies, s.share(names, 100_000))
	}
	s.takes("a", bodies...)
	s.takes("a", s.share(names[:1], 100_000))
	s.outlastSegments()
	found := try(s.node("n1").CheckBodies(t.Context())).in(t)
	eventually(t, "live bytes without the body that has gone", func() bool {
		return int64(s.node("n1").Metric("sealmq_live_bytes", "")) == found.Bytes
	})
	s.takes("b", bodies...)
	check(t, s.owner.DeleteMailbox(t.Context(), "c"))
	try(s.admin.EraseMailbox(t.Context(), "e")).in(t)
	check(t, s.node("n1").Sweep(t.Context()))
	s.node("n1").FlushStores(t)
	s.kill()
	check(t, s.start("n1"))
	if n := s.node("n1").RelocatedShared(t); n < len(bodies) {
		t.Fatalf("%d shared bodies are relocated", n)
	}
	s.takes("d", bodies...)
	eventually(t, "a sweep", func() bool { return s.node("n1").RelocatedShared(t) == 0 })
	s.logs.errors(t)
}

// The leader is lost in the middle of fan-outs, and comes back without its data.
func TestSharedBodyOutlivesLeaderAndSeed(t *testing.T) {
	simulate(t, testSharedBodyOutlivesLeaderAndSeed)
}

func testSharedBodyOutlivesLeaderAndSeed(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 3, 1)
	names, lost := s.sharing("a", "b", "c"), s.leaderOf(t, 1)
	var bodies [][]byte
	var killing sync.WaitGroup
	for i := range 30 {
		if bodies = append(bodies, s.share(names, 20_000)); i == 10 {
			killing.Go(func() { s.kill(lost) })
		}
	}
	killing.Wait()
	s.takes("a", bodies...)
	check(t, s.owner.DeleteMailbox(t.Context(), "c"))
	check(t, files.RemoveAll(s.nodes[lost].DataDir))
	try(broker.Reseed(s.nodes[lost])).in(t)
	check(t, s.start(lost))
	eventually(t, "all bodies", func() bool { return s.node(lost).Missing() == 0 && s.node(lost).HasVotes() })
	found := try(s.node(lost).CheckBodies(t.Context())).in(t)
	if n := s.node(lost).RelocatedShared(t); found.Missing > 0 || found.Messages != 30 || n != 30 {
		t.Fatalf("%d shared bodies have come: %+v", n, found)
	}
	s.takes("b", bodies...)
}

func TestSharedBodyOutlivesBackupAndExport(t *testing.T) {
	simulate(t, testSharedBodyOutlivesBackupAndExport)
}

func testSharedBodyOutlivesBackupAndExport(t *testing.T) {
	testkit.NotUnderRace(t)
	var full fullDisk
	s, ctx := newSite(t, 1, 1, full.install), t.Context()
	names := s.sharing("acked", "erased", "dead", "moved")
	try(s.owner.SetMailbox(ctx, "dead", client.FailuresSetting(1))).in(t)
	first := s.share(names, 300_000)
	s.backUp()
	second := s.share(names, 300_000)
	s.share(names[:1], 1000)
	check(t, s.lease("dead", 1)[0].Nack(ctx, client.Fail(1)))
	_, goOn := s.stalled()
	s.consume("acked", 3) // the backup has their rows, and will lack bodies
	full.Store(true)
	eventually(t, "a full disk", func() bool { return s.node("n1").node.FullMember() != "" })
	s.relocateAll()
	time.Sleep(30 * time.Second) // The idle node empties its caches.
	check(t, goOn())
	try(s.admin.EraseMailbox(ctx, "erased")).in(t)
	eventually(t, "the ledger", func() bool { return try(s.admin.Backups(ctx)).in(t).LedgerShipped == 1 })
	size := int64(0)
	check(t, files.WalkDir(s.offsite, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			size += try(e.Info()).in(t).Size()
		}
		return nil
	}))
	if size > 900_000 {
		t.Errorf("the backups take %d bytes", size)
	}

	next, result := s.lose()
	if result.Done != 2 || result.Expired != 0 {
		t.Errorf("%+v", result)
	}
	next.takes("acked", first) // its own part is in an object of the first backup
	next.takes("dead", second)
	var file bytes.Buffer
	only := client.TransferOptions{Mailboxes: []string{"moved"}}
	try(next.owner.Export(ctx, &file, only)).in(t)
	check(t, next.owner.DeleteMailbox(ctx, "moved"))
	check(t, next.node("n1").Sweep(ctx))
	for dead, err := range next.owner.DeadMessages(ctx, client.DeadFilter{Mailbox: "dead"}) {
		check(t, errors.Join(err, try(next.owner.RequeueDead(ctx, "dead", dead.Seq)).err))
	}
	next.takes("dead", first)
	if check(t, next.node("n1").Sweep(ctx)); next.node("n1").RelocatedShared(t) > 0 {
		t.Error("a shared body outlives its last message")
	}

	var unpacked [][]byte
	check(t, client.Unpack(ctx, client.FromContext(filepath.Join(s.ids, siteOwner+".toml")),
		bytes.NewReader(file.Bytes()), only, func(u *client.Unpacked) error {
			unpacked = append(unpacked, u.Body)
			return u.Err
		}))
	if !slices.EqualFunc(unpacked, [][]byte{first, second}, bytes.Equal) {
		t.Error("the export has other bodies")
	}
	other := &site{t: t, ids: s.ids, cluster: startCluster(t, 1, 1, nil)}
	other.grant(t, siteOwner, wire.ActionManage, ">")
	other.owner = other.connect(siteOwner, local.Service)
	try(other.owner.Import(ctx, bytes.NewReader(file.Bytes()), only)).in(t)
	other.takes("moved", first, second)
}
