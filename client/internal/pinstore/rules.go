package pinstore

import (
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
)

// Pin binds a name to an identity key. It is part of the public API, with all its exported fields and methods, through
// an alias in package client.
type Pin struct {
	Name      string
	Key       [32]byte
	FirstSeen time.Time
	// Offered is a different key that was seen later under the name and was refused, or zero if there was none.
	Offered   [32]byte
	OfferedAt time.Time
	// Principal is the only principal that may use the name. If it is empty, any principal may.
	Principal string
	// Blocked is true if all keys are rejected for the name until one is accepted; see [Store.Block].
	Blocked bool
}

// Fingerprint returns the fingerprint of the pinned key, or "" for a blocked name without one.
func (p Pin) Fingerprint() string {
	if p.Blocked && p.Key == [32]byte{} {
		return ""
	}
	return envelope.Fingerprint(p.Key)
}

// forCaller returns the pin with zeros in the place of noKey.
func (p Pin) forCaller() Pin {
	if p.Key == noKey {
		p.Key = [32]byte{}
	}
	return p
}

// Changed reports whether another key was offered under the name; see [Store.AcceptKey].
func (p Pin) Changed() bool { return p.Offered != [32]byte{} }

// The rules by which a name belongs to a key. They change nothing by themselves, but return what is to change.

const (
	pinsMax   = 1 << 16
	offersMax = 8 // refused keys that are noted for a name
)

var errPinsFull = fmt.Errorf("the limit of %d pins is reached: remove some with sealmq trust rm", pinsMax)

// A Claim is a key that has signed a session or a key record under a name.
type Claim struct {
	Name      string
	Key       [32]byte
	Principal string          // the nodes' word, which can only speak against the claim; empty if they give none
	Lineage   lineage.Lineage // verified
	By        Authority

	Signed    time.Time // since when the organisation has signed the key
	Unvouched bool      // the client has no valid signature for this key
}

// HasHadKey reports whether the claim, which may be nil, is for a name, and has or has had a key.
func (c *Claim) HasHadKey(name string, key [32]byte) bool {
	return c != nil && c.Name == name && (c.Key == key || c.Lineage.Since(key) != nil)
}

// Keys returns the key of a claim, and those that have signed it as their successor.
func (c *Claim) Keys() [][32]byte {
	keys := [][32]byte{c.Key}
	for _, step := range c.Lineage.Steps {
		keys = append(keys, step.From)
	}
	return keys
}

// NewClaim leaves out a lineage that does not verify: a node could have done that as well.
func NewClaim(name string, key [32]byte, principal string, steps []byte) Claim {
	c := Claim{Name: name, Key: key, Principal: principal}
	if l, err := lineage.Verify(steps, key); err == nil && l.Name == name {
		c.Lineage = l
	}
	return c
}

// From reports whether nothing says that the claim is from another principal than this one, which is empty for any.
func (c *Claim) From(principal string) bool {
	return c.Principal == "" || principal == "" || c.Principal == principal
}

// knownName is all that the pins hold of a name.
type knownName struct {
	Pin
	pinNote
}

type pinNote struct {
	former []formerKey
	offers [][32]byte // refused keys
	marks  marks
	decisions

	conflict bool // The name is blocked because two places disagree. This is not stored.
	forked   bool // Only two successors have blocked the name. This is not stored, so a saved block needs a person.
}

func (n pinNote) isEmpty() bool {
	return len(n.former)+len(n.offers) == 0 && n.marks == 0 && !n.hasAny()
}

// formerKey is a key that has signed its successor.
type formerKey struct {
	key    [32]byte
	minute uint32
}

func pinTime() time.Time { return time.Now().UTC().Truncate(time.Second) }

// firstPin returns the pin that a first contact makes.
func (c *Claim) firstPin() knownName {
	k := knownName{Pin{Name: c.Name, Principal: c.Principal}, pinNote{marks: c.By.marksForNewPin()}}
	return k.movedTo(c.Key, c.Lineage.Steps)
}

// movedTo returns k with the key that steps lead to.
func (k knownName) movedTo(key [32]byte, steps []lineage.Step) knownName {
	now, former := pinTime(), slices.Clone(k.former)
	for i, s := range steps {
		former = append(former, formerKey{s.From, min(lineage.Replaced(steps[i:]), uint32(now.Unix()/60))})
	}
	return knownName{
		Pin{Name: k.Name, Key: key, FirstSeen: now, Principal: k.Principal},
		pinNote{former: lastOf(former, lineage.MaxSteps), marks: k.marks &^ markFollowed, decisions: k.decisions},
	}
}

// withPredecessors returns k with the former keys of a claim, whose messages may still wait. A key that k knows already
// keeps its standing, and a lineage pushes out no former key.
func (k knownName) withPredecessors(c *Claim) knownName {
	unknown := slices.DeleteFunc(c.firstPin().former, func(f formerKey) bool {
		return slices.ContainsFunc(k.former, hasKey(f.key)) || slices.ContainsFunc(k.distrusted, hasKey(f.key))
	})
	k.former = slices.Concat(k.former, lastOf(unknown, lineage.MaxSteps-len(k.former)))
	return k
}

// withRefusedKey returns k with one more refused key.
func (k knownName) withRefusedKey(key [32]byte) knownName {
	k.Offered, k.OfferedAt = key, pinTime()
	k.offers = withOffer(k.offers, key)
	return k
}

// withOffer returns the refused keys with one more. If the list is full, the new key replaces the last.
func withOffer(offers [][32]byte, key [32]byte) [][32]byte {
	if slices.Contains(offers, key) {
		return offers
	}
	return append(slices.Clone(offers[:min(len(offers), offersMax-1)]), key)
}

func (k knownName) keyChangedError(key [32]byte) error {
	return &KeyChangedError{k.Name, k.Fingerprint(), envelope.Fingerprint(key)}
}

// The values of Standing.Trust. They are documented in package client.
const (
	TrustPinned = "pinned"
	TrustNew    = "new"
	TrustFormer = "former"
)

// Standing is what the pins say of a claim that they do not refuse.
type Standing struct {
	Trust    string
	Replaced time.Time // of TrustFormer
	Moved    bool      // the pin moves to the claim's key
}

// asFormer returns the standing of a key if it is a former one.
func (k knownName) asFormer(key [32]byte) (Standing, bool) {
	for _, f := range k.former {
		if f.key == key {
			return Standing{Trust: TrustFormer, Replaced: timeOfMinute(f.minute)}, true
		}
	}
	return Standing{}, false
}

// AsFormer returns the standing of a key if the lineage of c has it as a former key.
func (c *Claim) AsFormer(key [32]byte) (Standing, bool) { return c.firstPin().asFormer(key) }

// judgeClaim compares a claim with the pins. It pins no new name.
func (all *pinned) judgeClaim(c *Claim, knownOnly bool) (s Standing, change pinChange, err error) {
	k, found := all.effectivePin(c.Name)
	former, isFormer := k.asFormer(c.Key)
	if k.forked && !isFormer && k.yieldsTo(c) { // The organisation has chosen among the successors.
		k.Blocked, k.forked = false, false
		change = replaceName(k)
	}
	switch {
	case !found && !c.From(c.Name), !c.From(k.Principal):
		return s, nil, c.otherPrincipalError()
	case !found && knownOnly:
		return s, nil, c.unknownNameError()
	case !found && len(all.pins) >= pinsMax && c.Signed.IsZero():
		return s, nil, c.newRefusal("cannot be pinned", errPinsFull.Error())
	case !found:
		return Standing{Trust: TrustNew}, nil, nil
	case c.Key != k.Key && !isFormer && k.Key != noKey:
		return k.judgeOtherKey(c)
	case k.Blocked:
		return s, nil, k.refuseBlocked(c)
	case isFormer:
		return former, nil, nil
	}
	return Standing{Trust: TrustPinned}, change, nil
}

// yieldsTo reports whether the organisation's signature for a claim overrules the pin. A statement from before the pin
// proves nothing against it: a node may have kept that of a stolen key.
func (k knownName) yieldsTo(c *Claim) bool {
	return !c.Signed.IsZero() && !c.Signed.Before(k.FirstSeen) && k.heedsAuthority(c.By)
}

// judgeOtherKey decides about a key that the name has never had.
func (k knownName) judgeOtherKey(c *Claim) (s Standing, change pinChange, err error) {
	heard := !k.Blocked && (k.Principal != "" || c.From(c.Name))
	if steps := c.Lineage.Since(k.Key); heard && steps != nil {
		return Standing{Trust: TrustPinned, Moved: true}, replaceName(k.withMarks(c.By).movedTo(c.Key, steps)), nil
	}
	if heard && k.yieldsTo(c) {
		step := lineage.Step{From: k.Key, To: c.Key, Minute: uint32(c.Signed.Unix() / 60)}
		next := k.withMarks(c.By).movedTo(c.Key, []lineage.Step{step}).withPredecessors(c)
		return Standing{Trust: TrustPinned, Moved: true}, replaceName(next), nil
	}
	parent, descends := k.findPredecessor(c)
	if heard && descends && c.Unvouched { // The organisation may have moved the pin past this key.
		return parent, nil, nil
	}
	// If one key has two successors, one of them is a thief's, and it may be the one that came first.
	forked := heard && descends
	if forked {
		k.Blocked, k.forked = true, true
	}
	if forked || len(k.offers) < offersMax && !slices.Contains(k.offers, c.Key) {
		change = replaceName(k.withRefusedKey(c.Key))
	}
	if k.Blocked {
		return s, change, k.refuseBlocked(c)
	}
	return s, change, k.keyChangedError(c.Key)
}

// findPredecessor returns the standing of the former key that is nearest to a claim's key in its lineage.
func (k knownName) findPredecessor(c *Claim) (Standing, bool) {
	for _, step := range slices.Backward(c.Lineage.Steps) {
		if s, ok := k.asFormer(step.From); ok {
			return s, true
		}
	}
	return Standing{}, false
}

// judgeAndPin is judgeClaim for a key that is to be used from now on: it pins a new name, and refuses a former key.
func (all *pinned) judgeAndPin(c *Claim, knownOnly bool) (Standing, pinChange, error) {
	s, change, err := all.judgeClaim(c, knownOnly)
	switch s.Trust {
	case TrustNew:
		if len(all.pins) < pinsMax { // A signed name needs no pin.
			change = addName(c.firstPin())
		}
	case TrustFormer:
		err = c.refuseFormer(s.Replaced)
	}
	return s, change, err
}

// FirstKey returns the oldest key in the lineage of a claim.
func (c *Claim) FirstKey() [32]byte {
	if len(c.Lineage.Steps) > 0 {
		return c.Lineage.Steps[0].From
	}
	return c.Key
}

// CheckHeir returns an error unless an owner has the keys of what was sealed to c, which may be nil.
func (c *Claim) CheckHeir(owner *Claim) error {
	if c == nil || c.Key == owner.Key || owner.Lineage.Since(c.Key) != nil {
		return nil
	}
	e := errs.New(errs.CodeKeyChanged, nil,
		"the mailbox's owner has a new identity, which cannot open the earlier pieces")
	e.Hint = "Send the body again"
	return e
}

// The rules by which a mailbox belongs to a name.

const (
	ownersMax = 1 << 16
	// certainOwnersMax is up to how many owners the client pins its own mailboxes, and those whose owner it names.
	certainOwnersMax = ownersMax * 3 / 4
)

// owner names the pinned owner of a mailbox, and another one that was seen since, if any.
type owner struct {
	name, offered string
	origin        ownerOrigin
}

// OwnerClaim is the claim of a key record, with what the client expects of it.
type OwnerClaim struct {
	Claim
	KnownOnly bool // names that are not pinned are refused
	Title     TitleClaim
	Cluster   string
	Mailbox   string
	Me        string    // the name of the client's identity
	Wanted    *Expected // by the message that is being sent; may be nil
	Asker     *Expected // who has named the mailbox for answers; may be nil
}

// Expected is who must own a mailbox: a key or one of its successors, else a name.
type Expected struct {
	Name string
	Key  *[32]byte
}

func (e *Expected) isByName() bool { return e != nil && e.Key == nil }

// Check returns an error unless the owner is the expected one. e may be nil.
func (e *Expected) Check(c *Claim) error {
	switch {
	case e == nil, e.isByName() && e.Name == c.Name:
		return nil
	case e.isByName():
		return c.newRefusal(fmt.Sprintf("owns the mailbox, but %q was expected", e.Name),
			"Check the name of the mailbox")
	case *e.Key == c.Key, c.Lineage.Since(*e.Key) != nil:
		return nil
	}
	return c.newRefusal(fmt.Sprintf("owns the mailbox that %q specified for the reply", e.Name),
		"If replies are meant to go to NAME, pass that name with client.Owner when you send")
}

// judgeOwner compares the name of a mailbox's owner with the pins.
func (all *pinned) judgeOwner(c *OwnerClaim) (pinChange, error) {
	if box, found := all.ownerOf(c.Mailbox); found && box.name == c.Name {
		return all.confirmOwner(c)
	} else if found {
		return all.judgeOtherOwner(box, c)
	}
	if err := c.Wanted.Check(&c.Claim); err != nil {
		return nil, err
	}
	room := ownersMax / 2 // An owner has a title, and so needs no pin.
	if c.Name == c.Me || c.Wanted.isByName() {
		room = certainOwnersMax
	}
	if len(all.owners) >= room {
		return nil, nil
	}
	return c.pinOwner(""), nil
}

// confirmOwner refuses the host's pinned owner if the credentials have another, since a person may have accepted either
// one. The client creates and deletes its own mailboxes, so the host knows better about those.
func (all *pinned) confirmOwner(c *OwnerClaim) (pinChange, error) {
	if all.placeOf(c.Mailbox) != all { // The host needs an owner to keep key records under.
		return putOwner(c.Mailbox, c.Name), nil
	}
	if all.file == nil || c.Name == c.Me {
		return nil, nil
	}
	if box, found := all.file.owners[c.Mailbox]; found && box.name != c.Name && box.name != c.Me {
		return nil, c.newRefusal(fmt.Sprintf("owns the mailbox, but the credentials have pinned %q", box.name),
			"If NAME is right, remove the pin from the credentials file with sealmq trust rm MAILBOX, and deploy the "+
				"file")
	}
	return nil, nil
}

// refuseRival refuses another owner than the pinned one, and notes it for somebody to accept.
func (all *pinned) refuseRival(box owner, c *OwnerClaim) (change pinChange, err error) {
	if !c.From(c.Name) && all.pinOf(c.Name).Key != c.Key && c.Name != c.Me {
		return nil, c.otherPrincipalError()
	}
	if box.offered != c.Name || all.rivals[c.Mailbox].Key != c.Key {
		change = offerOwner(c.Mailbox, box.name, c.firstPin())
	}
	return change, &OwnerChangedError{box.name, c.Name}
}
