package names

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Check judges the owners of mailboxes by the rules of a sender. It remembers what it has read, so it must be used
// for only one request, or one part of a scan.
//
// A node does not know which partner organisations a client trusts, so every signer counts unless it was replaced.
type Check struct {
	nameRules
	control    Control
	statements *Statements
	now        time.Time

	shelves  map[string][]*org.Statement
	owners   map[ownerKey]judgedOwner
	replaced map[[32]byte]bool
}

type ownerKey struct {
	name string
	key  [32]byte
}

type judgedOwner struct {
	name   org.Verdict
	titles []*org.Statement
}

// NewCheck returns a check by the present rules and at the present time.
func (s *Service) NewCheck() *Check {
	return &Check{
		nameRules: s.rules.loadRules(s), control: s.control, statements: s.Statements,
		now:     time.UnixMilli(s.node.NowMillis()),
		shelves: map[string][]*org.Statement{}, owners: map[ownerKey]judgedOwner{}, replaced: map[[32]byte]bool{},
	}
}

// FindTroubles returns [wire.TroubleUnsigned] if a mailbox's owner lacks a valid signed name or title that senders
// need, [wire.TroubleSignatureEnding] if one expires soon, and otherwise 0.
func (c *Check) FindTroubles(mb *storage.Mailbox) (wire.Troubles, error) {
	if FindRevocation(c.control.Grants(), mb.Owner, mb.Identity) != nil {
		return wire.TroubleUnsigned, nil
	}
	if len(c.signers) == 0 || mb.KeyVersion == 0 {
		return 0, nil
	}
	owner, err := c.judgeOwner(mb)
	if err != nil || !owner.name.Other && !c.needsTitle(mb) {
		return 0, err
	}
	switch o := (org.Ownership{Name: owner.name, Title: org.TitleOf(owner.titles, mb.Owner, mb.Name)}); {
	case !o.Valid(c.now):
		return wire.TroubleUnsigned, nil
	case !o.EndingAt(c.now).IsZero():
		return wire.TroubleSignatureEnding, nil
	}
	return 0, nil
}

// judgeOwner returns the verdict on the signed name of a mailbox's owner, and the statements that may be its titles. It
// caches the result.
func (c *Check) judgeOwner(mb *storage.Mailbox) (judgedOwner, error) {
	owner, known := c.owners[ownerKey{mb.Owner, mb.Identity}]
	if known {
		return owner, nil
	}
	own, err := c.readValidStatements(mb.Owner)
	if err != nil {
		return owner, err
	}
	shared, err := c.readValidStatements(org.PatternShelf)
	if err != nil {
		return owner, err
	}
	keys := [][32]byte{mb.Identity}
	if l, err := lineage.Verify(mb.Lineage, mb.Identity); err == nil {
		for _, step := range l.Steps {
			keys = append(keys, step.From)
		}
	}
	owner = judgedOwner{org.Judge(own, mb.Owner, keys, c.now), slices.Clip(own)}
	for _, title := range shared {
		if title.About(mb.Owner) {
			owner.titles = append(owner.titles, title)
		}
	}
	c.owners[ownerKey{mb.Owner, mb.Identity}] = owner
	return owner, nil
}

// readValidStatements returns the statements of a shelf, without those that are withdrawn or whose signer was replaced.
// Their signatures were verified when they were stored.
func (c *Check) readValidStatements(shelf string) ([]*org.Statement, error) {
	all, known := c.shelves[shelf]
	if known {
		return all, nil
	}
	stored, err := c.statements.readShelf(shelf)
	if err != nil {
		return nil, err
	}
	for _, s := range stored {
		if _, known := c.replaced[s.Signer.Key]; !known {
			c.replaced[s.Signer.Key] = c.isReplaced(s.Signer.Key)
		}
		if withdrawn, err := c.statements.isWithdrawn(s.Statement); err != nil {
			return nil, err
		} else if !withdrawn && !c.replaced[s.Signer.Key] {
			endIfRevoked(c.control.Grants(), s.Statement, "")
			all = append(all, s.Statement)
		}
	}
	c.shelves[shelf] = all
	return all, nil
}
