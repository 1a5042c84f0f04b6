package node

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// cancelOn is a log that cancels a context when it gets a message.
type cancelOn struct {
	slog.Handler
	message string
	cancel  func()
}

func (cancelOn) Enabled(context.Context, slog.Level) bool { return true }

func (c cancelOn) Handle(_ context.Context, r slog.Record) error {
	if r.Message == c.message {
		c.cancel()
	}
	return nil
}

func TestBusyNodeDrainsL0(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stopped := newLoneNode(t)
	stopped.log = slog.New(cancelOn{slog.DiscardHandler, "moved files out of L0", cancel})
	n := startOn(t, stopped, crashfs.New())
	const unusedGroup = 2
	b := n.stores.NewBatch(unusedGroup)
	defer b.Close()
	record := make([]byte, 40<<10) // A small store would have its files merged instead.
	rand.NewChaCha8([32]byte{}).Read(record)
	for number := range uint64(150) {
		b.PutKeyRecord(number, 1, record)
		b.PutKeyring(number, &storage.Keyring{Version: 1})
		if err := errors.Join(b.Commit(&storage.Marks{}, nil), n.stores.FlushOne(storage.State)); err != nil {
			t.Fatal(err)
		}
	}
	n.startTasks()
	for rng := rand.New(rand.NewPCG(1, 1)); ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		if err := n.fill(t.Context(), rng); err != nil {
			t.Error(err)
		}
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.Error("no file was moved")
	}
}
