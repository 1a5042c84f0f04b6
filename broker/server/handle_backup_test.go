package server

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/wire"
)

type kitsNoted struct {
	opened
	digests chan [32]byte
}

func (kitsNoted) Status() node.BackupStatus { return node.BackupStatus{Backups: new(machine.Backups)} }

func (k kitsNoted) NoteKit(_ context.Context, _ int64, digest [32]byte) error {
	k.digests <- digest
	return nil
}

// The frame reader overwrites a payload with the next frame, while the request is still served in the background.
func TestBackupRequestOutlivesItsFrame(t *testing.T) {
	n := newFakeNode(t)
	s, kits := n.server(), kitsNoted{digests: make(chan [32]byte, 1)}
	s.o.Backups = kits
	c := connOf(t, s, "operator/admin")
	c.out.open(io.Discard, c.closeNow)
	defer hangUp(c)

	var m wire.BackupVerified
	kit := wire.BackupKit{MadeMillis: 1, Digest: [32]byte{1, 2, 3}}
	m.SetKit(kit)
	payload := m.Append(nil)
	if err := c.dispatch(m.Type(), 1, payload); err != nil {
		t.Fatal(err)
	}
	clear(payload)
	for c.inFlight.Load() > 0 {
		time.Sleep(time.Millisecond)
	}
	if len(kits.digests) == 0 || <-kits.digests != kit.Digest {
		t.Error("the recovery kit was not recorded as it was sent")
	}
}
