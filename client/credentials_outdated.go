package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// Nodes deliver only the key epochs that a receiver asks for, so a receiver whose identity has a new key would see
// empty mailboxes. It therefore looks at the owner of one of them from time to time.

const (
	// switchEvery is how often a client with a prepared key looks for the switch.
	switchEvery = 2 * time.Second
	// probeEvery is how often a receiver looks whether its key is outdated.
	probeEvery = 15 * time.Second
)

// errOutdatedCredentials means that a rekey has transferred a mailbox, and the new file has not arrived yet.
// Subscriptions wait for it if the client follows a file.
var errOutdatedCredentials = errors.New("this identity was rekeyed, and the credentials still have the former key")

// keyWatch holds what a client knows about the standing of its own key.
type keyWatch struct {
	received atomic.Pointer[mailbox] // the last own mailbox that was used for receiving since the last probe
	outdated atomic.Pointer[outdatedKey]
}

// outdatedKey is the evidence that an identity key does not work any more.
type outdatedKey struct {
	id    *envelope.Identity
	box   *mailbox // that belongs to a newer key; nil if the organisation has replaced the key
	err   error
	since time.Time
}

// findOutdatedKey returns nil unless the present key is known to be outdated.
func (c *Client) findOutdatedKey() *outdatedKey {
	if o := c.keyWatch.outdated.Load(); o != nil && o.id == c.identity() {
		return o
	}
	return nil
}

// noteOutdatedKey reports an outdated key to the program and in [Client.Health], and returns err.
func (c *Client) noteOutdatedKey(id *envelope.Identity, box *mailbox, err error) error {
	if !c.watchesKey || c.findOutdatedKey() != nil {
		return err
	}
	c.keyWatch.outdated.Store(&outdatedKey{id, box, err, time.Now()})
	c.warn("", "the credentials are outdated: %w", err)
	for _, b := range c.listKnownMailboxes() {
		b.keys.CheckSoon()
	}
	return err
}

// watchOwnKey checks regularly, until the client is closed, whether its identity key was replaced.
func (c *Client) watchOwnKey() {
	for probed := time.Now(); beat.Sleep(c.ctx, switchEvery) == nil; {
		c.rig.AwaitResume()
		c.lookForSwitch(c.ctx, 0)
		if time.Since(probed) >= probeEvery {
			c.probeOwnKey()
			probed = time.Now()
		}
	}
}

// probeOwnKey finds an outdated key. It also withdraws a finding that no longer holds, as after a restore.
func (c *Client) probeOwnKey() {
	ctx, stop := context.WithTimeout(c.ctx, transport.FlightTimeout)
	defer stop()
	var err error
	before, box := c.findOutdatedKey(), c.keyWatch.received.Swap(nil)
	switch {
	case before != nil && before.box != nil:
		_, err = before.box.resolve(ctx, 0)
	case before != nil:
		_, err = c.checkSendingKey(ctx)
	case box != nil:
		_, err = box.resolve(ctx, 0)
	}
	if err == nil || errs.Is(err, CodeNotFound) {
		c.keyWatch.outdated.CompareAndSwap(before, nil)
	}
}

// noteReceiving has the next probe look at this mailbox if it is the client's own.
func (b *mailbox) noteReceiving(known *resolved) {
	if b.c.watchesKey && b.c.keyWatch.received.Load() == nil && b.keys.Owns(known) {
		b.c.keyWatch.received.Store(b)
	}
}

// checkSendingKey returns an error if receivers would refuse the client's key, or else when they will. It may be zero.
func (c *Client) checkSendingKey(ctx context.Context) (ends time.Time, err error) {
	id := c.identity()
	ends, refused := c.directory.CheckSendingKey(ctx, sealedFor+c.transport.Skew())
	if refused != nil || !ends.IsZero() {
		c.lookForSwitch(ctx, 0)
	}
	switch {
	case id != c.identity():
		return c.checkSendingKey(ctx)
	case refused != nil && refused.Code == CodeKeyChanged:
		return ends, c.noteOutdatedKey(id, nil, refused)
	case refused != nil:
		return ends, refused
	case !ends.IsZero() && c.watchesKey:
		c.warn("", "the organisation has signed a newer identity key, so sends will fail from %s: deploy the "+
			"service's current credentials", ends.UTC().Format(time.RFC3339))
	}
	return ends, nil
}

// catchUpWith makes the client switch keys if the mailbox's owner is a successor of its key. It returns an error if the
// credentials do not have that key.
func (b *mailbox) catchUpWith(owner *pinstore.Claim) error {
	c := b.c
	isAhead := func(id *envelope.Identity) bool {
		return owner.Key != id.PublicKey() && hasHadKey(owner, id.Name(), id.PublicKey())
	}
	if !c.watchesKey || !isAhead(c.identity()) {
		return nil
	}
	arrives := c.opts.FollowIdentityFiles && c.isRekeyUnderWay()
	c.reloadFiles()
	c.followClaim(owner)
	id := c.identity()
	if !isAhead(id) {
		return nil
	}
	e := errs.New(CodeKeyChanged, errOutdatedCredentials, "")
	e.Hint = "Deploy the file that sealmq id rekey has changed. If that command was interrupted, run it again"
	if c.followed.path == "" {
		e.Hint = "Restart the program with the credentials that sealmq id rekey has changed"
	}
	e.Retryable = arrives
	return c.noteOutdatedKey(id, b, e)
}
