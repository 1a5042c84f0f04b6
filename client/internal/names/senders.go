package names

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/internal/org"
)

// Judgement is the decision about the sender of a session. It holds until it expires, or until the pins change.
type Judgement struct {
	pinstore.Acceptance
	Expires time.Time
	Refused *errs.Error // If this is set, none of the sender's messages is accepted.
	Signed  bool        // The organisation signs the sender's key at present.
}

// Inbox describes the mailbox that a message is read from.
type Inbox struct {
	Owner     *pinstore.Claim // The signer of its key record, or nil.
	Principal string          // Its owner according to the nodes.
}

// JudgeSender decides about the sender of a session. It does not pin a new name.
func (d *Directory) JudgeSender(ctx context.Context, sender *pinstore.Claim, in Inbox, now time.Time) Judgement {
	if sender.Name != d.host.Identity().Name() {
		return d.judgeOtherKey(ctx, sender, nil, now)
	}
	j, self := Judgement{Expires: now.Add(statementsFresh)}, d.ownClaim()
	if sender.Key == self.Key {
		m, _ := d.host.Membership()
		j.Trust = pinstore.TrustPinned
		j.Signed = m != nil && m.Name != nil && slices.Contains(self.Keys(), m.Name.Key) && m.Name.ValidAt(now)
		return j
	}
	// A host that has nothing but identity.key learns its former keys from the mailbox.
	if owner := in.Owner; self.Lineage.Steps == nil && owner != nil && owner.Key == self.Key {
		self = *owner
	}
	if s, is := self.AsFormer(sender.Key); is && (sender.From(self.Name) || sender.From(in.Principal)) {
		j.Acceptance = d.extendOwnOverlap(ctx, sender.Accept(s), sender, &self)
		return j
	}
	// Any other key with the client's own name counts only as one that was lost and replaced, or that it has saved.
	j = d.judgeOtherKey(ctx, sender, &self, now)
	j.Late = sender.Namesake()
	if j.Trust != pinstore.TrustFormer && (j.Refused == nil || j.Refused.Code == errs.CodeKeyChanged) {
		j.Refused = j.Late
	}
	return j
}

// judgeOtherKey decides about a key that is not the client's own. self is nil unless the name is.
func (d *Directory) judgeOtherKey(ctx context.Context, sender, self *pinstore.Claim, now time.Time) Judgement {
	j := Judgement{Expires: now.Add(statementsFresh)}
	claim, failed := d.collectEvidence(ctx, sender)
	if failed != nil {
		j.Refused = failed
		return j
	}
	claim.Self, claim.Saved = self, self != nil && d.HasKey != nil && d.HasKey(sender.Key)
	signed := claim.Verdict.Signed
	if signed != nil {
		j.Expires = earlier(j.Expires, signed.Until)
	} else if claim.Unsigned != nil { // The organisation may sign it at any moment.
		j.Expires = now.Add(time.Second)
	}
	var err error
	if j.Acceptance, err = d.Pins.JudgeSender(ctx, claim); err != nil {
		j.Refused = pinstore.CallError(err)
		return j
	}
	j.Signed = signed != nil && j.Trust != pinstore.TrustFormer && !claim.Verdict.Retired
	return j
}

// collectEvidence adds to a claim what its organisation says of it, and what the client requires.
func (d *Directory) collectEvidence(ctx context.Context, sender *pinstore.Claim) (*pinstore.SenderClaim, *errs.Error) {
	by, err := d.authorityOf(sender.Name)
	if err != nil && !d.Offline {
		return nil, err
	}
	v, successor, err := d.findVerdict(ctx, sender, by)
	if err != nil {
		return nil, err
	}
	claim := &pinstore.SenderClaim{Claim: *sender, Verdict: v, Successor: successor, KnownOnly: d.KnownOnly}
	claim.By = by.forPins()
	switch {
	case v.Signed != nil:
		claim.Signed = v.Signed.Since
	case d.Offline:
		claim.Unverified = d.Unverified
		claim.Unsigned = sender.Unsigned("is not pinned, and its signed name cannot be looked up without the cluster",
			"Repeat this when the cluster answers, or pin the key in place of any other with sealmq trust add. "+
				"To open the message without knowing who sent it, add --unverified")
	default:
		claim.Unsigned = by.explain(sender.Unsigned(whyUnsigned(v)))
		claim.PinCountsUntil = d.findEndOfPins(by, v)
	}
	claim.Unvouched = claim.Unsigned != nil
	return claim, nil
}

// findEndOfPins returns the last time of storing for which a pin stands in for a signature. Zero sets no end.
func (d *Directory) findEndOfPins(by authority, v org.Verdict) time.Time {
	switch {
	case d.Exported && !v.EverSigned(): // The pins open such a message without a cluster too.
		return time.Time{}
	case by.awaitsMove(): // All mail so far is from before the move.
		return d.host.Now().Add(statementsFresh)
	}
	return later(by.since, time.Unix(0, 0)) // A scope without a time has no mail from before it.
}

// findVerdict returns what an organisation says of a claim, and which key it has signed next. It fails only if the
// client remembers no valid signature, and cannot ask the cluster.
func (d *Directory) findVerdict(ctx context.Context, claim *pinstore.Claim, by authority,
) (v org.Verdict, successor [32]byte, _ *errs.Error) {
	if !by.known || d.Offline {
		return v, successor, nil
	}
	now := d.host.Now()
	q := lookup{name: claim.Name, ofName: by}
	q.enough = func(keys, _ []*org.Statement) bool {
		return org.Judge(keys, claim.Name, claim.Keys(), now).SignsKey(claim.Key)
	}
	keys, _, failed := d.findStatements(ctx, q)
	v, successor = d.judgeName(keys, claim, now)
	v.Retired = d.updateName(q, nil).retired
	if v.Signed != nil {
		return v, successor, nil
	}
	return v, successor, failed
}
