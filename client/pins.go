package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/pinstore"
)

// Pins records the key of each identity, and the owner and newest key record of each mailbox, so that no node can bring
// back an earlier one. It also has a person's decisions, such as [Pins.Add] and [Pins.Block]. A signed owner is pinned
// before the first message is sealed to it, and a signed sender when the program first acknowledges one of its
// messages. A different key is then accepted only if the pinned key or the organisation has signed it since, or you
// call [Pins.AcceptKey]. A pin stands in for a signature only on mail from before the cluster's move to signed names.
//
// Pins is safe for concurrent use, and several processes can share one pin file. If the file is read-only, new pins are
// kept in memory only.
type Pins struct{ store pinstore.Store }

// OpenPins opens a pin file. If the file does not exist, it is created when the first pin is added, together with
// auxiliary files in the same directory.
func OpenPins(path string) (*Pins, error) { return OpenPinsContext(context.Background(), path) }

// OpenPinsContext is like [OpenPins]. While another process has locked the file, methods that change the pins wait
// until ctx ends, or for 30 seconds if it has no deadline. The calls of a [Client] go by their own contexts.
func OpenPinsContext(ctx context.Context, path string) (*Pins, error) {
	p := new(Pins)
	p.store.Context = ctx
	return p, p.store.Open(path)
}

// OpenPrivatePins is like [OpenPins] for a file that no other process uses meanwhile, such as one in a temporary
// directory. The file is read once, and is then only a copy for the next process. If it is deleted or cannot be
// written, the pins in memory still hold, and [Pins.Sync] writes it again.
func OpenPrivatePins(path string) (*Pins, error) {
	p := new(Pins)
	return p, p.store.OpenPrivate(path)
}

// PinsIn opens pins that are kept in a [Storage] instead of in files. A new pin is visible to other processes within a
// second. Anyone with write access to storage controls which keys these processes trust.
//
// While storage is unavailable, no new pins are added. After a minute, the cached pins are no longer used either, and
// calls that need them block.
//
// "sealmq trust" works only on files, so change these pins with the methods of [Pins]. A replica that only sends
// notices another replica's block within an hour.
func PinsIn(storage Storage) (*Pins, error) {
	p := new(Pins)
	return p, p.store.OpenIn(storage)
}

// NewPins returns empty pins that are kept in memory only.
func NewPins() *Pins {
	p, _ := OpenPins("") // nothing is read
	return p
}

// CombinePins returns the pins as a client sees them whose credentials have the pins in file now, and whose state
// directory has those in host. A block in either place holds, and conflicting manual pins block the name. Changes such
// as [Pins.Block] go to both. It is meant for tools that edit credentials: [Connect] combines the two by itself.
func CombinePins(file, host *Pins) (*Pins, error) {
	p := new(Pins)
	if err := p.store.OpenCombined(&file.store, &host.store); err != nil {
		return nil, err
	}
	return p, nil
}

// MergeHost replaces p with what [CombinePins] shows for p and host.
func (p *Pins) MergeHost(host *Pins) error { return p.store.MergeHost(&host.store) }

// List returns all pinned identities, sorted by name.
func (p *Pins) List() (list []Pin, err error) { return p.store.List() }

// Mailboxes returns the names of the mailboxes whose owners are pinned, sorted.
func (p *Pins) Mailboxes() (names []string, err error) { return p.store.Mailboxes() }

// Lookup returns the pin of a name.
func (p *Pins) Lookup(name string) (pin Pin, found bool, err error) { return p.store.Lookup(name) }

// Check compares an identity's key with its pin. If the name has no pin yet, Check pins the key and isNew is true. A
// key that differs from the pin fails with a *[KeyChangedError]. Use [Pins.AcceptKey] to accept it.
func (p *Pins) Check(name string, key [32]byte) (isNew bool, err error) {
	return p.store.Check(name, key)
}

// CheckOwner compares a mailbox's owner with the pinned owner, and pins the owner if there is no pin yet. A different
// owner fails with an *[OwnerChangedError]. Use [Pins.Accept] to accept it.
func (p *Pins) CheckOwner(mailbox, name string) error { return p.store.CheckOwner(mailbox, name) }

// Sync writes all pins durably to the main pin file. This also happens automatically within seconds, and in
// [Client.Close]. New pins survive a process exit even without Sync. If no client uses the pins, call Sync before you
// remove their directory, because the automatic write would create files in it.
func (p *Pins) Sync() error { return p.store.RetryLocked(p.store.Sync) }

// Add pins a key that you obtained from its owner. principal is the name in the owner's TLS certificate, and is
// usually the same as name. An empty principal allows any principal. If a different key
// is already pinned, Add fails with a *[KeyChangedError]. Use [Pins.AcceptKey] to accept the new key.
// No organisation can move a pin that Add has set.
func (p *Pins) Add(name string, key [32]byte, principal string) (added Pin, err error) {
	return p.store.Add(name, key, principal)
}

// Accept is like [Pins.AcceptKey], but does not check a fingerprint. It fails with [ErrWhichKey] if several keys were
// refused.
func (p *Pins) Accept(name string) (Pin, error) { return p.AcceptKey(name, "") }

// AcceptKey pins a previously refused identity key or mailbox owner, provided that the key has the given fingerprint.
// Obtain the fingerprint from the key's owner. AcceptKey also lifts a [Pins.Block], and returns the identity's pin.
// Stored messages of the name's other keys then need [Pins.AllowEarlier].
func (p *Pins) AcceptKey(name, fingerprint string) (accepted Pin, err error) {
	return p.store.AcceptKey(name, fingerprint)
}

// Block refuses every key for a name, including successors of the pinned key, until you call [Pins.AcceptKey]. Use it
// when a key may have been stolen. Running clients stop sending to that identity too. Other replicas that share a
// [Storage] do so when they next load the pins, within an hour. A name without a pin gets one with a zero key, which
// [Pins.Remove] deletes again.
func (p *Pins) Block(name string) (blocked Pin, err error) { return p.store.Block(name) }

// AllowEarlier consents to opening the messages that a key of a pinned name has stored before a time, although the key
// is distrusted by [Pins.Block] or [Pins.AcceptKey], or was never signed. If the key was stolen, pass a time before the
// theft. A zero time stands for when another key was accepted, or else for now. AllowEarlier returns the time that
// applies, in whole minutes. The next Block or AcceptKey ends the consent.
func (p *Pins) AllowEarlier(name string, key [32]byte, before time.Time) (time.Time, error) {
	return p.store.AllowEarlier(name, key, before)
}

// Remove deletes the pins of the identity and the mailbox with this name. The organisation's signatures alone then
// decide about either.
func (p *Pins) Remove(name string) error { return p.store.Remove(name) }

// KnownOnly returns the value that was set with [Pins.SetKnownOnly].
func (p *Pins) KnownOnly() (on bool, err error) { return p.store.KnownOnly() }

// SetKnownOnly sets [Options.KnownOnly] for all clients that use these pins, including clients that are running.
func (p *Pins) SetKnownOnly(on bool) error { return p.store.SetKnownOnly(on) }

// Pin associates an identity's name with its trusted key.
//
// It has these fields:
//
//	Name      string
//	Key       [32]byte
//	FirstSeen time.Time
//	Offered   [32]byte  // a different key that was later seen for the name and refused, or zero
//	OfferedAt time.Time
//	Principal string    // the only principal that may use the name; empty allows any
//	Blocked   bool      // all keys are refused until one is accepted; see [Pins.Block]
//
// Its method Fingerprint() string returns the pinned key in a form that people can compare. Its method Changed() bool
// reports whether a different key was offered for the name; see [Pins.AcceptKey].
type Pin = pinstore.Pin

var (
	// ErrNotOffered means that there is nothing to accept, because no such key or owner was seen for the name.
	ErrNotOffered = pinstore.ErrNotOffered
	// ErrWhichKey means that several keys were refused, so a fingerprint is required to select one.
	ErrWhichKey = pinstore.ErrWhichKey
	// ErrNotPinned means that the name has no pin.
	ErrNotPinned = pinstore.ErrNotPinned
)

// KeyChangedError means that an identity's key differs from the key that is pinned for its name. Either the identity
// was replaced, or someone is impersonating it. Verify the fingerprint with the identity's owner before you accept the
// new key.
//
// It has these fields:
//
//	Name            string
//	Pinned, Offered string // fingerprints
//
// *KeyChangedError implements error. Its method Advice() string returns the last part of the error message, which
// explains what to do.
type KeyChangedError = pinstore.KeyChangedError

// OwnerChangedError means that a mailbox's owner differs from the pinned owner. Confirm the change with both owners
// before you accept the new one.
//
// It has these fields:
//
//	Pinned, Offered string // owner names
//
// *OwnerChangedError implements error.
type OwnerChangedError = pinstore.OwnerChangedError

// NameError means that an identity was refused for a reason other than a changed key or owner. It is wrapped in an
// [Error] with [CodeKeyChanged], whose Hint explains what to do.
//
// It has these fields:
//
//	Name      string   // the name that the identity claims
//	Key       [32]byte
//	Principal string   // the identity's principal, as reported by the nodes
//	Reason    string   // a human-readable explanation
//
// *NameError implements error.
type NameError = pinstore.NameError
