package server

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// Nobody can send to a mailbox that was created without keys until a receiver has made some. So subscriptions by
// pattern are told of it although it has no message.

const (
	// keylessGrace is how long the creator has to publish keys itself, with a policy of its choice.
	keylessGrace = 2 * time.Second
	// keylessWaiting bounds the batches that wait for that. Clients find the others within an hour.
	keylessWaiting = 1024
)

type keylessBatch struct {
	ids [][16]byte
	at  time.Time
}

// noteKeyless queues the mailboxes that were just created without keys for announceKeyless. It does nothing if the
// group has no wildcard subscription or the queue is full.
func (g *mailGroup) noteKeyless(items []wire.MailboxNew, results []wire.MailboxCreated) {
	if !g.patterns.nonEmpty.Load() {
		return
	}
	batch := keylessBatch{at: time.Now()}
	for i := range items {
		if results[i].Code == wire.CodeOK {
			batch.ids = append(batch.ids, items[i].ID)
		}
	}
	if len(batch.ids) == 0 {
		return
	}
	select {
	case g.keyless <- batch:
	default:
	}
}

// announceKeyless tells wildcard subscriptions of the queued mailboxes that still have no keys after keylessGrace,
// until ctx ends.
func (g *mailGroup) announceKeyless(ctx context.Context) {
	for {
		var batch keylessBatch
		select {
		case <-ctx.Done():
			return
		case batch = <-g.keyless:
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(keylessGrace - time.Since(batch.at)):
		}
		for _, id := range batch.ids {
			if mb, err := g.Lookup(id); err == nil && mb.KeyVersion == 0 {
				g.wakePatterns(mb.ID, 0)
			}
		}
	}
}
