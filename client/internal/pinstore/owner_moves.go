package pinstore

import (
	"errors"
	"time"

	"github.com/sealmq/sealmq/internal/org"
)

// This file has the rule by which an owner that the client has learned yields to a newer title. The Node.js client
// follows it too, and names/testdata/following.json has the vectors for both.

// TitleClaim is what the organisation of a mailbox says about its owner. It is zero unless the client has met the owner
// itself.
type TitleClaim struct {
	At    time.Time // when the client has asked
	By    Authority
	Exact time.Time // when a valid title for this very name and mailbox was signed, or zero
}

// ownerOrigin says how the client came to pin an owner. It is zero for the pins of people and of older programs.
type ownerOrigin struct {
	millis int64
	marks  marks  // markOlder, and markAdded if the program has named or expected this owner
	former string // the owner that has yielded to this one, if any
}

// isLearned reports whether nobody has chosen the owner.
func (o ownerOrigin) isLearned() bool { return o.millis != 0 && o.marks&markAdded == 0 }

// pinOwner returns the change that pins the claim's owner. former is the owner that yields to it, or empty.
func (c *OwnerClaim) pinOwner(former string) pinChange {
	// A title from a clock that is ahead must not lose to one that was signed before it.
	origin := ownerOrigin{max(c.Title.At.UnixMilli(), c.Title.Exact.UnixMilli()), 0, former}
	if !c.Title.By.Exists {
		origin.marks |= markOlder
	}
	if c.Name == c.Me || c.Wanted != nil || c.Asker != nil {
		origin.marks |= markAdded
	}
	if c.Title.At.IsZero() || !origin.isLearned() && former == "" {
		return putOwner(c.Mailbox, c.Name)
	}
	return putOwner(c.Mailbox, c.Name).and(func(all *pinned, w *pinWrite) {
		all.setOrigin(c.Mailbox, c.Name, origin)
		w.entries = appendOriginNote(w.entries, c.Mailbox, all.owners[c.Mailbox])
	})
}

// setOrigin records the origin of a mailbox's owner, if that has the name.
func (all *pinned) setOrigin(mailbox, name string, origin ownerOrigin) {
	if box, found := all.owners[mailbox]; found && box.name == name {
		box.origin = origin
		all.owners[mailbox] = box
	}
}

// mayYield reports whether a newer title would let a claim take the place of the pinned owner.
func (all *pinned) mayYield(box owner, c *OwnerClaim) bool {
	isReply := c.Wanted != nil && !c.Wanted.isByName()
	if !c.Title.By.Exists || !box.origin.isLearned() || box.name == c.Me || isReply ||
		c.Wanted.Check(&c.Claim) != nil || c.Asker.Check(&c.Claim) != nil {
		return false
	}
	if all.file != nil && all.file.owners[c.Mailbox].name != "" {
		return false
	}
	// An organisation that cannot replace the owner's key must not replace the owner either.
	if k, found := all.effectivePin(box.name); found && !k.heedsAuthority(c.Title.By) {
		return false
	}
	return box.origin.marks&markOlder == 0 || c.Title.By.Chosen
}

// findOtherOwner returns the name of the pinned owner if the claim would have to replace it, and otherwise "".
func (all *pinned) findOtherOwner(c *OwnerClaim) string {
	if box, found := all.ownerOf(c.Mailbox); found && box.name != c.Name {
		return box.name
	}
	return ""
}

// judgeOtherOwner decides about another owner than the pinned one. A title from before the pin proves nothing against
// it: a node may have kept one that was withdrawn.
func (all *pinned) judgeOtherOwner(box owner, c *OwnerClaim) (pinChange, error) {
	mayYield := all.mayYield(box, c)
	if mayYield && c.Title.Exact.UnixMilli() > box.origin.millis {
		return putOwner(c.Mailbox, "").and(c.pinOwner(box.name)), nil
	}
	change, err := all.refuseRival(box, c)
	if changed, is := errors.AsType[*OwnerChangedError](err); is && mayYield {
		err = needsTitleError{changed, c.Mailbox, !c.Title.Exact.IsZero()}
	}
	return change, err
}

// FormerOwnerOf returns the owner that has last yielded a mailbox, or "", and by when its receipts must have been
// stored.
func (p *Store) FormerOwnerOf(mailbox string) (name string, until time.Time, err error) {
	err = p.readPins(func(all *pinned) {
		origin := all.owners[mailbox].origin
		name, until = origin.former, time.UnixMilli(origin.millis).Add(org.Overlap)
	})
	return name, until, err
}
