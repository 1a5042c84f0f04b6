package clustertest

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// midway is a part of a stream that has no bytes, and does something.
type midway func()

func (do midway) Read([]byte) (int, error) { do(); return 0, io.EOF }

func TestLargeBodies(t *testing.T) {
	t.Parallel()
	body := Sealed(20 * SmallPiece)
	run := func(name string, test func(*testing.T, context.Context, *Site)) {
		SimulateSubtest(t, name, func(t *testing.T) { test(t, t.Context(), NewSite(t, 1, 1, WithSmallPieces)) })
	}

	run("every length, in order", func(t *testing.T, ctx context.Context, s *Site) {
		b := s.LargeBox(t, "lengths")
		bodies := [][]byte{body, nil, body[:SmallPiece+1], body[:SmallPiece], body[:3*SmallPiece-1]}
		for _, body := range bodies {
			b.Send(body, io.EOF).In(t)
		}
		b.Drain(bodies...)
	})
	run("a sender that fails leaves nothing", func(t *testing.T, ctx context.Context, s *Site) {
		b := s.LargeBox(t, "failing", client.MaxBytesSetting(15*SmallPiece))
		b.Send(body[:9*SmallPiece], io.ErrUnexpectedEOF).Fails(t, client.CodeBadRequest)
		b.Send(body, io.EOF, client.Key("k")).Fails(t, client.CodeTooLarge)
		before := b.Show().NextSeq
		Try(b.C.SendReader(ctx, b.Name, bytes.NewReader(body))).Fails(t, client.CodeTooLarge)
		b.Send(body, io.EOF, client.TTL(time.Second)).Fails(t, client.CodeBadRequest)
		if b.Drain(); b.Show().NextSeq != before {
			t.Error("pieces were sent of what could not be stored")
		}
	})
	run("resumed", func(t *testing.T, ctx context.Context, s *Site) {
		b, changed := s.LargeBox(t, "resumed"), slices.Clone(body)
		changed[5*SmallPiece+9]++
		for key, c := range map[string]struct {
			body   []byte
			pieces int64
		}{"same": {body, -1}, "changed": {changed, 5}, "shorter": {body[:3*SmallPiece], 3}, "other": {body[1:], 0}} {
			b.Send(body[:15*SmallPiece], os.ErrClosed, client.Key(key)).Fails(t, client.CodeBadRequest)
			if box := b.Show(); box.Ready > 0 || box.UploadBytes != box.Bytes {
				t.Fatalf("half a message: %+v", box)
			}
			sent := b.Send(c.body, io.EOF, client.Key(key)).In(t)
			if n := sent.Resumed / SmallPiece; n != c.pieces && (c.pieces >= 0 || n < 10) {
				t.Errorf("%s: %+v", key, sent)
			}
			if again := b.Send(c.body, io.EOF, client.Key(key)).In(t); !again.Duplicate || again.ID != sent.ID {
				t.Errorf("%s, again: %+v", key, again)
			}
			b.Send(body[2:], io.EOF, client.Key(key)).Fails(t, client.CodeIDConflict)
			b.Drain(c.body)
		}
	})
	run("two senders with one key do not mix", func(t *testing.T, ctx context.Context, s *Site) {
		b := s.LargeBox(t, "rivals")
		rival := midway(func() { b.Send(body[1:], os.ErrClosed, client.Key("k")) })
		stream := io.MultiReader(bytes.NewReader(body), rival, bytes.NewReader(body))
		Try(b.C.SendReader(ctx, b.Name, stream, client.Key("k"))).Fails(t, client.CodePreconditionFailed)
		b.Send(body[1:], io.EOF, client.Key("k")).In(t)
		b.Drain(body[1:])
	})
	run("delayed, released, dead and requeued", func(t *testing.T, ctx context.Context, s *Site) {
		b := s.LargeBox(t, "again", client.FailuresSetting(1))
		b.Send(body, io.EOF, client.After(100*time.Millisecond), client.ContentType("a/b")).In(t)
		first := b.Next()
		Check(t, first.Nack(ctx, client.Release()))
		m := b.Next()
		ReadBody(ctx, first).Fails(t, client.CodeLeaseLost)
		handle := Try(wire.ParseHandle(m.Handle())).In(t)
		s.Grant(t, "eve", wire.ActionReceive, b.Name)
		get := &wire.PieceGet{Mailbox: handle.Mailbox, Lease: handle.Lease, Seq: handle.Seq}
		Refused(t, s.Leading(t, "eve", b.Name).Call(get), wire.CodeLeaseLost)
		if Check(t, m.Nack(ctx, client.Fail(1))); b.Show().Dead != 1 || m.ContentType != "a/b" {
			t.Fatalf("%+v, %+v", m, b.Show())
		}
		Try(b.C.RequeueDead(ctx, b.Name, m.Seq)).In(t)
		b.Drain(body)
	})
	run("only for receivers that ask", func(t *testing.T, ctx context.Context, s *Site) {
		b := s.LargeBox(t, "unasked")
		b.Send(body, io.EOF).In(t)
		if Try(b.C.Receive(ctx, b.Name)).Fails(t, client.CodeTooLarge); b.Show().Parked != 1 {
			t.Errorf("%+v", b.Show())
		}
	})
	run("competing receivers of a full mailbox", func(t *testing.T, ctx context.Context, s *Site) {
		b, came := s.LargeBox(t, "full.a", client.MaxBytesSetting(30*SmallPiece)), make(chan []byte, 99)
		b.Send(body, io.EOF).In(t)
		b.Send(body[1:], io.EOF, client.Key("k"), client.PieceTimeout(time.Second))
		for _, from := range []string{b.Name, b.Name, "full.*"} {
			go b.C.Work(t.Context(), from, func(ctx context.Context, m *client.Message) error {
				came <- ReadBody(ctx, m).Value
				return nil
			}, client.Large())
		}
		b.Send(body[1:], io.EOF, client.Key("k")).In(t)
		b.Send(body[2:], io.EOF).In(t)
		for i := range 3 {
			if !bytes.Equal(<-came, body[i:]) {
				t.Errorf("body %d differs", i)
			}
		}
	})
	run("short pieces wait for room as long as the first one", func(t *testing.T, ctx context.Context, s *Site) {
		b := s.LargeBox(t, "waiting", client.MaxMessagesSetting(1))
		b.Send(nil, io.EOF).In(t)
		refusals := func() float64 { return s.Node("n1").Metric("sealmq_errors_total", "full") }
		before, ended := refusals(), make(chan error, 1)
		go func() { ended <- b.Send(body, io.EOF).Err }()
		Eventually(t, "five attempts", func() bool { return refusals() >= before+5 })
		Check(t, b.Next().Ack(ctx))
		Check(t, <-ended)
		b.Drain(body)
	})
	run("compressed", func(t *testing.T, ctx context.Context, s *Site) {
		b, text := s.LargeBox(t, "compressed"), bytes.Repeat([]byte("order 17, "), 4000)
		for key, body := range map[string][]byte{"small": text[:4000], "large": text} {
			if sent := b.Send(body, io.EOF, client.Compress(), client.Key(key)).In(t); sent.SealedBytes > len(body)/10 {
				t.Errorf("%s: %+v", key, sent)
			}
			if sent := b.Send(body, io.EOF, client.Key(key)).In(t); !sent.Duplicate {
				t.Errorf("%s is another message without compression", key)
			}
			b.Drain(body)
		}
		Try(b.C.SetMailbox(ctx, b.Name, client.OpensSetting(0))).In(t)
		if sent := b.Send(text[:4000], io.EOF, client.Compress()).In(t); sent.SealedBytes < 4000 {
			t.Errorf("compressed for a mailbox that does not open that: %+v", sent)
		}
		b.Send(body, io.EOF).Fails(t, client.CodeTooLarge)
	})
	run("export and import", func(t *testing.T, ctx context.Context, s *Site) {
		b, o := s.LargeBox(t, "moved"), client.TransferOptions{Mailboxes: []string{"moved"}}
		between := midway(func() { b.Send(body[1:], io.EOF).In(t) })
		stream := io.MultiReader(bytes.NewReader(body[:50_000]), between, bytes.NewReader(body[50_000:]))
		Try(b.C.SendReader(ctx, b.Name, stream)).In(t)
		var file bytes.Buffer
		out := Try(b.C.Export(ctx, &file, o)).In(t)
		Check(t, b.C.DeleteMailbox(ctx, b.Name))
		if in := Try(b.C.Import(ctx, bytes.NewReader(file.Bytes()), o)).In(t); in[0] != out[0] || in[0].Messages != 2 {
			t.Errorf("%+v became %+v", out, in)
		}
		b.Drain(body[1:], body)
	})
}

// Pieces outlast the leader while they are sent and while they are read, their segment of the journal, and the cluster.
func TestPiecesSurvive(t *testing.T) { Simulate(t, testPiecesSurvive) }

func testPiecesSurvive(t *testing.T) {
	relocating := func(o *broker.Options) { o.Testing.SegmentAge = 3 * time.Second }
	s := NewSite(t, 3, 1, WithSmallPieces, WithSmallJournal, relocating)
	ctx, half := t.Context(), Sealed(10*SmallPiece)
	b, body := s.LargeBox(t, "box"), slices.Concat(half, half)
	failover := midway(func() {
		leader := s.LeaderOf(t, 1)
		s.Kill(leader)
		Check(t, s.Start(leader))
	})
	Try(b.C.SendReader(ctx, "box", io.MultiReader(bytes.NewReader(half), failover, bytes.NewReader(half)))).In(t)
	r := b.Next(client.Lease(time.Hour)).Open(ctx)
	defer r.Close()
	if !bytes.Equal(Try(io.ReadAll(io.MultiReader(io.LimitReader(r, 9999), failover, r))).In(t), body) {
		t.Fatal("another body")
	}
	unfinished := s.LargeBox(t, "unfinished")
	unfinished.Send(half, os.ErrClosed, client.Key("k")).Fails(t, client.CodeBadRequest)
	s.Create("busy")
	last := map[string]string{}
	for _, name := range s.Names {
		last[name] = slices.Max(s.Segments(t, name))
	}
	s.Send("busy", 0, 4*SmallSegment/SmallPiece, SmallPiece/2)
	for name, segment := range last {
		Eventually(t, "the segments to go", func() bool { return s.Segments(t, name)[0] > segment })
	}
	s.BackUp()
	s.Kill()
	next, _ := s.Restore(s.RestoreOptions(1))
	o := next.Nodes["n1"]
	WithSmallPieces(&o)
	next.Nodes["n1"] = o
	next.Open("n1")
	b.C, unfinished.C = next.Owner, next.Owner
	if b.Drain(body); unfinished.Send(body, io.EOF, client.Key("k")).In(t).Resumed == 0 {
		t.Error("the upload began anew")
	}
	unfinished.Drain(body)
}

// Once the node's caches are full, neither it nor a client takes more memory for more of a body. The test is not
// parallel, because it looks at the heap of the process.
func TestLargeBodyTakesNoMoreMemory(t *testing.T) {
	testkit.NotUnderRace(t)
	const first, more = 24 << 20, 72 << 20
	s := &Site{T: t, IDs: TempDir(t)}
	s.Cluster = StartCluster(t, 1, 1, func(o *broker.Options) { o.MemoryBytes = 32 << 20 })
	s.Grant(t, SiteOwner, wire.ActionManage|wire.ActionSend, ">")
	s.Owner = s.Connect(SiteOwner, pki.Service)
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
	b := s.LargeBox(t, "box")
	Try(b.C.SendReader(t.Context(), b.Name, watched(rand.NewChaCha8([32]byte{})))).In(t)
	body := b.Next().Open(t.Context())
	defer body.Close()
	n := Try(io.Copy(io.Discard, watched(body))).In(t)
	if t.Logf("the heap while sending and reading: %v", heap); n != first+more || slices.Max(heap) > heap[0]+more/2 {
		t.Errorf("the heap grows with a body of %d bytes", n)
	}
}
