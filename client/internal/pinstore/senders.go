package pinstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/shell"
)

// This file has the rule that decides which messages of a sender are accepted. It judges a message by what was true
// when it was stored, unless a person has distrusted its key since.

// SenderClaim is the claim of a session, with all that the client knows about it besides the pins.
type SenderClaim struct {
	Claim
	Verdict   org.Verdict
	Successor [32]byte // the key that the organisation has signed next
	KnownOnly bool     // names that are not pinned are refused
	// Self is the client's own claim if the sender has its name. The client then knows that the sender's key is not
	// the present one, so a node must show the statement that has replaced it.
	Self *Claim
	// Saved is set if the client has the sender's private key among its own. It then judges the key as a partner does.
	Saved bool

	// Unsigned is set unless the sender has a valid signature. It is the error for the messages that are refused for
	// that reason.
	Unsigned *errs.Error
	// A pin can stand in for that signature, for messages that were stored by PinCountsUntil. Zero sets no end.
	PinCountsUntil time.Time
	Unverified     bool // the user also wants the messages of senders that have neither a signature nor a pin
}

// Acceptance says which messages of a sender are accepted, and as what.
type Acceptance struct {
	Trust string
	Moved bool // the pin has moved to the sender's key
	// Unless Until is zero, Trust holds only for messages that were stored by then. A later one is refused with Late.
	Until time.Time
	Late  *errs.Error
}

// JudgeSender decides about the sender of a session. It does not pin a new name.
func (p *Store) JudgeSender(ctx context.Context, c *SenderClaim) (a Acceptance, err error) {
	rule := func(all *pinned) (change pinChange, err error) {
		a, change, err = all.judgeSender(c)
		return change, err
	}
	err = p.decideWithin(ctx, rule)
	return a, err
}

// judgeSender lets a person's decisions overrule the organisation and the pins.
func (all *pinned) judgeSender(c *SenderClaim) (Acceptance, pinChange, error) {
	if c.Self != nil && !c.Saved && (!c.wasReplaced() || c.sharesKeyWith(c.Self)) {
		return Acceptance{}, nil, c.Namesake()
	}
	a, change, err := all.judgeByEvidence(c)
	k, found := all.effectivePin(c.Name)
	if !found || !c.From(k.Principal) {
		return a, change, err
	}
	consent, distrusted := k.consentFor(c.Key)
	_, isFormer := k.asFormer(c.Key)
	known := c.Key == k.Key || isFormer
	byStatement := err == nil && !c.Verdict.Until.IsZero()
	switch {
	case err == nil && (known || a.Moved || c.Lineage.Since(k.Key) != nil):
		if !a.Until.IsZero() && consent.After(a.Until) {
			a.Until = consent
		}
	case !consent.IsZero():
		return Acceptance{Trust: TrustFormer, Until: consent, Late: c.distrustedError()}, nil, nil
	case k.Blocked && known:
		return Acceptance{}, nil, c.adviseConsent(k.refuseBlocked(&c.Claim))
	case distrusted, byStatement && c.Verdict.Since.Before(timeOfMinute(k.accepted)):
		return Acceptance{}, nil, c.distrustedError()
	case byStatement && (!k.heedsAuthority(c.By) || c.Verdict.Since.Before(timeOfMinute(k.withMarks(c.By).accepted))):
		return Acceptance{}, nil, c.adviseConsent(c.newRefusal("was once signed, but is not the pinned key",
			"If this key was stolen, its messages may be forged"))
	}
	return a, change, err
}

// judgeByEvidence decides by the organisation's statements and by the pins.
func (all *pinned) judgeByEvidence(c *SenderClaim) (Acceptance, pinChange, error) {
	knownOnly := c.KnownOnly || all.isKnownOnly()
	if a, ok := all.judgeByPastStatement(c, knownOnly); ok {
		return a, nil, nil
	}
	needsPin := c.Unsigned != nil && !c.Unverified
	s, change, err := all.judgeClaim(&c.Claim, knownOnly || needsPin)
	if err != nil {
		if found := all.hasPin(c.Name); c.Unsigned != nil && (!found || !c.PinCountsUntil.IsZero()) {
			err = c.refuseUnsigned(found)
		}
		return Acceptance{}, change, err
	}
	k, _ := all.effectivePin(c.Name)
	a := c.extendOverlap(c.Accept(s), k)
	if c.Unsigned == nil || c.PinCountsUntil.IsZero() {
		return a, change, nil
	}
	until := slices.MaxFunc([]time.Time{c.PinCountsUntil, c.Verdict.Until}, time.Time.Compare)
	if a.Until.IsZero() || until.Before(a.Until) {
		a.Until, a.Late = until, c.refuseUnsigned(true)
	}
	if c.wasReplaced() {
		// A pin that moved to this key would be newer than the statement for its replacement, and would refuse that.
		return Acceptance{Trust: TrustFormer, Until: a.Until, Late: a.Late}, nil, nil
	}
	return a, change, nil
}

// judgeByPastStatement accepts the earlier messages of a key that was signed, and that the pins do not know.
func (all *pinned) judgeByPastStatement(c *SenderClaim, knownOnly bool) (a Acceptance, ok bool) {
	if c.Verdict.Until.IsZero() || knownOnly {
		return a, false
	}
	a = Acceptance{Trust: TrustFormer, Until: c.Verdict.Until, Late: c.Unsigned}
	k, found := all.effectivePin(c.Name)
	if !found {
		return a, c.From(c.Name)
	}
	if _, isFormer := k.asFormer(c.Key); isFormer || k.Blocked || slices.Contains(c.Keys(), k.Key) {
		return a, false
	}
	// A node may be hiding that the pinned key has replaced this one.
	if end := k.FirstSeen.Add(org.Overlap); !c.wasReplaced() && c.Verdict.Since.Before(k.FirstSeen) &&
		end.Before(a.Until) {
		a.Until = end
	}
	// A key that descends from a former one, and has no statement of its own, may be a thief's.
	forks := slices.ContainsFunc(k.former, func(f formerKey) bool {
		return c.Lineage.Since(f.key) != nil && !c.Verdict.Since.After(timeOfMinute(f.minute))
	})
	return a, c.From(k.Principal) && !forks
}

// wasReplaced reports whether the organisation has signed the sender's key, and later another one in its place.
func (c *SenderClaim) wasReplaced() bool { return c.Verdict.Other && !c.Verdict.Until.IsZero() }

func (c *Claim) sharesKeyWith(other *Claim) bool {
	keys := other.Keys()
	return slices.ContainsFunc(c.Keys(), func(key [32]byte) bool { return slices.Contains(keys, key) })
}

// Accept returns the acceptance that follows from the standing of a claim.
func (c *Claim) Accept(s Standing) Acceptance {
	if s.Trust == TrustFormer {
		return Acceptance{Trust: TrustFormer, Until: s.Replaced.Add(org.Overlap), Late: c.Replaced()}
	}
	return Acceptance{Trust: s.Trust, Moved: s.Moved}
}

// refuseUnsigned returns Unsigned with the next step that opens the sender's earlier messages.
func (c *SenderClaim) refuseUnsigned(pinned bool) *errs.Error {
	if c.PinCountsUntil.IsZero() {
		return c.Unsigned
	}
	command := "add"
	if pinned {
		command = "allow-earlier"
	}
	advised := c.withTrustCommand(c.Unsigned, command)
	if !c.Verdict.EverSigned() {
		advised.Hint += fmt.Sprintf(". In place of that, confirm the key with its owner, and open them for every "+
			"receiver where the organisation's key is: sealmq org sign %s %x --earlier", shell.Quote(c.Name), c.Key)
	}
	return advised
}

func (c *Claim) distrustedError() *errs.Error {
	return c.adviseConsent(c.newRefusal(
		"is distrusted, because the name was blocked or another key was accepted for it",
		"If this key was stolen, its messages may be forged"))
}

// adviseConsent returns a copy of e whose hint also says how to allow the key's earlier messages.
func (c *Claim) adviseConsent(e *errs.Error) *errs.Error {
	return c.withTrustCommand(e, "allow-earlier")
}

// withTrustCommand returns a copy of e whose hint also names a subcommand of "sealmq trust".
func (c *Claim) withTrustCommand(e *errs.Error, command string) *errs.Error {
	advised := *e
	advised.Hint += fmt.Sprintf(". To open only its earlier messages, confirm the fingerprint %s with its owner, and "+
		"run: sealmq trust %s %s %x", envelope.Fingerprint(c.Key), command, shell.Quote(c.Name), c.Key)
	return &advised
}
