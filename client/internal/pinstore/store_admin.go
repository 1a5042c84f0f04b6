package pinstore

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/wire"
)

// List returns all pins, sorted by name.
func (p *Store) List() (list []Pin, err error) {
	err = p.readPins(func(all *pinned) {
		list = []Pin{}
		for _, pin := range all.copyWithCarried().pins {
			list = append(list, pin.forCaller())
		}
	})
	slices.SortFunc(list, func(a, b Pin) int { return strings.Compare(a.Name, b.Name) })
	return list, err
}

// Mailboxes returns the mailboxes whose owners are pinned, sorted.
func (p *Store) Mailboxes() (names []string, err error) {
	err = p.readPins(func(all *pinned) { names = slices.Sorted(maps.Keys(all.copyWithCarried().owners)) })
	return names, err
}

// Lookup returns the pin of a name.
func (p *Store) Lookup(name string) (pin Pin, found bool, err error) {
	err = p.readPins(func(all *pinned) { pin, found = all.pinOf(name).forCaller(), all.hasPin(name) })
	return pin, found, err
}

// decidePatiently is like decide, but waits while another process has the lock.
func (p *Store) decidePatiently(rule func(*pinned) (pinChange, error)) error {
	return p.RetryLocked(func() error { return p.applyRule(rule) })
}

// Check compares a key with the pin of its name, and pins it if the name is new.
func (p *Store) Check(name string, key [32]byte) (isNew bool, err error) {
	err = p.decidePatiently(func(all *pinned) (pinChange, error) {
		s, change, err := all.judgeAndPin(&Claim{Name: name, Key: key}, false)
		isNew = s.Trust == TrustNew
		return change, err
	})
	return isNew && err == nil, err
}

// CheckOwner compares the owner of a mailbox with the pinned one, and pins the first owner.
func (p *Store) CheckOwner(mailbox, name string) error {
	return p.decidePatiently(func(all *pinned) (pinChange, error) {
		if _, found := all.ownerOf(mailbox); found {
			return all.judgeOwner(&OwnerClaim{Mailbox: mailbox, Claim: Claim{Name: name}})
		} else if len(all.owners) >= ownersMax {
			return nil, errPinsFull
		}
		return putOwner(mailbox, name), nil
	})
}

// Add pins a key on a person's word.
func (p *Store) Add(name string, key [32]byte, principal string) (added Pin, err error) {
	if err := envelope.CheckIdentity(name, key); err != nil {
		return added, errs.New(errs.CodeBadRequest, err, "")
	}
	if err := wire.CheckPrincipal(principal); principal != "" && err != nil {
		return added, errs.New(errs.CodeBadRequest, err, "invalid principal")
	}
	var refused error
	err = p.editName(name, func(all *pinned) error {
		k, found := all.effectivePin(name)
		switch {
		case !found && len(all.pins) >= pinsMax:
			return errPinsFull
		case !found:
			k = knownName{Pin: Pin{Name: name, Key: key, FirstSeen: pinTime(), Principal: principal}}
			k.marks = markRecorded
		case k.Key == key:
			k.Principal = principal
		case k.Key == noKey:
			k.Pin = Pin{Name: name, Key: key, FirstSeen: pinTime(), Principal: principal, Blocked: k.Blocked}
		default:
			k, refused = k.withRefusedKey(key), k.keyChangedError(key)
		}
		k.marks |= markAdded
		all.putName(k)
		added = k.Pin
		return nil
	})
	return added, errors.Join(err, refused)
}

// AcceptKey pins a refused key or owner. A fingerprint that is not empty selects the key.
func (p *Store) AcceptKey(name, fingerprint string) (accepted Pin, err error) {
	plain := strings.NewReplacer("-", "", " ", "")
	meant := func(key [32]byte) bool {
		return fingerprint == "" ||
			strings.EqualFold(plain.Replace(fingerprint), plain.Replace(envelope.Fingerprint(key)))
	}
	err = p.editName(name, func(all *pinned) error {
		k, _ := all.effectivePin(name)
		keys := slices.Clone(k.offers)
		if k.Blocked && k.Key != noKey {
			keys = append(keys, k.Key)
		}
		if fingerprint != "" { // A person can take back an acceptance.
			for _, d := range k.distrusted {
				keys = append(keys, d.key)
			}
		}
		i, box := slices.IndexFunc(keys, meant), all.owners[name]
		switch {
		case fingerprint == "" && (len(keys) > 1 || k.Blocked):
			return ErrWhichKey
		case i >= 0:
			accepted = Pin{Name: name, Key: keys[i], FirstSeen: pinTime(), Principal: k.Principal}
			all.putName(knownName{accepted, pinNote{marks: k.marks, decisions: k.distrustAllBut(accepted.Key)}})
		case box.offered != "" && meant(all.rivals[name].Key):
			if _, found := all.pins[box.offered]; !found && all.rivals[name].Name == box.offered {
				all.putName(all.rivals[name])
			}
			all.setOwner(name, box.offered)
			accepted = all.pins[box.offered]
		default:
			return fmt.Errorf("%w for %q", ErrNotOffered, name)
		}
		return nil
	})
	return accepted, err
}

// Block refuses every key under a name, which needs no pin, until AcceptKey or Remove is called.
func (p *Store) Block(name string) (blocked Pin, err error) {
	err = p.editName(name, func(all *pinned) error {
		k, found := all.effectivePin(name)
		if !found {
			if err := envelope.CheckIdentity(name, noKey); err != nil {
				return errs.New(errs.CodeBadRequest, err, "")
			}
			k.Pin, k.marks = Pin{Name: name, Key: noKey, FirstSeen: pinTime(), Principal: name}, markRecorded
		}
		k.Blocked, k.distrusted = true, withoutConsent(k.distrusted)
		k.forked = false
		all.putName(k)
		blocked = k.forCaller()
		return nil
	})
	return blocked, err
}

// Remove deletes the pins of the identity and the mailbox with a name.
func (p *Store) Remove(name string) error {
	return p.editName(name, func(all *pinned) error {
		if _, found := all.pins[name]; !found && all.owners[name].name == "" {
			return ErrNotPinned
		}
		all.removeName(name)
		all.setOwner(name, "")
		return nil
	})
}

// KnownOnly reports what SetKnownOnly has set.
func (p *Store) KnownOnly() (on bool, err error) {
	err = p.readPins(func(all *pinned) { on = all.isKnownOnly() })
	return on, err
}

// SetKnownOnly sets whether all users of the pins refuse names that are not pinned.
func (p *Store) SetKnownOnly(on bool) error {
	if c := p.carried; c != nil {
		if err := c.host.SetKnownOnly(on); err != nil {
			return err
		}
		return c.editFile(func(file *Store) error { return file.SetKnownOnly(on) })
	}
	return p.editByHand(func(all *pinned) error {
		all.knownOnly = on
		switch {
		case p.path == "":
			return nil
		case on:
			return durable.ReplaceAlone(p.siblingPath(knownSuffix), nil)
		}
		return durable.RemoveAlone(p.siblingPath(knownSuffix))
	})
}

// CopyTo copies the pins to a new store that is in memory and not in use yet.
func (p *Store) CopyTo(scratch *Store) error {
	return p.readPins(func(all *pinned) {
		scratch.all = all.clone()
		for mailbox, records := range scratch.all.records {
			scratch.all.records[mailbox] = slices.Clone(records)
		}
	})
}
