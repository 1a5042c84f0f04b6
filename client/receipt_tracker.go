package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// ReceiptTracker remembers which messages have not been confirmed by a receipt, also across restarts. Call
// [ReceiptTracker.Expect] before each send, pass each receipt to [ReceiptTracker.Note], and check
// [ReceiptTracker.Unconfirmed] regularly. It is safe for concurrent use, and several processes can share its directory
// or storage.
//
// Each change is one durable write of 1/256 of the list, so a tracker suits up to about 100,000 unconfirmed messages.
// Mailbox names and idempotency keys are stored unencrypted.
type ReceiptTracker struct {
	// RequireProof makes only signed receipts confirm a message. Set it before you use the tracker.
	RequireProof bool

	storage Storage
}

// Unconfirmed is a message for which no acknowledgement has been reported.
type Unconfirmed struct {
	Mailbox string
	Key     string // the idempotency key
	ID      MessageID
	Since   time.Time // when [ReceiptTracker.Expect] was first called for it
	// Outcome is what the cluster has last said about the message. It is empty if no receipt has arrived. The message
	// may then be waiting, may never have been sent, or may have been acknowledged with a receipt that was lost.
	Outcome ReceiptOutcome
}

// OpenReceiptTracker opens the tracker in dir, and creates the directory if necessary.
func OpenReceiptTracker(dir string) (*ReceiptTracker, error) {
	files, err := store.OpenDir(dir)
	if err != nil {
		return nil, errs.New(CodeConfig, err, "cannot open the receipt tracker")
	}
	return ReceiptTrackerIn(files), nil
}

// ReceiptTrackerIn returns a tracker that is kept in storage. The storage may also hold the identity's keys and pins.
func ReceiptTrackerIn(storage Storage) *ReceiptTracker { return &ReceiptTracker{storage: storage} }

// Expect records that c is about to send a message to mailbox with the options [Key](key) and [ReceiptTo]. Call it
// before the send, so that neither a crash nor a fast receipt can come in between. For a fan-out, call it for each
// mailbox.
//
// It is safe to repeat Expect while the message is unconfirmed. If the send then reports [Sent.Duplicate] for a message
// that was confirmed before, no further receipt arrives, and the message stays listed until you forget it.
func (t *ReceiptTracker) Expect(ctx context.Context, c *Client, mailbox, key string) error {
	if err := c.checkUsable(ctx); err != nil {
		return err
	}
	if key == "" || c.identity() == nil {
		return errs.New(CodeBadRequest, nil, "tracking a message requires an identity and an idempotency key")
	}
	box, err := c.mailbox(mailbox)
	if err != nil {
		return err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	// This asks for the mailbox's id without pinning its owner, which the send may have its own requirements for.
	var reply wire.ResolveReply
	if err := c.callSlot(ctx, box.slot, &wire.Resolve{Name: mailbox}, &reply); err != nil {
		return c.explainDenial(mailbox, wire.ActionSend, err)
	}
	now := c.now()
	u := Unconfirmed{Mailbox: mailbox, Key: key, ID: c.identity().DedupAt(now).KeyedID(reply.ID, key), Since: now}
	return t.editList(ctx, u.ID, func(list []Unconfirmed, i int) []Unconfirmed {
		if i < 0 {
			return append(list, u)
		}
		list[i].Outcome = "" // it is being sent again
		return list
	})
}

// Note records a receipt. An acknowledgement removes the message from the tracker. Any other outcome stays with the
// message until you call [ReceiptTracker.Forget]. Receipts for other messages are ignored.
//
// Note does not keep [Receipt.Proof], so store that first. If you need no proof, pass Note to [Client.WorkReceipts].
func (t *ReceiptTracker) Note(ctx context.Context, r *Receipt) error {
	if r == nil {
		return errs.New(CodeBadRequest, nil, "the receipt is nil")
	}
	return t.editList(ctx, r.ID, func(list []Unconfirmed, i int) []Unconfirmed {
		switch {
		case i < 0, r.Mailbox != list[i].Mailbox && (r.Proof != nil || r.Mailbox != ""):
		case r.Outcome == ReceiptAcknowledged && (r.Proof != nil || !t.RequireProof):
			return slices.Delete(list, i, i+1)
		case r.Outcome != ReceiptDead || list[i].Outcome == "": // a redelivered "dead" is older than the others
			list[i].Outcome = r.Outcome
		}
		return list
	})
}

// Forget removes a message from the tracker, for example after you have delivered it in another way.
func (t *ReceiptTracker) Forget(ctx context.Context, u Unconfirmed) error {
	return t.editList(ctx, u.ID, func(list []Unconfirmed, i int) []Unconfirmed {
		return slices.Delete(list, max(i, 0), i+1)
	})
}

// Unconfirmed returns the messages that are not confirmed, oldest first.
func (t *ReceiptTracker) Unconfirmed(ctx context.Context) (all []Unconfirmed, err error) {
	for shard := range 256 {
		list, _, err := t.load(ctx, byte(shard))
		if err != nil {
			return nil, err
		}
		all = append(all, list...)
	}
	slices.SortFunc(all, func(a, b Unconfirmed) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Mailbox, b.Mailbox))
	})
	return all, nil
}

// trackerName returns the name of the value that lists the messages whose id begins with shard.
func trackerName(shard byte) string { return fmt.Sprintf("receipts-%02x", shard) }

// load reads the list of the messages whose id begins with shard, and the version of that list.
func (t *ReceiptTracker) load(ctx context.Context, shard byte) (list []Unconfirmed, version string, err error) {
	switch {
	case ctx == nil:
		return nil, "", errs.NoContext()
	case t == nil || t.storage == nil:
		return nil, "", errs.New(CodeConfig, nil, "the receipt tracker has no storage: use OpenReceiptTracker")
	}
	value, version, err := t.storage.Load(ctx, trackerName(shard))
	if err == nil {
		list, err = parseTracked(value)
	}
	if err != nil {
		return nil, "", errs.New(CodeConfig, err, "cannot read %s of the receipt tracker", trackerName(shard))
	}
	return list, version, nil
}

// editList applies edit to the list that a message belongs in. edit gets the message's index, or -1. It is called again
// if another process has changed the list meanwhile.
func (t *ReceiptTracker) editList(ctx context.Context, id MessageID, edit func([]Unconfirmed, int) []Unconfirmed,
) error {
	for wait := (pace.Backoff{}); ; {
		list, version, err := t.load(ctx, id[0])
		if err != nil {
			return err
		}
		next := edit(slices.Clone(list), slices.IndexFunc(list, func(u Unconfirmed) bool { return u.ID == id }))
		if slices.Equal(next, list) {
			return nil
		}
		_, err = t.storage.Save(ctx, trackerName(id[0]), marshalTracked(next), version)
		if err == nil {
			return nil
		}
		if !errors.Is(err, ErrConflict) || beat.Sleep(ctx, wait.Next(0)/4) != nil {
			return errs.New(CodeConfig, err, "cannot write %s of the receipt tracker", trackerName(id[0]))
		}
	}
}

const trackedVersion = 1

// marshalTracked returns the value for a list; see docs/reference/formats.md.
func marshalTracked(list []Unconfirmed) []byte {
	if len(list) == 0 {
		return nil
	}
	b := []byte{trackedVersion}
	for _, u := range list {
		b = codec.AppendU64(append(b, u.ID[:]...), uint64(u.Since.UnixMilli()))
		for _, text := range []string{u.Mailbox, u.Key, string(u.Outcome)} {
			b = codec.AppendBytes(b, []byte(text))
		}
	}
	sum := sha256.Sum256(b)
	return append(b, sum[:]...)
}

func parseTracked(value []byte) (list []Unconfirmed, err error) {
	if len(value) == 0 {
		return nil, nil
	}
	end := len(value) - sha256.Size
	switch {
	case end < 1 || sha256.Sum256(value[:end]) != [sha256.Size]byte(value[end:]):
		return nil, errors.New("the data is damaged: restore it from a backup, or delete it to forget its messages")
	case value[0] != trackedVersion:
		return nil, fmt.Errorf("format version %d is not supported by this program", value[0])
	}
	r := codec.NewReader(value[1:end])
	for r.Len() > 0 && r.Err() == nil {
		u := Unconfirmed{ID: r.Array16(), Since: time.UnixMilli(int64(r.U64())).UTC()}
		u.Mailbox, u.Key, u.Outcome = string(r.Bytes(end)), string(r.Bytes(end)), ReceiptOutcome(r.Bytes(end))
		list = append(list, u)
	}
	return list, r.Done()
}
