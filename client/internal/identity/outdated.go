package identity

import (
	"context"
	"errors"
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
	// FollowWithin is how soon after a switch such a client has stopped creating mailboxes with the former key.
	FollowWithin = 2*switchEvery + time.Second
	// probeEvery is how often a receiver looks whether its key is outdated.
	probeEvery = 15 * time.Second
)

// ErrOutdated means that a rekey has transferred a mailbox, and the new file has not arrived yet.
// Subscriptions wait for it if the client follows a file.
var ErrOutdated = errors.New("this identity was rekeyed, and the credentials still have the former key")

// Probe asks the nodes about one of the client's own mailboxes. It fails if a newer key owns that mailbox.
type Probe func(context.Context) error

// WantsProbe reports whether the holder watches its key, and has no mailbox to look at next.
func (h *Holder) WantsProbe() bool { return h.watchesKey && h.nextProbe.Load() == nil }

// SetNextProbe chooses the mailbox that the holder looks at next.
func (h *Holder) SetNextProbe(probe Probe) { h.nextProbe.Store(&probe) }

// outdatedKey is the evidence that an identity key does not work any more.
type outdatedKey struct {
	id    *envelope.Identity
	probe Probe // of the mailbox that belongs to a newer key; nil if the organisation has replaced the key
	err   error
	since time.Time
}

// findOutdatedKey returns nil unless the present key is known to be outdated.
func (h *Holder) findOutdatedKey() *outdatedKey {
	if o := h.outdated.Load(); o != nil && o.id == h.Identity() {
		return o
	}
	return nil
}

// Outdated returns why and since when the present key is known to be outdated. err is nil if it is not.
func (h *Holder) Outdated() (since time.Time, err error) {
	if o := h.findOutdatedKey(); o != nil {
		return o.since, o.err
	}
	return time.Time{}, nil
}

// NoteOutdated records that the key of id is outdated, warns the program, and returns err. probe is nil unless a
// mailbox has shown it.
func (h *Holder) NoteOutdated(id *envelope.Identity, probe Probe, err error) error {
	if !h.watchesKey || h.findOutdatedKey() != nil {
		return err
	}
	h.outdated.Store(&outdatedKey{id, probe, err, time.Now()})
	h.host.Warn("", "the credentials are outdated: %w", err)
	h.host.CheckMailboxKeysSoon()
	return err
}

// watchOwnKey checks regularly, until ctx ends, whether its identity key was replaced.
func (h *Holder) watchOwnKey(ctx context.Context) {
	for probed := time.Now(); beat.Sleep(ctx, switchEvery) == nil; {
		h.host.AwaitResume()
		h.LookForSwitch(ctx, 0)
		if time.Since(probed) >= probeEvery {
			h.probeOwnKey(ctx)
			probed = time.Now()
		}
	}
}

// probeOwnKey finds an outdated key. It also withdraws a finding that no longer holds, as after a restore.
func (h *Holder) probeOwnKey(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, transport.FlightTimeout)
	defer stop()
	var err error
	before := h.findOutdatedKey()
	next := h.nextProbe.Swap(nil)
	switch {
	case before != nil && before.probe != nil:
		err = before.probe(ctx)
	case before != nil:
		_, err = h.CheckSendingKey(ctx)
	case next != nil:
		err = (*next)(ctx)
	}
	if err == nil || errs.Is(err, errs.CodeNotFound) {
		h.outdated.CompareAndSwap(before, nil)
	}
}

// CheckWatchedKey looks whether the organisation has replaced the key, if the holder watches it. [Holder.Outdated] has
// the result.
func (h *Holder) CheckWatchedKey(ctx context.Context) {
	if h.watchesKey {
		_, _ = h.CheckSendingKey(ctx)
	}
}

// CheckSendingKey returns an error if receivers would refuse the client's key. Otherwise it returns when they will
// begin to refuse it, or the zero time if they will not.
func (h *Holder) CheckSendingKey(ctx context.Context) (ends time.Time, err error) {
	id := h.Identity()
	ends, refused := h.host.JudgeSendingKey(ctx)
	if refused != nil || !ends.IsZero() {
		h.LookForSwitch(ctx, 0)
	}
	switch {
	case id != h.Identity():
		return h.CheckSendingKey(ctx)
	case refused != nil && refused.Code == errs.CodeKeyChanged:
		return ends, h.NoteOutdated(id, nil, refused)
	case refused != nil:
		return ends, refused
	case !ends.IsZero() && h.watchesKey:
		h.host.Warn("", "the organisation has signed a newer identity key, so sends will fail from %s: deploy the "+
			"service's current credentials", ends.UTC().Format(time.RFC3339))
	}
	return ends, nil
}

// CatchUpWith makes the client switch keys if the owner of a mailbox is a successor of its key. It returns an error if
// the credentials do not have that key. probe is for the same mailbox.
func (h *Holder) CatchUpWith(owner *pinstore.Claim, probe Probe) error {
	isAhead := func(id *envelope.Identity) bool {
		return owner.Key != id.PublicKey() && owner.HasHadKey(id.Name(), id.PublicKey())
	}
	if !h.watchesKey || !isAhead(h.Identity()) {
		return nil
	}
	arrives := h.config.FollowsAnyKey && h.isRekeyUnderWay()
	h.reloadFiles()
	h.FollowClaim(owner)
	id := h.Identity()
	if !isAhead(id) {
		return nil
	}
	e := errs.New(errs.CodeKeyChanged, ErrOutdated, "")
	e.Hint = "Deploy the file that sealmq id rekey has changed. If that command was interrupted, run it again"
	if h.path == "" {
		e.Hint = "Restart the program with the credentials that sealmq id rekey has changed"
	}
	e.Retryable = arrives
	return h.NoteOutdated(id, probe, e)
}
