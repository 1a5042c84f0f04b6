package client

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// reloadEvery is how often a client looks whether its file was replaced.
const reloadEvery = time.Second

// followedFile is the credentials file of a client, or the identity.key in its directory.
type followedFile struct {
	path string      // empty if the client follows no file
	seen os.FileInfo // when the file was last read; guarded by succession.mu
}

// initFollowing determines the changes of its credentials that the client follows.
func (c *Client) initFollowing() {
	if s := c.opts.source; s != nil {
		c.followed.path, c.watchesKey = s.path, s.suppliesIdentity
		c.succession.prepared.Store(s.firstPrepared)
	} else if c.opts.FollowIdentityFiles && c.opts.identityPath != "" {
		c.followed.path, c.watchesKey = c.opts.identityPath, true
	}
}

// startFollowing starts the goroutines that watch the credentials file and the identity key.
func (c *Client) startFollowing(ctx context.Context) {
	if !c.opts.Lazy {
		c.lookForSwitch(ctx, 0)
	}
	if c.followed.path != "" {
		c.transport.Go(c.watchFiles)
	}
	if c.watchesKey {
		c.transport.Go(c.watchOwnKey)
	}
}

// watchFiles reloads the followed file whenever it changes, until the client is closed.
func (c *Client) watchFiles() {
	for beat.Sleep(c.ctx, reloadEvery) == nil {
		c.rig.AwaitResume()
		c.reloadFiles()
	}
}

// reloadFiles puts a replaced file into use. If it is not usable, the client keeps what it has.
func (c *Client) reloadFiles() {
	if c.followed.path == "" {
		return
	}
	c.succession.mu.Lock()
	defer c.succession.mu.Unlock()
	info, _ := store.Stat(c.followed.path)
	if info == nil || store.Same(info, c.followed.seen) {
		return
	}
	adopt := c.adoptCredentialsLocked
	if c.opts.source == nil {
		adopt = c.adoptIdentityFileLocked
	}
	// A failure is tried again, because its repair may only change the file's owner or mode.
	if err := adopt(); err != nil {
		c.warn("", "the credentials file was replaced, but the client keeps the earlier one: %w", err)
		return
	}
	c.followed.seen = info
}

// adoptIdentityFileLocked switches to the key in the followed identity.key, if that is a new and acceptable one.
func (c *Client) adoptIdentityFileLocked() error {
	name, key, _, err := PublicIdentity(c.followed.path)
	if err != nil || c.isOwnIdentity(name, key) {
		return err
	}
	id, err := readIdentity(c.followed.path, c.opts.Passphrase)
	if err != nil {
		return err
	}
	if err := c.checkNextIdentity(id); err != nil {
		return err
	}
	c.switchIdentityLocked(id)
	return nil
}

// adoptCredentialsLocked reads the credentials file again, and puts its certificate, keys and pins into use.
func (c *Client) adoptCredentialsLocked() error {
	s := c.opts.source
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
	id, prepared, err := c.chooseKeys(next)
	if err != nil {
		return err
	}
	if err := c.opts.Pins.store.FollowCarried(next.parts); err != nil {
		return err
	}
	s.current.Store(next)
	if id != c.identity() {
		c.switchIdentityLocked(id)
	} else if !slices.Equal(next.certificate.Certificate[0], before.certificate.Certificate[0]) {
		// The nodes thus learn that the certificate is deployed, which the replacement of a CA waits for.
		c.transport.Reconnect(errors.New("the credentials have a new certificate"))
	}
	c.succession.prepared.Store(prepared)
	return nil
}

// chooseKeys returns the identity and the prepared key with which the client continues under other credentials.
func (c *Client) chooseKeys(next *loadedCredentials) (id, prepared *envelope.Identity, err error) {
	id, prepared = c.identity(), c.succession.prepared.Load()
	if !c.opts.source.suppliesIdentity || next.preparedKey == id.PublicKey() {
		return id, nil, nil
	}
	if next.key != id.PublicKey() {
		if id, err = next.openIdentity(c.opts.Passphrase); err != nil {
			return nil, nil, err
		}
		if err := c.checkNextIdentity(id); err != nil {
			return nil, nil, err
		}
	}
	if prepared == nil || prepared.PublicKey() != next.preparedKey {
		prepared, err = next.openPrepared(c.opts.Passphrase)
	}
	return id, prepared, err
}

// checkNextIdentity returns an error unless the running client may continue with another key.
func (c *Client) checkNextIdentity(id *envelope.Identity) error {
	claim := pinstore.NewClaim(id.Name(), id.PublicKey(), "", id.Lineage())
	former := claim.Keys()
	switch {
	case id.Name() != c.name():
		return errors.New("it is for another identity")
	case c.isFormerKey(id.PublicKey()):
		return errors.New("its identity key was replaced; deploy the current file before the program restarts")
	case c.opts.FollowIdentityFiles, slices.Contains(former, c.identity().PublicKey()):
		return nil
	case slices.Contains(former, c.opts.source.current.Load().key): // A thief may have switched to the prepared key.
		return nil
	}
	return errors.New("its identity key does not succeed the present one; to use it, restart the program")
}

// isRekeyUnderWay reports whether "sealmq id rekey" is about to replace the file that the client follows.
func (c *Client) isRekeyUnderWay() bool {
	if c.opts.source != nil {
		parts, _, _ := credentials.Read(c.followed.path)
		return parts[credentials.NextIdentity] != nil
	}
	next, _ := store.Stat(filepath.Join(filepath.Dir(c.followed.path), credentials.NextIdentity))
	return next != nil
}
