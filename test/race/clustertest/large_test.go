package clustertest

import (
	"io"
	"os"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

// A node that has lost its disk gets the pieces of messages and of uploads, and an erasure takes them away again.
func TestPiecesInSeedAndErasure(t *testing.T) { Simulate(t, testPiecesInSeedAndErasure) }

func testPiecesInSeedAndErasure(t *testing.T) {
	s, ctx, body := NewSite(t, 3, 1, WithSmallPieces), t.Context(), Sealed(10*SmallPiece)
	kept, erased := s.LargeBox(t, "kept"), s.LargeBox(t, "erased")
	for _, b := range []LargeBox{kept, erased} {
		b.Send(body, os.ErrClosed, client.Key("k")).Fails(t, client.CodeBadRequest)
		b.Send(body[1:], io.EOF).In(t)
	}
	lost := s.LeaderOf(t, 1)
	s.Kill(lost)
	Check(t, files.RemoveAll(s.Nodes[lost].DataDir))
	Try(broker.Reseed(s.Nodes[lost])).In(t)
	Check(t, s.Start(lost))
	seeded := s.Node(lost)
	Eventually(t, "all bodies", func() bool { return seeded.Missing() == 0 && seeded.HasVotes() })
	found, want := Try(seeded.CheckBodies(ctx)).In(t), int64(kept.Show().Bytes+erased.Show().Bytes)
	if found.Missing > 0 || found.Bytes != want || len(seeded.Relocated(t)) < 30 {
		t.Fatalf("%+v, want %d bytes", found, want)
	}

	m := erased.Next()
	Try(admin.New(s.Admin).EraseMailbox(ctx, erased.Name)).In(t)
	if kept.Send(body, io.EOF, client.Key("k")).In(t).Resumed == 0 {
		t.Error("the upload began anew")
	}
	kept.Drain(body[1:], body)
	Eventually(t, "the end of all pieces", func() bool {
		Check(t, seeded.Sweep(ctx))
		return len(seeded.Relocated(t)) == 0 && seeded.Metric("sealmq_live_bytes", "") == 0
	})
	ReadBody(ctx, m).Fails(t, client.CodeMailboxGone)
}
