package workload

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	sendConfirmed  = world.Declare("send confirmed")
	sendRefused    = world.Declare("send definitely refused")
	sendUnknown    = world.Declare("send with an unknown outcome")
	sendFull       = world.Declare("send refused by a full mailbox")
	sendCompressed = world.Declare("body stored compressed")
	sendDuplicate  = world.Declare("duplicate send recognized")
	uploadResumed  = world.Declare("upload resumed")
)

// send sends a message with a random combination of features, and reports whether it is confirmed.
func (t *turn) send(from *service, b *mailbox) bool {
	features := t.someFeatures()
	if t.config.Large && !b.plain && t.chance(15) {
		features = append(features, large())
	}
	if b.settings.Strict {
		features = append(features, priority(client.PriorityNormal))
	}
	return t.sendPlain(from, b, features...)
}

// sendPlain sends a message with only the given features, and reports whether it is confirmed.
func (t *turn) sendPlain(from *service, b *mailbox, features ...feature) bool {
	return t.post(t.write(from, features...), b) == nil
}

// post sends a letter, or repeats one that has an idempotency key.
func (t *turn) post(l *letter, b *mailbox) error {
	if l.Size > world.BodyBytes {
		var body io.Reader = bytes.NewReader(l.body)
		if t.chance(50) {
			body = io.MultiReader(body) // a stream, whose length the client cannot know
		}
		return t.upload(l, b, body)
	}
	ctx, cancel := t.deadline()
	defer cancel()
	end := t.beginSend(l, b)
	sent, err := l.from.client().Send(ctx, b.name, l.body, l.sendOptions()...)
	end(sent, err)
	return err
}

// upload sends a large letter from a reader.
func (t *turn) upload(l *letter, b *mailbox, body io.Reader) error {
	ctx, cancel := t.deadline()
	defer cancel()
	end := t.beginSend(l, b)
	up, err := l.from.client().SendReader(ctx, b.name, body, l.sendOptions()...)
	if err == nil && up.Resumed > 0 {
		t.world.Count(uploadResumed)
		up.SealedBytes = 0
	}
	end(up.Sent, err)
	return err
}

// A pipelining is a way to use a Sender.
type pipelining int

const (
	pipelined pipelining = iota // several batches are in flight
	oneBatch                    // the option InFlight(1)
	gapless                     // the option NoGaps
)

// stream sends letters of one service through a Sender, without waiting for each result. pause is called between
// them. It returns how many are confirmed.
func (t *turn) stream(ctx context.Context, letters []*letter, b *mailbox, how pipelining, pause func()) int {
	options := map[pipelining][]client.SenderOption{oneBatch: {client.InFlight(1)}, gapless: {client.NoGaps()}}[how]
	sender := letters[0].from.client().Sender(b.name, options...)
	var results sync.WaitGroup
	confirmed := make(chan struct{}, len(letters))
	for _, l := range letters {
		if how == oneBatch || b.settings.Strict {
			l.Stream = letters[0].Label
		} else if l.OrderKey != "" {
			l.Stream = letters[0].Label + "/" + l.OrderKey
		}
		l.NoGaps = how == gapless && l.Stream != ""
		results.Add(1)
		end := t.beginSend(l, b)
		sender.Send(ctx, l.body, append(l.sendOptions(), client.Then(func(sent client.Sent, err error) {
			defer results.Done()
			if end(sent, err); err == nil {
				confirmed <- struct{}{}
			}
		}))...)
		pause()
	}
	results.Wait()
	return len(confirmed)
}

// errBrokenSource interrupts an upload.
var errBrokenSource = errors.New("the source of the body broke")

// beginSend records that a send begins, and returns the function that records its result.
func (t *turn) beginSend(l *letter, b *mailbox) (end func(client.Sent, error)) {
	call, began := t.model.Send(b.name, l.Message), time.Now()
	return func(sent client.Sent, err error) {
		reply := model.Reply{Seq: sent.Seq, Duplicate: sent.Duplicate, SealedBytes: sent.SealedBytes}
		if sent.ID != (client.MessageID{}) {
			reply.ID = sent.ID.String()
		}
		call.End(outcome(err), reply)
		t.world.Count([]world.Event{model.Succeeded: sendConfirmed, model.Refused: sendRefused,
			model.Unknown: sendUnknown}[outcome(err)])
		switch {
		case errors.Is(err, errBrokenSource), l.conflicts && errors.Is(err, client.CodeIDConflict):
		case l.Delay > 0 && errors.Is(err, client.CodeBadRequest) && t.world.Skew(began).Ahead > 0:
			// The message keeps its due date when the cluster's time is set back, and that can be after its TTL.
		case t.failed(err, "send %s to %s", l.Label, b.name):
			if b.limited() && errors.Is(err, client.CodeFull) {
				t.world.Count(sendFull)
			} else if errors.Is(err, client.CodePredecessorFailed) {
				t.world.Count(predecessorFailed)
			}
		case sent.Duplicate:
			t.world.Count(sendDuplicate)
		case l.compress && sent.SealedBytes > 0 && sent.SealedBytes < l.Size/2:
			t.world.Count(sendCompressed)
		}
	}
}
