package client

import (
	"context"
	"crypto/sha256"
	"errors"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// Labels count only if the identity key in the mailbox's key record has signed them. A former key's signature never
// counts, because that key may have been stolen. A new key therefore countersigns the labels before it publishes its
// first record, and they verify at every step of a rekey.

// storedLabels are the labels as a node has returned them.
type storedLabels struct {
	wire.LabelsReply
	incarnation uint64      // before the node was asked
	seen        *seenLabels // before the node was asked; nil if the client had seen none
	known       *resolved   // has the key record that the reply names; set by resolveLabels
}

// seenLabels is the newest version of a mailbox's labels that the client has verified or written.
type seenLabels struct {
	version uint64
	// The rest says what the version applies to.
	id                  [16]byte
	owner               [32]byte
	record, incarnation uint64
}

// versionFor returns the version that labels must at least have. It is 0 if they may have gone back since: in a new
// mailbox, under a new identity key, after a restore, and after an import, which skips versions of the key record.
func (s *seenLabels) versionFor(known *resolved) uint64 {
	if s == nil || known.Record == nil || s.id != known.Ref.ID || s.owner != known.Signer.Key ||
		s.incarnation != known.Incarnation || known.Version >= s.record+mailboxkeys.LostRenewals {
		return 0
	}
	return s.version
}

// noteLabels remembers the highest version of the labels that the client has seen, so that it detects older ones.
func (b *mailbox) noteLabels(known *resolved, version uint64) {
	b.memory.mu.Lock()
	defer b.memory.mu.Unlock()
	version = max(version, b.memory.labels.versionFor(known))
	b.memory.labels = &seenLabels{version, known.Ref.ID, known.Signer.Key, known.Version, known.Incarnation}
}

// fetchLabels asks the cluster for the mailbox's signed labels. It does not verify them.
func (b *mailbox) fetchLabels(ctx context.Context) (*storedLabels, error) {
	s := &storedLabels{incarnation: b.c.Incarnation()}
	b.memory.mu.Lock()
	s.seen = b.memory.labels
	b.memory.mu.Unlock()
	err := b.c.callSlot(ctx, b.slot, &wire.LabelsGet{Name: b.name}, &s.LabelsReply)
	return s, b.c.explainDenial(b.name, wire.ActionSend, err)
}

// fetchLabelsOf returns the signed labels of the mailbox with an id, or nil if another mailbox has the name now.
func (b *mailbox) fetchLabelsOf(ctx context.Context, id [16]byte) ([]byte, error) {
	s, err := b.fetchLabels(ctx)
	if err == nil && s.ID != id {
		return nil, nil
	}
	return s.Labels, err
}

// resolveLabels finds the key record that belongs to the labels, and checks it against the pins.
func (b *mailbox) resolveLabels(ctx context.Context, s *storedLabels) error {
	fits := func(known *resolved) bool {
		return known.Ref.ID == s.ID && known.Version == s.RecordVersion && known.Incarnation == s.incarnation
	}
	known, err := b.resolve(ctx, recordFresh)
	if err == nil && !fits(known) {
		known, err = b.resolve(ctx, 0)
	}
	switch {
	case err != nil:
		return err
	case !fits(known):
		return errLabelsChanged()
	case b.c.self.IsNamesake(known.Signer):
		if again, err := b.keys.HadTakenOver(ctx, known); err != nil {
			return err
		} else if again {
			return b.renewKeysForLabels(ctx)
		}
		return known.Signer.Namesake()
	case known.Behind && !known.Newest.SameOwner(known.Record) && len(s.Labels) > 0:
		return known.Newest.AwaitsOwner()
	}
	s.known = known
	return nil
}

// errLabelsChanged returns a retryable error for labels or keys that another client has just changed.
func errLabelsChanged() error {
	return errs.Unreachable(nil, "other clients keep changing the mailbox's labels or keys")
}

// renewKeysForLabels gives the mailbox a key record of this identity, and returns an error that makes the caller try
// again.
func (b *mailbox) renewKeysForLabels(ctx context.Context) error {
	b.keys.CheckSoon()
	if _, err := b.keys.RenewIfDue(ctx); err != nil {
		return err
	}
	return errLabelsChanged()
}

// readLabels fetches the mailbox's labels, and verifies that its owner has signed them.
func (b *mailbox) readLabels(ctx context.Context) (map[string]string, error) {
	s, err := b.fetchLabels(ctx)
	if err != nil {
		return nil, err
	}
	if len(s.Labels) == 0 && s.seen == nil { // There is nothing to verify, so no owner is pinned.
		return map[string]string{}, nil
	}
	if err := b.resolveLabels(ctx, s); err != nil {
		return nil, err
	}
	labels, err := b.verifyLabels(s)
	return labels.Values, err
}

// fetchOwnLabels fetches and resolves the labels of a mailbox that the client owns.
func (b *mailbox) fetchOwnLabels(ctx context.Context) (*storedLabels, error) {
	s, err := b.fetchLabels(ctx)
	if err == nil {
		err = b.resolveLabels(ctx, s)
	}
	switch {
	case err != nil:
		return nil, err
	case !b.keys.Owns(s.known):
		e := errs.New(CodePermissionDenied, nil, "labels must be signed by the mailbox owner, %q", s.known.Owner)
		e.Hint = "Change the labels as the owner"
		return nil, e
	case s.known.Record == nil:
		return nil, b.renewKeysForLabels(ctx)
	}
	return s, nil
}

// verifyLabels checks the signature and the version of resolved labels.
func (b *mailbox) verifyLabels(s *storedLabels) (envelope.Labels, error) {
	labels := envelope.Labels{Values: map[string]string{}}
	if len(s.Labels) > 0 {
		err := envelope.ErrSignature
		if s.known.Record != nil {
			labels, err = envelope.VerifyLabels(s.Labels, s.known.Signer.Key, b.name, s.ID)
		}
		if err != nil {
			e := errs.New(CodeBadSeal, err, "the mailbox's labels are not signed by its owner's current key")
			e.Hint = "If the owner's identity was replaced, the owner must sign the labels again. Otherwise a node " +
				"may be compromised. To review the labels, run: sealmq mailbox label " + b.name + " --unverified"
			return envelope.Labels{}, e
		}
	}
	if labels.Version < s.seen.versionFor(s.known) {
		return envelope.Labels{}, errs.Unreachable(nil,
			"the node returned older labels for the mailbox than the client has already seen")
	}
	if len(s.Labels) > 0 {
		b.noteLabels(s.known, labels.Version)
	}
	return labels, nil
}

// writeLabels replaces resolved labels of the given version. The new version is at least the current time in
// milliseconds, so it is also above the versions that a restore or an import has lost.
func (b *mailbox) writeLabels(ctx context.Context, s *storedLabels, version uint64, values map[string]string) error {
	ahead := s.known.Clocks.Local.Sub(s.known.Clocks.Running())
	now := max(b.c.now().Add(-ahead).UnixMilli(), 0)
	version = max(version+1, s.seen.versionFor(s.known)+1, uint64(now))
	signed, err := b.c.identity().SignLabels(b.name, s.ID, envelope.Labels{Version: version, Values: values})
	if errors.Is(err, envelope.ErrTooLarge) {
		e := errs.New(CodeTooLarge, err, "")
		e.Hint = "Remove or shorten some labels"
		return e
	} else if err != nil {
		return errs.New(CodeBadRequest, err, "")
	}
	if err := b.putLabels(ctx, s.known, s.Labels, signed); err != nil {
		return err
	}
	b.noteLabels(s.known, version)
	return nil
}

// putLabels stores signed labels if the mailbox still has the previous ones, and the identity key of known. Otherwise
// it returns an error that makes the caller try again.
func (b *mailbox) putLabels(ctx context.Context, known *resolved, previous, signed []byte) error {
	err := b.c.callSlot(ctx, b.slot, &wire.LabelsPut{
		Mailbox: known.Ref, OwnerKey: known.Signer.Key, PreviousHash: sha256.Sum256(previous), Labels: signed,
	}, &wire.Done{})
	if errs.Is(err, CodePreconditionFailed) {
		return errLabelsChanged()
	}
	return err
}

// inheritLabels countersigns the stored labels if the key former has signed them, and this identity has not.
func (b *mailbox) inheritLabels(ctx context.Context, known *resolved, former [32]byte) error {
	stored, err := b.fetchLabelsOf(ctx, known.Ref.ID)
	if err != nil {
		return err
	}
	signed, ok := b.c.countersign(stored, former, b.name, known.Ref.ID)
	if !ok {
		return nil
	}
	if known.Version < mailboxkeys.FirstVersion(known.Incarnation) {
		b.c.log.Warn("a restore has brought back labels that a former identity key has signed; if that key was " +
			"stolen, check them with: sealmq mailbox label NAME")
	}
	return b.putLabels(ctx, known, stored, signed)
}

// countersign adds this identity's signature to labels that need it. It does so only if former is a key that the
// identity has succeeded. A node can make up any other key, and can then sign labels with it.
func (c *Client) countersign(signed []byte, former [32]byte, name string, id [16]byte) (_ []byte, ok bool) {
	_, err := envelope.VerifyLabels(signed, c.identity().PublicKey(), name, id)
	if err == nil || !c.self.IsFormerKey(former) {
		return nil, false
	}
	signed, err = c.identity().CountersignLabels(signed, former, name, id)
	return signed, err == nil
}
