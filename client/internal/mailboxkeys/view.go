package mailboxkeys

import (
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// View holds what was known about a mailbox at one time. It must not be changed.
type View struct {
	Ref     wire.MailboxRef
	Record  *envelope.KeyRecord // verified; nil if there is none; a sender's may lack its keys
	Signer  *pinstore.Claim     // of record
	Owner   string              // the principal, according to the nodes
	Lease   time.Duration
	TTL     time.Duration
	At      time.Time
	Clocks  Clocks // when the nodes answered
	Version uint64
	Keys    uint8      // where the owner's private keys are: a value of wire.SettingKeys
	Forms   wire.Opens // the newer ones that its receivers open
	Strict  bool       // it has order=strict

	BackoffFirst, BackoffMost time.Duration // after a handler has failed; 0 for the defaults

	SignedTTL time.Duration // the TTL above 14 days that signer has signed, if any
	StaleTTL  bool          // the mailbox has a TTL above 14 days that another key has signed
	Extends   bool          // the owner has signed an extension; see allowedBy
	Consent   Consent       // to signed receipts
	ShortTTL  time.Duration // the nodes' word for a TTL below 14 days, or 0; only for warnings

	Incarnation uint64           // of the node that said all this
	Newest      *pinstore.Record // nil if the client has seen no record under this name
	Behind      bool             // record is older than newest, as after a restore
	MayReplace  bool             // the nodes let this identity take the mailbox over without a lineage

	// reclaims is set while this client makes itself the owner in place of another identity key.
	reclaims bool
	// abandonsKeys lets it begin an empty keyring if none of its identity keys opens the present one.
	abandonsKeys bool
	// releasesKeys is set while this client carries out its own command keys=cluster.
	releasesKeys bool
	// imported has the private keys that an export has brought, sealed to the identity.
	imported *keystore.Ring
	// skipEpochs is how many epoch numbers the next new keys leave out.
	skipEpochs uint32
	// minVersion, if it is set, is the lowest version that the next key record may have.
	minVersion uint64
}

// IsCurrent reports whether v, which may be nil, was neither found to be out of date nor overtaken by a restore.
func (v *View) IsCurrent(incarnation uint64) bool {
	return v != nil && !v.At.IsZero() && v.Incarnation == incarnation
}

// HasKeys reports whether v has the keys to open a session with.
func (v *View) HasKeys() bool { return v != nil && v.Record != nil && len(v.Record.Epochs) > 0 }

// AsNewest returns the key record as the pins store it.
func (v *View) AsNewest(cluster string) *pinstore.Record {
	return pinstore.NewRecord(v.Record, v.Signer, cluster, v.Ref.ID, v.Version, v.Incarnation, v.Clocks.Local)
}

// CompareWithNewest compares the key record with the newest one that was known before, and sets newest and behind. An
// older record is an error, unless the cluster may have been restored, or the mailbox imported, since it had the newer
// one.
func (v *View) CompareWithNewest(before *pinstore.Record, cluster string) error {
	v.Newest = before
	if before != nil && (before.Mailbox == v.Ref.ID || before.SameOwner(v.Record)) {
		switch err := before.Admits(v.Record, v.Clocks.Local); {
		case err == nil:
		case v.Incarnation > before.Incarnation, before.Recalled, before.Mailbox != v.Ref.ID:
			v.Behind = true
			return nil
		case v.Record == nil:
			return errs.Unreachable(err, "the node does not have the mailbox's key record yet")
		case errors.Is(err, envelope.ErrRollback):
			return errs.Unreachable(err,
				"the node returned an older key record for the mailbox than the client has already seen")
		default:
			return errs.New(errs.CodeBadSeal, err, "the mailbox's key record is invalid")
		}
	}
	if v.Record != nil {
		v.Newest = v.AsNewest(cluster)
	}
	return nil
}

// A TTL above 14 days counts only if the identity key in the mailbox's key record has signed it. So a new identity key
// signs it again, right after it has published its first record.

// LearnTTL checks the signature of a long TTL against the key record.
func (v *View) LearnTTL(signed []byte) {
	if signed == nil || v.Record == nil {
		return
	}
	ttl, err := envelope.VerifyLife(signed, v.Signer.Key, v.Ref.ID)
	v.SignedTTL, v.StaleTTL = ttl, err != nil
	if err != nil {
		ttl = v.formerTTL(signed)
	}
	if ttl > 0 && v.Newest.SameOwner(v.Record) {
		v.TTL = ttl
	}
}

// formerTTL returns the TTL that a recently replaced key has signed, or 0. The record and the TTL change in two steps.
// A former key's signature counts for as long as its messages do, so that no session begins with a short TTL in
// between. After a restore, that key can be several steps back.
func (v *View) formerTTL(signed []byte) time.Duration {
	for _, step := range v.Signer.Lineage.Steps {
		if former, _ := v.Signer.AsFormer(step.From); v.At.Before(former.Replaced.Add(org.Overlap)) {
			if ttl, err := envelope.VerifyLife(signed, step.From, v.Ref.ID); err == nil {
				return ttl
			}
		}
	}
	return 0
}

// LearnExtension applies the extension of the key record. The extension of an earlier record, or one that a former key
// has signed, only shows that the owner once chose to extend. The setting itself is a node's word.
func (v *View) LearnExtension(signed []byte) {
	if signed == nil || v.Record == nil {
		return
	}
	err, keys := v.Record.Extend(signed), v.Signer.Keys()
	if errors.Is(err, envelope.ErrSignature) { // Only the former keys are left.
		keys = keys[1:]
	}
	v.Extends = err == nil || slices.ContainsFunc(keys, func(key [32]byte) bool {
		return envelope.VerifyExtension(signed, key, v.Ref.ID) == nil
	})
}

// Consent says which key of a mailbox's owner has agreed to sign receipts.
type Consent uint8

// The values of Consent.
const (
	ConsentNone Consent = iota
	ConsentCurrent
	ConsentFormer
)

// ConsentOf verifies the consent in a reply. A former key's consent counts, so that rekeying, a restore from before the
// rekeying and the import of an old export all keep it. owner may be nil.
func ConsentOf(mailbox string, reply *wire.ResolveReply, owner *pinstore.Claim) Consent {
	signed := reply.ReceiptConsent()
	if signed == nil || owner == nil {
		return ConsentNone
	}
	if envelope.VerifyReceiptConsent(signed, owner.Key, mailbox, reply.ID) == nil {
		return ConsentCurrent
	}
	for _, step := range owner.Lineage.Steps {
		if envelope.VerifyReceiptConsent(signed, step.From, mailbox, reply.ID) == nil {
			return ConsentFormer
		}
	}
	return ConsentNone
}
