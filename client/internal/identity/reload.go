package identity

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// reloadEvery is how often a client looks whether its file was replaced.
const reloadEvery = time.Second

// Follow makes the holder follow credentials. If source is nil and [Config.FollowsAnyKey] is set, it follows keyFile,
// the identity.key that the identity is from. keyFile may be empty.
func (h *Holder) Follow(source *Source, keyFile string) {
	h.source = source
	if source != nil {
		h.path, h.watchesKey = source.path, source.suppliesIdentity
		h.prepared.Store(source.firstPrepared)
	} else if h.config.FollowsAnyKey && keyFile != "" {
		h.path, h.watchesKey = keyFile, true
	}
}

// FollowsFile reports whether a replaced file can bring the client a new key.
func (h *Holder) FollowsFile() bool { return h.path != "" }

// Start starts the goroutines that watch the followed file and the standing of the identity key.
func (h *Holder) Start(runner transport.Runner) {
	if h.FollowsFile() {
		runner.Go(func() { h.watchFiles(runner.Context()) })
	}
	if h.watchesKey {
		runner.Go(func() { h.watchOwnKey(runner.Context()) })
		runner.Go(func() { h.watchSwitch(runner.Context()) })
	}
}

// watchFiles reloads the followed file whenever it changes, until ctx ends.
func (h *Holder) watchFiles(ctx context.Context) {
	for beat.Sleep(ctx, reloadEvery) == nil {
		h.host.AwaitResume()
		h.reloadFiles()
	}
}

// reloadFiles puts a replaced file into use. If it is not usable, the client keeps what it has.
func (h *Holder) reloadFiles() {
	if h.path == "" {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	info, _ := store.Stat(h.path)
	if info == nil || store.Same(info, h.seen) {
		return
	}
	adopt := h.adoptCredentialsLocked
	if h.source == nil {
		adopt = h.adoptIdentityFileLocked
	}
	// A failure is tried again, because its repair may only change the file's owner or mode.
	if err := adopt(); err != nil {
		h.host.Warn("", "the credentials file was replaced, but the client keeps the earlier one: %w", err)
		return
	}
	h.seen = info
}

// adoptIdentityFileLocked switches to the key in the followed identity.key, if that is a new and acceptable one.
func (h *Holder) adoptIdentityFileLocked() error {
	name, key, _, err := ReadPublic(h.path)
	if err != nil || h.Is(name, key) {
		return err
	}
	id, err := Read(h.path, h.config.Former.Passphrase)
	if err != nil {
		return err
	}
	if err := h.checkNextIdentity(id); err != nil {
		return err
	}
	h.switchIdentityLocked(id)
	return nil
}

// adoptCredentialsLocked reads the credentials file again, and puts its certificate, keys and pins into use.
func (h *Holder) adoptCredentialsLocked() error {
	s := h.source
	next, err := s.reload(s.path)
	if err != nil {
		return err
	}
	before := s.current.Load()
	if next.cluster != before.cluster || next.Name != before.Name {
		return errors.New("it is for another cluster or identity")
	}
	id, prepared, err := h.chooseKeys(next)
	if err != nil {
		return err
	}
	if err := h.config.Pins.FollowCarried(next.Parts); err != nil {
		return err
	}
	s.current.Store(next)
	if id != h.Identity() {
		h.switchIdentityLocked(id)
	} else if !slices.Equal(next.Certificate.Certificate[0], before.Certificate.Certificate[0]) {
		// The nodes thus learn that the certificate is deployed, which the replacement of a CA waits for.
		h.host.Reconnect(errors.New("the credentials have a new certificate"))
	}
	h.prepared.Store(prepared)
	return nil
}

// chooseKeys returns the identity and the prepared key with which the client continues under other credentials.
func (h *Holder) chooseKeys(next *Credentials) (id, prepared *envelope.Identity, err error) {
	id, prepared = h.Identity(), h.prepared.Load()
	if !h.source.suppliesIdentity || next.preparedKey == id.PublicKey() {
		return id, nil, nil
	}
	if next.key != id.PublicKey() {
		if id, err = next.openIdentity(h.config.Former.Passphrase); err != nil {
			return nil, nil, err
		}
		if err := h.checkNextIdentity(id); err != nil {
			return nil, nil, err
		}
	}
	if prepared == nil || prepared.PublicKey() != next.preparedKey {
		prepared, err = next.openPrepared(h.config.Former.Passphrase)
	}
	return id, prepared, err
}

// checkNextIdentity returns an error unless the running client may continue with another key.
func (h *Holder) checkNextIdentity(id *envelope.Identity) error {
	claim := pinstore.NewClaim(id.Name(), id.PublicKey(), "", id.Lineage())
	former := claim.Keys()
	switch {
	case id.Name() != h.Name():
		return errors.New("it is for another identity")
	case h.IsFormerKey(id.PublicKey()):
		return errors.New("its identity key was replaced; deploy the current file before the program restarts")
	case h.config.FollowsAnyKey, slices.Contains(former, h.Identity().PublicKey()):
		return nil
	case slices.Contains(former, h.source.current.Load().key): // A thief may have switched to the prepared key.
		return nil
	}
	return errors.New("its identity key does not succeed the present one; to use it, restart the program")
}

// isRekeyUnderWay reports whether "sealmq id rekey" is about to replace the file that the client follows.
func (h *Holder) isRekeyUnderWay() bool {
	if h.source != nil {
		parts, _, _ := credentials.Read(h.path)
		return parts[credentials.NextIdentity] != nil
	}
	next, _ := store.Stat(filepath.Join(filepath.Dir(h.path), credentials.NextIdentity))
	return next != nil
}
