package client

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
)

// reloadEvery is how often a client looks whether its credentials file was replaced.
const reloadEvery = time.Second

// errOutdatedCredentials means that a rekey has transferred a mailbox, and the new file has not arrived yet.
// Subscriptions wait for it.
var errOutdatedCredentials = errors.New("this identity was rekeyed, and the credentials still have the former key")

// identity returns the identity that the client has at present, or nil.
func (c *Client) identity() *envelope.Identity {
	if id := c.successor.Load(); id != nil {
		return id
	}
	return c.opts.Identity
}

// presentOptions returns a copy of the options with the present identity.
func (c *Client) presentOptions() *Options {
	o := c.opts
	o.Identity = c.identity()
	return &o
}

func (c *Client) watchCredentials() {
	for pace.Sleep(c.ctx, reloadEvery) {
		c.reloadCredentials()
	}
}

// reloadCredentials puts a replaced file into use. If it is not usable, the client keeps what it has.
func (c *Client) reloadCredentials() {
	s := c.opts.source
	s.reloading.Lock()
	defer s.reloading.Unlock()
	info, _ := store.Stat(s.path)
	if info == nil || store.Same(info, s.seen) {
		return
	}
	// A failure is tried again, because its repair may only change the file's owner or mode.
	if err := c.adoptCredentials(s); err != nil {
		c.warn("", "the credentials file was replaced, but the client keeps the earlier one: %w", err)
		return
	}
	s.seen = info
}

func (c *Client) adoptCredentials(s *credentialsSource) error {
	file, err := loadCredentials(s.path)
	if err != nil {
		return err
	}
	next, err := decodeCredentials(file)
	if err != nil {
		return err
	}
	before := s.current.Load()
	if next.cluster != before.cluster || next.name != before.name {
		return errors.New("it is for another cluster or identity")
	}
	if next.key == before.key || !s.suppliesIdentity {
		if err := c.opts.Pins.store.FollowCarried(next.parts); err != nil {
			return err
		}
		s.current.Store(next)
		if !slices.Equal(next.certificate.Certificate[0], before.certificate.Certificate[0]) {
			// The nodes thus learn that the certificate is deployed, which the replacement of a CA waits for.
			c.transport.Reconnect(errors.New("the credentials have a new certificate"))
		}
		return nil
	}
	id, err := next.openIdentity(c.opts.Passphrase)
	if err != nil {
		return err
	}
	if !hasHadKey(new(pinstore.NewClaim(next.name, next.key, "", id.Lineage())), before.name, before.key) {
		return errors.New("its identity key does not succeed the present one; to use it, restart the program")
	}
	if err := c.opts.Pins.store.FollowCarried(next.parts); err != nil {
		return err
	}
	s.current.Store(next)
	c.switchIdentity(id)
	return nil
}

// switchIdentity makes the client continue with the successor of its key. Subscriptions read the keys of their
// mailboxes again when they reconnect.
func (c *Client) switchIdentity(id *envelope.Identity) {
	c.successor.Store(id)
	c.opts.KeyStore.store.PassTo(id, c.presentOptions().openAnyFormer)
	c.mu.Lock()
	boxes := slices.Collect(maps.Values(c.boxes))
	c.mu.Unlock()
	for _, box := range boxes {
		box.keys.CheckSoon()
		if known := box.current(); known != nil {
			box.outdated(known.Ref)
		}
	}
	c.transport.Reconnect(errors.New("the identity has a new key"))
	c.log.Info("the identity has a new key, and the client uses it", "fingerprint", id.Fingerprint())
}

// catchUpWith reloads the credentials file if a mailbox's owner is a successor of the client's key. It returns an
// error if the file does not have that key yet.
func (c *Client) catchUpWith(owner *pinstore.Claim) error {
	isAhead := func() bool { return c.isNamesake(owner) && hasHadKey(owner, c.name(), c.identity().PublicKey()) }
	if !c.followsFile || !c.opts.source.suppliesIdentity || !isAhead() {
		return nil
	}
	c.reloadCredentials()
	if !isAhead() {
		return nil
	}
	e := errs.New(CodeKeyChanged, errOutdatedCredentials, "")
	e.Hint = "Deploy the file that sealmq id rekey has changed. If that command was interrupted, run it again"
	return e
}
