package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/wire"
)

// renewerEvery is how often a client looks at the keys of the mailboxes that it has created or ensured.
const renewerEvery = 24 * time.Hour

// renewer renews the keys of the mailboxes that a client has created or ensured, so that they stay open for senders
// while nobody receives from them.
type renewer struct {
	turn sync.Mutex // for due, and held during a look
	due  time.Time

	mu    sync.Mutex
	names map[string]bool // nil until the keeper runs
}

// add makes the keeper look after a mailbox.
func (k *renewer) add(c *Client, name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.names == nil {
		k.names, k.due = map[string]bool{}, c.now().Add(renewerEvery)
		stop := c.rig.Watch(rig.Clients, func(ctx context.Context) bool { return k.renewIfDue(ctx, c) })
		context.AfterFunc(c.ctx, stop)
		c.transport.Go(func() {
			for pace.Sleep(c.ctx, checkEvery) {
				k.renewIfDue(c.ctx, c)
			}
		})
	}
	k.names[name] = true
}

func (k *renewer) forget(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.names, name)
}

// takeNames returns the sorted names, and forgets them.
func (k *renewer) takeNames() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	names := slices.Sorted(maps.Keys(k.names))
	clear(k.names)
	return names
}

// renewIfDue renews the keys that are due, if it is time to look. It forgets the mailboxes that the principal no longer has.
// It reports whether it has finished. Otherwise the next call looks again.
func (k *renewer) renewIfDue(ctx context.Context, c *Client) (finished bool) {
	k.turn.Lock()
	defer k.turn.Unlock()
	began := c.now()
	if began.Before(k.due) && k.due.Sub(began) <= renewerEvery { // Otherwise the clock was set back.
		return true
	}
	finished = true
	for left, after := k.takeNames(), ""; len(left) > 0; {
		after = max(after, left[0][:len(left[0])-1]) // This skips most other mailboxes of the principal.
		page, err := c.ownKeyRecords(ctx, after, min(len(left)+fewOthers, renewPage))
		if err != nil {
			for _, name := range left {
				k.add(c, name)
			}
			return k.logFailure(ctx, c, err)
		}
		finished = k.renewListed(ctx, c, page.Items, left) && finished
		if page.Next <= after {
			break
		}
		after = page.Next
		passed, _ := slices.BinarySearch(left, after+"\x00")
		left = left[passed:]
	}
	if finished {
		k.due = began.Add(renewerEvery)
	}
	return finished
}

// fewOthers is the room in a page for mailboxes that the keeper does not look after.
const fewOthers = 16

// renewListed renews those of the listed mailboxes that have one of the sorted names. It leaves a mailbox without keys to
// whoever is creating it, who chooses its policy.
func (k *renewer) renewListed(ctx context.Context, c *Client, items []wire.KeyRecordItem, names []string) (finished bool) {
	items = slices.DeleteFunc(items, func(item wire.KeyRecordItem) bool {
		_, wanted := slices.BinarySearch(names, item.Name)
		if wanted {
			k.add(c, item.Name)
		}
		return !wanted || item.RecordVersion == 0
	})
	var failure error
	finished = true
	for _, r := range c.renewDue(ctx, items) {
		if r.Err != nil && !errs.Is(r.Err, CodeNotFound) {
			failure, finished = r.Err, finished && !errs.As(r.Err).Retryable
		}
	}
	if failure != nil {
		k.logFailure(ctx, c, failure)
	}
	return finished
}

func (k *renewer) logFailure(ctx context.Context, c *Client, err error) (finished bool) {
	if ctx.Err() == nil {
		c.log.Warn("cannot renew the keys of a mailbox", "error", pinstore.Nameless(err))
	}
	return false
}
