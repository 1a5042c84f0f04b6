package broker_test

import (
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/wire"
)

func TestImportPassesNoRightOrLimit(t *testing.T) {
	var free atomic.Int64
	free.Store(32 << 30)
	c := startCluster(t, 1, 1, func(o *broker.Options) {
		o.BodyBytes = 4096
		broker.Testing(o).DiskBytes = func(string) (int64, int64, error) { return 64 << 30, free.Load(), nil }
	})
	box := c.owned(t, "ada", "ada.box")
	c.grant(t, "bob", wire.AllActions&^wire.ActionPeek, "ada.>")
	owner, other, init := c.dial(t, "n1", "ada"), c.dial(t, "n1", "bob"), sessionHeader()
	of := func(kind wire.BodyType, sealedFor [16]byte, size int) *wire.Import {
		header := wire.ClearHeader{Type: kind, Epoch: 1, Session: wire.SessionID(sealedFor, init)}
		return &wire.Import{Mailbox: box, Source: [16]byte{1}, Inits: [][]byte{init}, Items: []wire.StoredItem{
			{Seq: 5, NotAfterMinutes: notAfter(), Body: append(wire.AppendClearHeader(nil, &header), sealed(size)...)},
		}}
	}
	good := of(wire.BodySealed, box.ID, 50)
	if reply := retry[*wire.ImportReply](t, owner, good); reply.Stored != 1 || reply.Through != 5 {
		t.Fatalf("%+v", reply)
	}
	refused(t, other.call(good), wire.CodePermissionDenied)
	refused(t, other.call(&wire.Peek{Mailbox: box, Before: 9}), wire.CodePermissionDenied)
	refused(t, owner.call(of(wire.BodyPlain, box.ID, 50)), wire.CodeBadRequest)
	refused(t, owner.call(of(wire.BodySealed, random16(), 50)), wire.CodeBadRequest)
	refused(t, owner.call(of(wire.BodySealed, box.ID, 200_000)), wire.CodeTooLarge)
	free.Store(1 << 30)
	eventually(t, "a full disk", func() bool {
		f, failed := owner.call(good).(*wire.Failure)
		return failed && f.Code == wire.CodeFull
	})
	if left := expect[*wire.PeekReply](t, owner.call(&wire.Peek{Mailbox: box, Before: 9})); len(left.Items) != 1 {
		t.Errorf("%d messages after all these repeats", len(left.Items))
	}
}
