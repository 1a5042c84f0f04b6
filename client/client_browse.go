package client

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// StoredMessage is a message that was read without a lease; see [Client.Peek] and [Client.Replay].
type StoredMessage struct {
	// Message is the opened message, or nil. It has no lease, so it cannot be acknowledged, nacked or replied to. Read
	// a large body with [Message.Open].
	Message *Message
	// Err says why the message cannot be opened, for example because its key is missing ([CodeNoKey]), its sender does
	// not match the pins ([CodeKeyChanged]) or its seal is invalid ([CodeBadSeal]). Check it before you use Message.
	Err error
	// LastError is nil if no receiver has given a reason for returning the message, or if only metadata was read.
	LastError *LastError

	// The following fields are reported by the nodes, and the client cannot verify them.
	Mailbox  string
	Seq      uint64
	ID       MessageID // zero if no node can read the message
	State    MessageState
	Attempts int // number of deliveries; 0 for a retained message
	Failures int
	StoredAt time.Time
	Expires  time.Time // when the mailbox deletes the message
	Until    time.Time // when the delay or the lease ends; zero in other states
	Bytes    int64     // stored size, including the pieces of a large message

	DeadReason              string    // see [DeadMessage.Reason]; empty unless the message is a dead letter
	FirstFailed, LastFailed time.Time // zero if the message has not failed

	key *orderKey // nil unless the message was opened, and was sent with an ordering key
}

// HasOrderKey reports whether the message was sent with this [OrderKey]. It is false if Message is nil.
func (m *StoredMessage) HasOrderKey(key string) bool {
	return m != nil && m.Message != nil && m.key != nil && m.key.hash == wire.HashOrderKey(m.key.mailbox, key)
}

// PeekFilter selects the messages that [Client.Peek] reads.
type PeekFilter struct {
	Mailbox string
	States  []MessageState // only messages in these states; all states if it is empty
	After   uint64         // only higher sequence numbers
	Limit   int            // the maximum number of messages; 0 for no limit
	// Metadata leaves Message, Err and LastError nil. The bodies are then not transferred, and no keys are needed.
	Metadata bool
}

// Peek reads the messages of a mailbox in order of sequence number, without a lease. It changes nothing: it counts no
// attempt, hides nothing from receivers, and pins no sender. It ends with the last message that was stored when it
// began.
//
// The principal must own the mailbox or have the stat permission. Opening the messages also takes the owner's keys and,
// for another principal, the peek permission. A message that cannot be opened is still listed, with the reason in
// [StoredMessage.Err]. Messages that are past their TTL, such as old dead letters, are opened too.
//
// An error of the iteration itself is yielded last, with a nil message.
func (c *Client) Peek(ctx context.Context, f PeekFilter) iter.Seq2[*StoredMessage, error] {
	return c.browse(ctx, f.Mailbox, func(b *browser) (err error) {
		if f.Limit < 0 {
			return errs.New(CodeBadRequest, nil, "PeekFilter.Limit must not be negative")
		}
		b.request.From, b.request.Bodies, b.left = max(f.After+1, f.After), !f.Metadata, f.Limit
		b.request.States, err = stateSet(f.States)
		return err
	})
}

// ReplayOptions says where [Client.Replay] starts and ends. Without From and Since, it starts with the oldest message
// that the mailbox has.
type ReplayOptions struct {
	From   uint64    // the first sequence number; to resume, use the Seq of the last handled message plus one
	Since  time.Time // instead of From: start with the first message that was stored at or after this time
	Follow bool      // wait for new messages until the context is done

	// Position, if it is not nil, is set to the From with which to continue after the messages that were yielded. It is
	// also set if there are none. Unlike Seq plus one, it is past the gap that may follow a message.
	Position *uint64

	// Cursor, if it is not nil, is where the replay starts, and is advanced like Position. Prefer it to From, because
	// another mailbox refuses it with [CodePreconditionFailed]. From and Since apply only while its Seq is 0.
	Cursor *Cursor

	// Strict also reports the gaps that somebody has caused on purpose: messages that were cancelled, purged or
	// discarded, that have reached their sender's TTL, or that were acknowledged and not retained, and abandoned
	// uploads. Without a start, it requires every message that the mailbox has ever had.
	Strict bool
}

// Replay reads a mailbox like a log. It yields, in order of sequence number, every message that the mailbox still has,
// whether it is acknowledged or not. It leases and changes nothing, so any number of readers can replay a mailbox, and
// each keeps its own position. A mailbox has acknowledged messages only if its owner has set [KeepSetting].
//
// Without Follow, Replay ends with the last message that was stored when it began. With Follow, it continues through
// failovers and outages, and ends without an error when ctx is done.
//
// When the reader gets to a place where the cluster has removed messages, the iteration ends with a
// [PositionGoneError]. It passes over messages that were deleted on purpose, unless [ReplayOptions.Strict] is set. The
// pieces of a large body take sequence numbers too. A start in the future is [CodePreconditionFailed].
//
// Messages are verified as by [Client.Receive]. One that cannot be opened, or is past its TTL, is yielded with
// [StoredMessage.Err] set. If the fault is the reader's, the iteration ends before the message instead: with
// [CodeKeyChanged] if the identity was rekeyed, and with [CodeNoKey] if a new key is only on another host. A new sender
// is pinned when the loop goes on to the next message. The client needs the owner's keys, and the principal must own
// the mailbox or have the peek and stat permissions.
func (c *Client) Replay(ctx context.Context, mailbox string, o ReplayOptions) iter.Seq2[*StoredMessage, error] {
	return c.browse(ctx, mailbox, func(b *browser) error {
		o := o // The iterator can be used again.
		if o.Cursor != nil && o.Cursor.Seq != 0 {
			o.From, o.Since, b.wantedTag = o.Cursor.Seq, time.Time{}, o.Cursor.tag
		}
		b.replay, b.follow, b.request.Bodies, b.request.From = true, o.Follow, true, o.From
		b.position, b.cursor = o.Position, o.Cursor
		b.request.SetReplay()
		if o.Strict {
			b.request.SetStrict()
		}
		if !o.Since.IsZero() {
			if o.From != 0 {
				return errs.New(CodeBadRequest, nil, "set either ReplayOptions.From or ReplayOptions.Since")
			}
			b.request.SinceMillis = max(o.Since.Add(time.Millisecond-1).UnixMilli(), 1)
		}
		if o.From != 0 || !o.Since.IsZero() || o.Strict {
			b.request.CompleteFrom = 1
		}
		return nil
	})
}

// PositionGoneError is the cause of a [CodePositionGone] from [Client.Replay]: messages from the reader's position on
// have been removed. To accept the loss, replay again from Oldest, or with Oldest as the cursor's Seq.
type PositionGoneError struct {
	Oldest uint64 // the position of the oldest message that is left from the reader's position on
}

func (e *PositionGoneError) Error() string {
	return fmt.Sprintf("what is left begins at position %d", e.Oldest)
}

// withOldest adds a [PositionGoneError] to the error of a replay whose position is gone.
func withOldest(err error) error {
	if !errs.Is(err, CodePositionGone) || errs.Failure(errs.As(err)) == nil {
		return err
	}
	e := *errs.As(err)
	e.Err = &PositionGoneError{errs.Failure(&e).Oldest()}
	e.Hint = "To accept the loss, replay from there. To retain messages for longer, raise the mailbox's keep setting"
	return &e
}

// storedMessage returns the metadata of an item.
func storedMessage(mailbox string, it *wire.BrowseItem) StoredMessage {
	s := StoredMessage{
		Mailbox: mailbox, Seq: it.Seq, ID: it.ID(), State: MessageState(it.State.String()), Attempts: int(it.Attempts),
		Failures: int(it.Failures), StoredAt: time.UnixMilli(it.StoredMillis).UTC(),
		Expires: timeOfMinutes(it.NotAfterMinutes), Bytes: int64(it.Bytes),
	}
	if it.UntilMillis != 0 {
		s.Until = time.UnixMilli(int64(it.UntilMillis)).UTC()
	}
	if it.Dead != 0 {
		s.DeadReason = it.Dead.String()
	}
	if it.LastFailed != 0 {
		s.FirstFailed = time.Unix(int64(it.FirstFailed), 0).UTC()
		s.LastFailed = time.Unix(int64(it.LastFailed), 0).UTC()
	}
	return s
}
