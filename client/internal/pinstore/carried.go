package pinstore

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/credentials"
)

var errCombined = errors.New("these pins are already combined with those of credentials")

// carriedPins lays the pins in credentials over those of a host. Clients with other credentials can share the host's.
type carriedPins struct {
	host     *Store
	file     atomic.Pointer[pinned] // It is replaced, and never changed.
	editable *Store                 // A person's changes also go there, unless it is nil.
	unsaved  bool                   // The host's pins are in memory, where no command can reach them.
}

// OpenCarried makes p combine the pins in credentials with those of a host, which also gets all that p learns. If host
// is nil, that is kept in memory.
func (p *Store) OpenCarried(parts credentials.Files, host *Store) error {
	if host != nil && host.carried != nil {
		return errCombined
	}
	p.carried = &carriedPins{host: host, unsaved: host == nil}
	if host == nil {
		p.carried.host = &Store{all: newPinned()}
	}
	p.carried.file.Store(new(newPinned()))
	return p.FollowCarried(parts)
}

// OpenCombined is like OpenCarried, with a store for the pins of the credentials. A person's changes go to both.
func (p *Store) OpenCombined(file, host *Store) error {
	if file.carried != nil || host.carried != nil {
		return errCombined
	}
	p.carried = &carriedPins{host: host, editable: file}
	return p.carried.loadEditable()
}

// loadEditable replaces the pins of the credentials with a fresh copy from their editable store.
func (c *carriedPins) loadEditable() error {
	return c.editable.readPins(func(all *pinned) { c.file.Store(new(all.clone())) })
}

// FollowCarried puts the pins of replaced credentials into use. If they are damaged, nothing changes.
func (p *Store) FollowCarried(parts credentials.Files) error {
	next, err := parseCarried(parts)
	if err != nil {
		return fmt.Errorf("the pins in the credentials: %w", err)
	}
	host := p.carried.host
	host.turn.Lock()
	defer host.turn.Unlock()
	if before := p.carried.file.Swap(&next); p.carried.unsaved {
		host.all.forgetRevised(before, &next)
	}
	p.changes.Add(1)
	return nil
}

// parseCarried returns the pins that are stored in credentials.
func parseCarried(parts credentials.Files) (all pinned, err error) {
	all = newPinned()
	if text := parts[credentials.Pins]; text != nil {
		all, err = parsePins(credentials.Pins, text)
	}
	if notes := parts[credentials.PinNotes]; notes != nil && err == nil {
		if notes, err = all.readFront(notes); err == nil {
			_, err = all.readAppended(notes)
		}
	}
	all.knownOnly = parts[credentials.KnownOnly] != nil
	return all, err
}

// forgetRevised forgets what a person has removed or accepted between two versions of the credentials.
func (all *pinned) forgetRevised(before, next *pinned) {
	for name := range all.pins {
		was, had := before.ownPin(name)
		if is, has := next.ownPin(name); had && !has || is.accepted > was.accepted {
			all.removeName(name)
		}
	}
	for mailbox := range all.owners {
		if before.owners[mailbox].name != next.owners[mailbox].name {
			all.setOwner(mailbox, "")
		}
	}
}

// applyRule asks a rule about the combined pins, and makes its change on the host.
func (c *carriedPins) applyRule(rule func(*pinned) (pinChange, error)) error {
	return c.host.applyRule(func(all *pinned) (pinChange, error) {
		file := c.file.Load()
		defer all.overlayCarried(file)()
		change, refused := rule(all)
		if change == nil {
			return nil, refused
		}
		return func(all *pinned, w *pinWrite) {
			defer all.overlayCarried(file)()
			change(all, w)
		}, refused
	})
}

// overlayCarried makes the pins of the credentials count together with these, until undo is called.
func (all *pinned) overlayCarried(file *pinned) (undo func()) {
	all.file = file
	return func() { all.file = nil }
}

// editName makes a person's change to the pins of one name, which is that of an identity or a mailbox.
func (p *Store) editName(name string, edit func(*pinned) error) error {
	c := p.carried
	if c == nil {
		return p.editByHand(edit)
	}
	var edited pinned
	err := c.host.editByHand(func(all *pinned) error {
		defer all.overlayCarried(c.file.Load())()
		edited = all.copyWithCarried()
		if err := edit(&edited); err != nil {
			return err
		}
		all.copyName(&edited, name)
		return nil
	})
	if err != nil {
		return err
	}
	return c.editFile(func(file *Store) error {
		return file.editByHand(func(all *pinned) error {
			all.copyName(&edited, name)
			return nil
		})
	})
}

// editFile applies a person's change to the pins of the credentials, if they can be edited, and loads them again.
func (c *carriedPins) editFile(edit func(*Store) error) error {
	if c.editable == nil {
		return nil
	}
	defer c.host.changes.Add(1)
	if err := edit(c.editable); err != nil {
		return err
	}
	return c.loadEditable()
}

// copyName takes over the pins of the identity and the mailbox with a name, and the key of an owner that is new here.
func (all *pinned) copyName(from *pinned, name string) {
	all.removeName(name)
	if k, found := from.ownPin(name); found {
		all.putName(k)
	}
	owner := from.owners[name].name
	all.setOwner(name, owner)
	if k, found := from.ownPin(owner); found && !all.hasPin(owner) {
		all.putName(k)
	}
}

// copyWithCarried returns a copy of the pins in which those of the credentials are included.
func (all *pinned) copyWithCarried() pinned {
	flat := all.clone()
	if all.file == nil {
		return flat
	}
	flat.file, flat.knownOnly = nil, all.isKnownOnly()
	for name := range all.file.pins {
		k, _ := all.effectivePin(name)
		flat.putName(k)
	}
	for mailbox, box := range all.file.owners {
		if all.placeOf(mailbox) == all {
			continue
		}
		flat.setOwner(mailbox, box.name)
		flat.owners[mailbox], flat.records[mailbox] = box, all.file.records[mailbox]
		if rival, found := all.file.rivals[mailbox]; found {
			flat.rivals[mailbox] = rival
		}
	}
	return flat
}

// MergeHost adds the pins of a host to p, which has those of its credentials.
func (p *Store) MergeHost(host *Store) error {
	if p.carried != nil {
		return errCombined
	}
	var own pinned
	if err := host.readPins(func(all *pinned) { own = all.copyWithCarried() }); err != nil {
		return err
	}
	if own.knownOnly {
		if err := p.SetKnownOnly(true); err != nil {
			return err
		}
	}
	return p.editByHand(func(file *pinned) error {
		own.file = file
		*file = own.copyWithCarried()
		return nil
	})
}
