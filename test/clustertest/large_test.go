package clustertest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

const smallPiece = 4 << 10

func withSmallPieces(o *broker.Options) { o.BodyBytes = smallPiece }

// largeBox is a mailbox that takes large messages, as its owner sees it.
type largeBox struct {
	t    *testing.T
	c    *client.Client
	name string
}

func (s *site) largeBox(t *testing.T, name string, settings ...client.Setting) largeBox {
	settings = append(settings, client.OpensSetting(client.OpensAll))
	try(s.owner.CreateMailbox(t.Context(), name, client.With(settings...))).in(t)
	return largeBox{t, s.owner, name}
}

// send sends a body as a stream of unknown length, which ends with the error end.
func (b largeBox) send(body []byte, end error, opts ...client.SendOption) got[client.Uploaded] {
	stream := iotest.DataErrReader(io.MultiReader(bytes.NewReader(body), iotest.ErrReader(end)))
	return try(b.c.SendReader(b.t.Context(), b.name, stream, opts...))
}

func (b largeBox) show() client.Mailbox { return try(b.c.ShowMailbox(b.t.Context(), b.name)).in(b.t) }

func (b largeBox) next(opts ...client.ReceiveOption) *client.Message {
	b.t.Helper()
	return try(b.c.Receive(b.t.Context(), b.name, append(opts, client.Large(), client.Wait(patience))...)).in(b.t)[0]
}

func readBody(ctx context.Context, m *client.Message) got[[]byte] {
	body := m.Open(ctx)
	defer body.Close()
	return try(io.ReadAll(body))
}

// drain receives these bodies, after which nothing must be left.
func (b largeBox) drain(bodies ...[]byte) {
	b.t.Helper()
	for _, want := range bodies {
		m := b.next()
		if got := readBody(b.t.Context(), m).in(b.t); !bytes.Equal(got, want) || m.Size() != int64(len(want)) {
			b.t.Fatalf("another body of %d bytes for one of %d", len(got), len(want))
		}
		check(b.t, m.Ack(b.t.Context()))
	}
	if left := b.show(); left.Bytes+left.Pieces > 0 {
		b.t.Fatalf("left: %+v", left)
	}
}

func (g got[T]) fails(t *testing.T, code client.Code) {
	t.Helper()
	if e, ok := errors.AsType[*client.Error](g.err); !ok || e.Code != code || e.Outcome != client.Definite {
		t.Fatalf("%v, want %s", g.err, code)
	}
}

// midway is a part of a stream that has no bytes, and does something.
type midway func()

func (do midway) Read([]byte) (int, error) { do(); return 0, io.EOF }

func TestLargeBodies(t *testing.T) {
	testkit.NotUnderRace(t)
	t.Parallel()
	body := sealed(20 * smallPiece)
	run := func(name string, test func(*testing.T, context.Context, *site)) {
		simulateSubtest(t, name, func(t *testing.T) { test(t, t.Context(), newSite(t, 1, 1, withSmallPieces)) })
	}

	run("every length, in order", func(t *testing.T, ctx context.Context, s *site) {
		b := s.largeBox(t, "lengths")
		bodies := [][]byte{body, nil, body[:smallPiece+1], body[:smallPiece], body[:3*smallPiece-1]}
		for _, body := range bodies {
			b.send(body, io.EOF).in(t)
		}
		b.drain(bodies...)
	})
	run("a sender that fails leaves nothing", func(t *testing.T, ctx context.Context, s *site) {
		b := s.largeBox(t, "failing", client.MaxBytesSetting(15*smallPiece))
		b.send(body[:9*smallPiece], io.ErrUnexpectedEOF).fails(t, client.CodeBadRequest)
		b.send(body, io.EOF, client.Key("k")).fails(t, client.CodeTooLarge)
		before := b.show().NextSeq
		try(b.c.SendReader(ctx, b.name, bytes.NewReader(body))).fails(t, client.CodeTooLarge)
		b.send(body, io.EOF, client.TTL(time.Second)).fails(t, client.CodeBadRequest)
		if b.drain(); b.show().NextSeq != before {
			t.Error("pieces were sent of what could not be stored")
		}
	})
	run("resumed", func(t *testing.T, ctx context.Context, s *site) {
		b, changed := s.largeBox(t, "resumed"), slices.Clone(body)
		changed[5*smallPiece+9]++
		for key, c := range map[string]struct {
			body   []byte
			pieces int64
		}{"same": {body, -1}, "changed": {changed, 5}, "shorter": {body[:3*smallPiece], 3}, "other": {body[1:], 0}} {
			b.send(body[:15*smallPiece], os.ErrClosed, client.Key(key)).fails(t, client.CodeBadRequest)
			if box := b.show(); box.Ready > 0 || box.UploadBytes != box.Bytes {
				t.Fatalf("half a message: %+v", box)
			}
			sent := b.send(c.body, io.EOF, client.Key(key)).in(t)
			if n := sent.Resumed / smallPiece; n != c.pieces && (c.pieces >= 0 || n < 10) {
				t.Errorf("%s: %+v", key, sent)
			}
			if again := b.send(c.body, io.EOF, client.Key(key)).in(t); !again.Duplicate || again.ID != sent.ID {
				t.Errorf("%s, again: %+v", key, again)
			}
			b.send(body[2:], io.EOF, client.Key(key)).fails(t, client.CodeIDConflict)
			b.drain(c.body)
		}
	})
	run("two senders with one key do not mix", func(t *testing.T, ctx context.Context, s *site) {
		b := s.largeBox(t, "rivals")
		rival := midway(func() { b.send(body[1:], os.ErrClosed, client.Key("k")) })
		stream := io.MultiReader(bytes.NewReader(body), rival, bytes.NewReader(body))
		try(b.c.SendReader(ctx, b.name, stream, client.Key("k"))).fails(t, client.CodePreconditionFailed)
		b.send(body[1:], io.EOF, client.Key("k")).in(t)
		b.drain(body[1:])
	})
	run("delayed, released, dead and requeued", func(t *testing.T, ctx context.Context, s *site) {
		b := s.largeBox(t, "again", client.FailuresSetting(1))
		b.send(body, io.EOF, client.After(100*time.Millisecond), client.ContentType("a/b")).in(t)
		first := b.next()
		check(t, first.Nack(ctx, client.Release()))
		m := b.next()
		readBody(ctx, first).fails(t, client.CodeLeaseLost)
		handle := try(wire.ParseHandle(m.Handle())).in(t)
		s.grant(t, "eve", wire.ActionReceive, b.name)
		get := &wire.PieceGet{Mailbox: handle.Mailbox, Lease: handle.Lease, Seq: handle.Seq}
		refused(t, s.leading(t, "eve", b.name).call(get), wire.CodeLeaseLost)
		if check(t, m.Nack(ctx, client.Fail(1))); b.show().Dead != 1 || m.ContentType != "a/b" {
			t.Fatalf("%+v, %+v", m, b.show())
		}
		try(b.c.RequeueDead(ctx, b.name, m.Seq)).in(t)
		b.drain(body)
	})
	run("only for receivers that ask", func(t *testing.T, ctx context.Context, s *site) {
		b := s.largeBox(t, "unasked")
		b.send(body, io.EOF).in(t)
		if try(b.c.Receive(ctx, b.name)).fails(t, client.CodeTooLarge); b.show().Parked != 1 {
			t.Errorf("%+v", b.show())
		}
	})
	run("competing receivers of a full mailbox", func(t *testing.T, ctx context.Context, s *site) {
		b, came := s.largeBox(t, "full.a", client.MaxBytesSetting(30*smallPiece)), make(chan []byte, 99)
		b.send(body, io.EOF).in(t)
		b.send(body[1:], io.EOF, client.Key("k"), client.PieceTimeout(time.Second))
		for _, from := range []string{b.name, b.name, "full.*"} {
			go b.c.Work(t.Context(), from, func(ctx context.Context, m *client.Message) error {
				came <- readBody(ctx, m).value
				return nil
			}, client.Large())
		}
		b.send(body[1:], io.EOF, client.Key("k")).in(t)
		b.send(body[2:], io.EOF).in(t)
		for i := range 3 {
			if !bytes.Equal(<-came, body[i:]) {
				t.Errorf("body %d differs", i)
			}
		}
	})
	run("short pieces wait for room as long as the first one", func(t *testing.T, ctx context.Context, s *site) {
		b := s.largeBox(t, "waiting", client.MaxMessagesSetting(1))
		b.send(nil, io.EOF).in(t)
		refusals := func() float64 { return s.node("n1").Metric("sealmq_errors_total", "full") }
		before, ended := refusals(), make(chan error, 1)
		go func() { ended <- b.send(body, io.EOF).err }()
		eventually(t, "five attempts", func() bool { return refusals() >= before+5 })
		check(t, b.next().Ack(ctx))
		check(t, <-ended)
		b.drain(body)
	})
	run("compressed", func(t *testing.T, ctx context.Context, s *site) {
		b, text := s.largeBox(t, "compressed"), bytes.Repeat([]byte("order 17, "), 4000)
		for key, body := range map[string][]byte{"small": text[:4000], "large": text} {
			if sent := b.send(body, io.EOF, client.Compress(), client.Key(key)).in(t); sent.SealedBytes > len(body)/10 {
				t.Errorf("%s: %+v", key, sent)
			}
			if sent := b.send(body, io.EOF, client.Key(key)).in(t); !sent.Duplicate {
				t.Errorf("%s is another message without compression", key)
			}
			b.drain(body)
		}
		try(b.c.SetMailbox(ctx, b.name, client.OpensSetting(0))).in(t)
		if sent := b.send(text[:4000], io.EOF, client.Compress()).in(t); sent.SealedBytes < 4000 {
			t.Errorf("compressed for a mailbox that does not open that: %+v", sent)
		}
		b.send(body, io.EOF).fails(t, client.CodeTooLarge)
	})
	run("export and import", func(t *testing.T, ctx context.Context, s *site) {
		b, o := s.largeBox(t, "moved"), client.TransferOptions{Mailboxes: []string{"moved"}}
		between := midway(func() { b.send(body[1:], io.EOF).in(t) })
		stream := io.MultiReader(bytes.NewReader(body[:50_000]), between, bytes.NewReader(body[50_000:]))
		try(b.c.SendReader(ctx, b.name, stream)).in(t)
		var file bytes.Buffer
		out := try(b.c.Export(ctx, &file, o)).in(t)
		check(t, b.c.DeleteMailbox(ctx, b.name))
		if in := try(b.c.Import(ctx, bytes.NewReader(file.Bytes()), o)).in(t); in[0] != out[0] || in[0].Messages != 2 {
			t.Errorf("%+v became %+v", out, in)
		}
		b.drain(body[1:], body)
	})
}

// Pieces outlast the leader while they are sent and while they are read, their segment of the journal, and the cluster.
func TestPiecesSurvive(t *testing.T) { simulate(t, testPiecesSurvive) }

func testPiecesSurvive(t *testing.T) {
	testkit.NotUnderRace(t)
	relocating := func(o *broker.Options) { o.Testing.SegmentAge = 3 * time.Second }
	s := newSite(t, 3, 1, withSmallPieces, withSmallJournal, relocating)
	ctx, half := t.Context(), sealed(10*smallPiece)
	b, body := s.largeBox(t, "box"), slices.Concat(half, half)
	failover := midway(func() {
		leader := s.leaderOf(t, 1)
		s.kill(leader)
		check(t, s.start(leader))
	})
	try(b.c.SendReader(ctx, "box", io.MultiReader(bytes.NewReader(half), failover, bytes.NewReader(half)))).in(t)
	r := b.next(client.Lease(time.Hour)).Open(ctx)
	defer r.Close()
	if !bytes.Equal(try(io.ReadAll(io.MultiReader(io.LimitReader(r, 9999), failover, r))).in(t), body) {
		t.Fatal("another body")
	}
	unfinished := s.largeBox(t, "unfinished")
	unfinished.send(half, os.ErrClosed, client.Key("k")).fails(t, client.CodeBadRequest)
	s.create("busy")
	last := map[string]string{}
	for _, name := range s.names {
		last[name] = slices.Max(s.segments(t, name))
	}
	s.send("busy", 0, 4*smallSegment/smallPiece, smallPiece/2)
	for name, segment := range last {
		eventually(t, "the segments to go", func() bool { return s.segments(t, name)[0] > segment })
	}
	s.backUp()
	s.kill()
	next, _ := s.restore(s.restoreOptions(1))
	o := next.nodes["n1"]
	withSmallPieces(&o)
	next.nodes["n1"] = o
	next.open("n1")
	b.c, unfinished.c = next.owner, next.owner
	if b.drain(body); unfinished.send(body, io.EOF, client.Key("k")).in(t).Resumed == 0 {
		t.Error("the upload began anew")
	}
	unfinished.drain(body)
}

// A node that has lost its disk gets the pieces of messages and of uploads, and an erasure takes them away again.
func TestPiecesInSeedAndErasure(t *testing.T) { simulate(t, testPiecesInSeedAndErasure) }

func testPiecesInSeedAndErasure(t *testing.T) {
	s, ctx, body := newSite(t, 3, 1, withSmallPieces), t.Context(), sealed(10*smallPiece)
	kept, erased := s.largeBox(t, "kept"), s.largeBox(t, "erased")
	for _, b := range []largeBox{kept, erased} {
		b.send(body, os.ErrClosed, client.Key("k")).fails(t, client.CodeBadRequest)
		b.send(body[1:], io.EOF).in(t)
	}
	lost := s.leaderOf(t, 1)
	s.kill(lost)
	check(t, files.RemoveAll(s.nodes[lost].DataDir))
	try(broker.Reseed(s.nodes[lost])).in(t)
	check(t, s.start(lost))
	seeded := s.node(lost)
	eventually(t, "all bodies", func() bool { return seeded.Missing() == 0 && seeded.HasVotes() })
	found, want := try(seeded.CheckBodies(ctx)).in(t), int64(kept.show().Bytes+erased.show().Bytes)
	if found.Missing > 0 || found.Bytes != want || len(seeded.Relocated(t)) < 30 {
		t.Fatalf("%+v, want %d bytes", found, want)
	}

	m := erased.next()
	try(s.admin.EraseMailbox(ctx, erased.name)).in(t)
	if kept.send(body, io.EOF, client.Key("k")).in(t).Resumed == 0 {
		t.Error("the upload began anew")
	}
	kept.drain(body[1:], body)
	eventually(t, "the end of all pieces", func() bool {
		check(t, seeded.Sweep(ctx))
		return len(seeded.Relocated(t)) == 0 && seeded.Metric("sealmq_live_bytes", "") == 0
	})
	readBody(ctx, m).fails(t, client.CodeMailboxGone)
}

// Once the node's caches are full, neither it nor a client takes more memory for more of a body. The test is not
// parallel, because it looks at the heap of the process.
func TestLargeBodyTakesNoMoreMemory(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	const first, more = 24 << 20, 72 << 20
	s := &site{t: t, ids: tempDir(t)}
	s.cluster = startCluster(t, 1, 1, func(o *broker.Options) { o.MemoryBytes = 32 << 20 })
	s.grant(t, siteOwner, wire.ActionManage|wire.ActionSend, ">")
	s.owner = s.connect(siteOwner, local.Service)
	var heap []uint64
	look := midway(func() {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // the second one empties pools
		runtime.ReadMemStats(&stats)
		heap = append(heap, stats.HeapAlloc)
	})
	watched := func(r io.Reader) io.Reader {
		return io.MultiReader(io.LimitReader(r, first), look, io.LimitReader(r, more), look)
	}
	b := s.largeBox(t, "box")
	try(b.c.SendReader(t.Context(), b.name, watched(rand.NewChaCha8([32]byte{})))).in(t)
	body := b.next().Open(t.Context())
	defer body.Close()
	n := try(io.Copy(io.Discard, watched(body))).in(t)
	if t.Logf("the heap while sending and reading: %v", heap); n != first+more || slices.Max(heap) > heap[0]+more/2 {
		t.Errorf("the heap grows with a body of %d bytes", n)
	}
}
