// Package rekey is the procedure behind all commands that give an identity a new end-to-end key:
//
//  1. Read the [State].
//  2. Check that the keys in it can transfer every mailbox. Nothing has changed so far.
//  3. Save the new key.
//  4. Transfer the mailboxes.
//  5. Make the new key the present one.
//
// After an interruption, any of the commands can follow. For a stolen file, step 5 comes first; see [State.Supersede].
package rekey

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
)

// Change is one run of a command that replaces an identity's key.
type Change struct {
	// Parts has the identity's keys. Save stores what the change has done to them.
	Parts credentials.Files
	Save  func() error

	Options  client.Options // for connecting as the identity
	Transfer client.RekeyOptions
}

// Errors of commands that do not fit the state. Nothing has changed.
var (
	ErrNotPrepared = errors.New("there is no prepared key")
	ErrInterrupted = errors.New("a rekey in one step was interrupted")
)

// Prepare adds a prepared key, unless there is one.
func (c Change) Prepare() error {
	s, err := c.readSettledState()
	if err != nil {
		return err
	}
	if s.Prepared == nil {
		next, err := envelope.NewIdentity(s.Present.Name())
		if err != nil {
			return err
		}
		c.Parts[credentials.PreparedKey(s.Present.PublicKey())] = next.Marshal()
	}
	return c.Save()
}

// Switch puts the prepared key into use, and returns the mailboxes that it has transferred.
func (c Change) Switch(ctx context.Context) (mailboxes []string, err error) {
	s, err := c.readSettledState()
	if err != nil {
		return nil, err
	}
	if s.Prepared == nil {
		return nil, ErrNotPrepared
	}
	if mailboxes, err = c.transferMailboxes(ctx, s, s.Prepared, c.Save); err != nil {
		return nil, err
	}
	c.Parts[credentials.LastSwitch] = EncodeSwitch(s.Present.PublicKey(), s.Prepared.PublicKey())
	return mailboxes, c.savePromoted(s.Prepared)
}

// EncodeSwitch returns the content of the part that records the last switch from one identity key to another.
func EncodeSwitch(from, to [32]byte) []byte { return append(from[:], to[:]...) }

// Replace is the rekey in one step. It never ends with a prepared key, which a thief of the file has too.
func (c Change) Replace(ctx context.Context) (mailboxes []string, err error) {
	s, err := ReadState(c.Parts)
	if err == nil && s.Next == nil {
		s.Next, err = envelope.NewIdentity(s.Present.Name())
	}
	if err != nil {
		return nil, err
	}
	saveNext := func() error {
		c.Parts[credentials.NextIdentity] = s.Next.Marshal()
		return c.Save()
	}
	if mailboxes, err = c.transferMailboxes(ctx, s, s.Next, saveNext); err != nil {
		return nil, err
	}
	return mailboxes, c.savePromoted(s.Next)
}

func (c Change) readSettledState() (State, error) {
	s, err := ReadState(c.Parts)
	if err == nil && s.Next != nil {
		err = ErrInterrupted
	}
	return s, err
}

// transferMailboxes gives all mailboxes to next. It calls save between the checks and the first change.
func (c Change) transferMailboxes(ctx context.Context, s State, next *envelope.Identity, save func() error,
) ([]string, error) {
	from, err := c.connectAs(ctx, s.Present)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	to, err := c.connectAs(ctx, next)
	if err != nil {
		return nil, err
	}
	defer to.Close()
	o := client.HandOverOptions{RekeyOptions: c.Transfer, Via: s.listBefore(next), Begin: save}
	return from.HandOverWith(ctx, to, o)
}

// connectTimeout applies if the change has no timeout of its own.
const connectTimeout = 30 * time.Second

// connectAs returns a client that keeps one key, and does not follow the change.
func (c Change) connectAs(ctx context.Context, id *envelope.Identity) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.Transfer.Timeout, connectTimeout))
	defer cancel()
	o := c.Options
	o.Identity = id
	return client.Connect(ctx, o)
}

func (c Change) savePromoted(next *envelope.Identity) error {
	if err := promoteKey(c.Parts, next); err != nil {
		return err
	}
	return c.Save()
}
