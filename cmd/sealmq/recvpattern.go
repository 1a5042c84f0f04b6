package main

import (
	"cmp"
	"context"
	"sync"

	"github.com/sealmq/sealmq/client"
)

// patternTroubles are what has gone wrong with single mailboxes of a pattern while the others went on.
type patternTroubles struct {
	mu    sync.Mutex
	first error
	last  string
}

// sayTrouble prints an error of one mailbox, unless that has just been printed.
func (r *recv) sayTrouble(mailbox string, err error) {
	t := &r.troubles
	t.mu.Lock()
	defer t.mu.Unlock()
	if line := mailbox + ": " + err.Error(); line != t.last {
		r.out.say("%s", line)
		t.first, t.last = cmp.Or(t.first, err), line
	}
}

// renewMeanwhile renews the keys of a pattern's mailboxes, which the client would leave unfinished in a short run.
// finish waits for that and closes the client. If no message was received, it returns the first trouble.
func (r *recv) renewMeanwhile(ctx context.Context, c *client.Client, pattern string) (finish func() error) {
	var (
		renewing sync.WaitGroup
		owned    []client.Result
		err      error
	)
	renewing.Go(func() {
		owned, err = c.RenewKeys(ctx, pattern)
		for _, mb := range owned {
			if mb.Err != nil && ctx.Err() == nil {
				r.sayTrouble(mb.Name, mb.Err)
			}
		}
	})
	return func() error {
		renewing.Wait()
		c.Close() // it tells of its last events
		if err != nil {
			r.sayTrouble("renewing keys", err)
		}
		if r.taken > 0 {
			return nil
		}
		if len(owned) == 0 && r.troubles.first == nil {
			r.out.say("no message, and no mailbox that matches belongs to %s: see sealmq mailbox ls", c.Principal())
		}
		return refusedFirst(r.troubles.first)
	}
}
