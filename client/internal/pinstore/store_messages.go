package pinstore

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/wire"
)

// PinSender pins a sender if its name is new. It fails only if the pins cannot be read or written.
func (p *Store) PinSender(ctx context.Context, sender *Claim) error {
	return p.decideWithin(ctx, func(all *pinned) (pinChange, error) {
		_, change, _ := all.judgeAndPin(sender, all.isKnownOnly())
		return change, nil
	})
}

// HoldSender remembers a new sender under the handle of its message, for PinHeld.
func (p *Store) HoldSender(ctx context.Context, handle string, sender *Claim) error {
	isHeld := func(h heldName) bool { return h.handle == handle }
	return p.decideWithin(ctx, func(all *pinned) (pinChange, error) {
		if all.hasPin(sender.Name) || slices.ContainsFunc(all.held, isHeld) {
			return nil, nil
		}
		return holdName(heldName{handle, sender.firstPin()}), nil
	})
}

// PinHeld pins the senders that any process has passed to HoldSender with one of the handles.
func (p *Store) PinHeld(ctx context.Context, handles []string) error {
	return p.decideWithin(ctx, func(all *pinned) (change pinChange, _ error) {
		var names []string
		for _, h := range all.held {
			short, _ := wire.CutHandle(h.handle)
			if !all.hasPin(h.Name) && !all.isKnownOnly() && len(all.pins)+len(names) < pinsMax &&
				!slices.Contains(names, h.Name) &&
				(slices.Contains(handles, h.handle) || slices.Contains(handles, short)) {
				change, names = change.and(addName(h.knownName)), append(names, h.Name)
			}
		}
		return change, nil
	})
}

// OwnerOf returns the name of the pinned owner of a mailbox, or "" if there is none.
func (p *Store) OwnerOf(mailbox string) (name string, err error) {
	err = p.readPins(func(all *pinned) { name = all.placeOf(mailbox).owners[mailbox].name })
	return name, err
}

// Recall returns a copy of the newest key record of a mailbox. It returns nil if there is none, or if the key of its
// owner is neither pinned nor the client's own.
func (p *Store) Recall(cluster, mailbox string, own func(string, [32]byte) bool) (n *Record, err error) {
	err = p.readPins(func(all *pinned) {
		if r := all.newestRecord(cluster, mailbox); r != nil &&
			(all.pinOf(r.Owner).Key == r.Key || own(r.Owner, r.Key)) {
			n = new(*r)
			n.Recalled = true
		}
	})
	return n, err
}

// Moves says which pins a call of PinOwner has moved without a person's decision.
type Moves struct {
	Key         bool   // The owner's pin has moved to a successor of its key.
	FormerOwner string // This owner has yielded the mailbox to a newer title.
}

// PinOwner compares the owner of a key record with the pins, and pins what is new: owner, key and record. n is the
// newest record that the client knows. unsaved is a failure to write that the caller may ignore, so that a full disk
// does not separate services that know each other.
func (p *Store) PinOwner(c *OwnerClaim, record *envelope.KeyRecord, n *Record,
) (moves Moves, unsaved, err error) {
	var s Standing
	var needed bool
	var former string
	err = p.applyRule(func(all *pinned) (change pinChange, err error) {
		if change, err = all.judgeOwner(c); err != nil {
			return change, err
		}
		former = all.findOtherOwner(c)
		_, found := all.owners[c.Mailbox]
		found = found || change != nil
		if c.Name != c.Me {
			var name pinChange
			if s, name, err = all.judgeAndPin(&c.Claim, c.KnownOnly || all.isKnownOnly()); err != nil {
				return name, err
			}
			change = change.and(name)
			needed = change != nil
		}
		stored := all.newestRecord(c.Cluster, c.Mailbox)
		if found && n.hash == record.Hash() &&
			(stored == nil || stored.hash != n.hash && (stored.Key != n.Key || stored.Admits(record, n.seen) == nil)) {
			change = change.and(putRecord(c.Mailbox, n))
		}
		return change, nil
	})
	switch {
	case errors.Is(err, errUnwritten) && !needed:
		return Moves{}, err, nil
	case err != nil:
		return Moves{}, nil, err
	}
	return Moves{s.Moved, former}, nil, nil
}

// Repin makes me the pinned owner of a mailbox that it has created, or forgets one of its own that it has deleted.
func (p *Store) Repin(mailbox, me string, created bool) error {
	return p.applyRule(func(all *pinned) (pinChange, error) {
		switch box, found := all.ownerOf(mailbox); {
		case found && created && box.name != me:
			return putOwner(mailbox, "").and(putOwner(mailbox, me)), nil
		case found && !created && box.name == me:
			return putOwner(mailbox, ""), nil
		}
		return nil, nil
	})
}

// PinCreated pins the first key records of mailboxes that the client has created, and their owner.
func (p *Store) PinCreated(mailboxes []string, records []*Record) error {
	return p.applyRule(func(*pinned) (pinChange, error) {
		return func(all *pinned, w *pinWrite) {
			for i, name := range mailboxes {
				if _, found := all.owners[name]; found {
					putOwner(name, "")(all, w)
				} else if len(all.owners) >= certainOwnersMax {
					continue
				}
				putOwner(name, records[i].Owner).and(putRecord(name, records[i]))(all, w)
			}
		}, nil
	})
}

// StripOrigins removes the principal from each origin. It also removes the lineage if that principal may not use the
// name in the lineage.
func (p *Store) StripOrigins(origins []wire.Origin) error {
	return p.readPins(func(all *pinned) {
		for i, o := range origins {
			name := lineage.NameOf(o.Lineage)
			origins[i].Principal = ""
			if o.Principal != "" && o.Principal != cmp.Or(all.pinOf(name).Principal, name) {
				origins[i].Lineage = nil
			}
		}
	})
}
