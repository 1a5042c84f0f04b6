package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/bodies"
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/headers"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// An Extract reads one mailbox from a backup without a running node. Only the rows of that mailbox are written to disk.
// The mailbox's secret stays in memory, and bodies are read from the destination on demand.
type Extract struct {
	Backup  *backup.Opened
	Mailbox storage.Mailbox
	Secret  backup.Secret // secret of the mailbox, which also identifies its group
	Rows    storage.Reader
}

// ExtractedMessage is a message, or a piece of a large message, in an [Extract].
type ExtractedMessage struct {
	storage.Peeked
	// Record is the body record. It is nil if the message was acknowledged or deleted while the backup was running, or
	// if no node could read the body at that time.
	Record []byte
}

// Use sets Rows and calls fn. It creates temporary stores in the empty directory dir, which the caller must remove. The
// stores are encrypted with keys that exist only in memory, where root wraps them, so they are unreadable after the
// process exits.
func (x *Extract) Use(ctx context.Context, dir string, root atrest.Root, fn func() error) error {
	stores, err := datadir.ScratchStores(dir, root)
	if err != nil {
		return err
	}
	return runUntilFatal(ctx, func(ctx context.Context, fatal func(error)) error {
		stores.Fatal = fatal
		return x.withStores(ctx, stores, fn)
	})
}

// withStores writes the mailbox's rows to temporary stores, opens them as x.Rows, and calls fn.
func (x *Extract) withStores(ctx context.Context, o storage.Options, fn func() error) error {
	if err := x.writeMailboxRows(ctx, o); err != nil {
		return err
	}
	stores, err := storage.Open(o)
	if err != nil {
		return err
	}
	x.Rows = stores.Reader(x.Secret.Group)
	return cmp.Or(fn(), stores.Close())
}

// writeMailboxRows creates stores that have only the backup's rows of the extracted mailbox.
func (x *Extract) writeMailboxRows(ctx context.Context, o storage.Options) error {
	staged, err := storage.Stage(o, true)
	if err != nil {
		return err
	}
	defer staged.Close()
	graft, err := staged.Stores().Graft(x.Secret.Group)
	if err != nil {
		return err
	}
	var own []byte
	err = x.Backup.ReadRows(ctx, x.Secret.Group, func(page []byte) (err error) {
		own, err = storage.AppendMailboxRows(own[:0], page, x.Mailbox.Number)
		_, failed := graft.Add(storage.State, own)
		return cmp.Or(failed, err)
	})
	if err != nil && !errors.Is(err, storage.ErrStop) {
		return err
	}
	if err := graft.Finish(); err != nil {
		return err
	}
	return staged.Finish()
}

// Each calls fn for every message and piece of the mailbox, in stored order.
func (x *Extract) Each(ctx context.Context, fn func(*ExtractedMessage) error) error {
	entry := entryBodies{records: map[uint32][]byte{}}
	next, stop := iter.Pull(x.streamBodies(ctx, &entry.err))
	defer stop()
	entry.next = next
	retention := machine.RetentionOf(&x.Mailbox, 0) // The import decides which retained messages have ended.
	for after := uint64(0); ; {
		found, err := x.Rows.Peek(x.Mailbox.Number, after, storage.PageSeqs, retention)
		err = cmp.Or(err, context.Cause(ctx))
		if err != nil || len(found) == 0 {
			return err
		}
		for i := range found {
			m := ExtractedMessage{Peeked: found[i]}
			m.Record, err = entry.readRecord(&m.Address)
			if err != nil {
				return err
			}
			if err := fn(&m); err != nil {
				return err
			}
			after = m.Seq
		}
	}
}

// streamBodies iterates over the bodies in those objects of the backup that have any of the mailbox. It stores the
// error that ends the iteration in failed.
func (x *Extract) streamBodies(ctx context.Context, failed *error) iter.Seq[backup.Body] {
	needed := func(from, to uint64) (some bool, err error) {
		err = x.Rows.EachLive(from, to, func(*storage.Placed) { some = true })
		return some, err
	}
	return func(yield func(backup.Body) bool) {
		*failed = x.Backup.ReadSomeBodies(ctx, x.Secret.Group, needed, func(b backup.Body) error {
			if !yield(b) {
				return storage.ErrStop
			}
			return nil
		})
	}
}

// Header returns the header of a message's session as the sender supplied it, or nil if the backup does not contain it.
func (x *Extract) Header(m *ExtractedMessage, session [16]byte) ([]byte, error) {
	sealer := headers.NewSealer(extractedSecret{x.Rows, x.Secret.Key})
	found, err := sealer.ReadHeaders(&x.Mailbox, [][16]byte{session}, m.StoredMillis)
	return found[session], err
}

type extractedSecret struct {
	storage.Reader
	key [32]byte
}

func (s extractedSecret) MailboxKey([16]byte, uint32) ([32]byte, error) { return s.key, nil }

// entryBodies holds the bodies of one entry of the log at a time. That is enough for a mailbox: later messages never
// came in earlier entries, and a shared body is in the entry of its messages.
type entryBodies struct {
	next func() (backup.Body, bool)
	err  error // of next

	index   uint64
	records map[uint32][]byte // of that entry, by offset
	ahead   backup.Body       // the first that is not in records
}

// readRecord returns the body record at an address, nil if the backup does not have it.
func (e *entryBodies) readRecord(a *storage.Address) ([]byte, error) {
	if a.Shared.Length > 0 {
		ownAt, sharedAt := a.Parts()
		own, err := e.readRecord(&ownAt)
		if own == nil {
			return nil, err
		}
		shared, err := e.readRecord(&sharedAt)
		if shared == nil {
			return nil, err
		}
		return slices.Concat(own, shared), nil
	}
	if err := e.advanceTo(a.Index); err != nil {
		return nil, err
	}
	record, found := e.records[a.Offset]
	if found && bodies.Verify(record, a) != nil {
		return nil, fmt.Errorf("a message body is %w: it does not match its stored digest", backup.ErrDamaged)
	}
	return record, nil
}

// advanceTo reads ahead until it has the bodies of the entry with an index, and forgets those of earlier entries. The
// index must not decrease.
func (e *entryBodies) advanceTo(index uint64) error {
	if index < e.index {
		return fmt.Errorf("the rows of the mailbox are %w: its messages are out of order", backup.ErrDamaged)
	}
	if index > e.index {
		e.index = index
		clear(e.records)
	}
	for more := true; more && e.ahead.Index <= index; e.ahead, more = e.next() {
		if e.ahead.Index == index {
			e.records[e.ahead.Offset] = e.ahead.Record
		}
	}
	return e.err
}
