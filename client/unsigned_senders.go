package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/wire"
)

// UnsignedSender is a key whose stored messages no signature of the organisation covers. Anybody can claim a name, so
// confirm the key with the service's owner before you have it signed.
type UnsignedSender struct {
	Name        string
	Key         [32]byte
	Messages    int
	First, Last time.Time // when the oldest and the newest of these messages were stored
	Pinned      bool      // This host's pins have the key for the name.
}

// UnsignedSenders lists the keys of stored messages that a receiver without pins refuses for want of a signature,
// sorted by name. Without names, it reads all mailboxes that the client owns. Like [Client.Peek], it uses no attempt
// and pins no sender. unopened counts the messages whose sender it cannot know, such as those without a key here.
func (c *Client) UnsignedSenders(ctx context.Context, mailboxes ...string,
) (senders []UnsignedSender, unopened int, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, 0, err
	}
	if err := c.checkCanReceive(); err != nil {
		return nil, 0, err
	}
	if len(mailboxes) == 0 {
		if mailboxes, err = c.listOwnNames(ctx); err != nil {
			return nil, 0, err
		}
	}
	tally := senderTally{
		c: c, directory: newDirectory(c), signedUntil: map[*acceptedSession]time.Time{},
		unsigned: map[namedKey]UnsignedSender{},
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(mailboxes))) {
		if err := tally.addMailbox(ctx, name); err != nil {
			return nil, 0, err
		}
	}
	return slices.SortedFunc(maps.Values(tally.unsigned), func(a, b UnsignedSender) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), bytes.Compare(a.Key[:], b.Key[:]))
	}), tally.unopened, nil
}

// listOwnNames returns the names of the mailboxes that the client's principal owns.
func (c *Client) listOwnNames(ctx context.Context) (own []string, err error) {
	for m, err := range c.Mailboxes(ctx, MailboxFilter{}) {
		if err != nil {
			return nil, err
		}
		if m.Owner == c.Principal() {
			own = append(own, m.Name)
		}
	}
	return own, nil
}

type namedKey struct {
	name string
	key  [32]byte
}

// senderTally counts stored messages by their unsigned keys.
type senderTally struct {
	c           *Client
	directory   *names.Directory // It remembers no statement from before the count.
	signedUntil map[*acceptedSession]time.Time
	unsigned    map[namedKey]UnsignedSender
	unopened    int
}

func (t *senderTally) addMailbox(ctx context.Context, name string) error {
	anySender := func(b *browser) error {
		b.request.From, b.request.Bodies, b.anySender = 1, true, true
		return nil
	}
	for stored, err := range t.c.browse(ctx, name, anySender) {
		switch {
		case err != nil:
		case stored.Message != nil:
			err = t.addMessage(ctx, stored.Message)
		case !errors.Is(stored.Err, errClusterReceipt) && !errs.Is(stored.Err, Code(wire.CodeExpired.String())):
			t.unopened++
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *senderTally) addMessage(ctx context.Context, m *Message) error {
	claim := &m.session.sender
	if new(t.c.self.Claim()).HasHadKey(claim.Name, claim.Key) {
		return nil
	}
	until, known := t.signedUntil[m.session]
	if !known {
		var failed *Error
		if until, failed = t.directory.SignedUntil(ctx, claim, ""); failed != nil {
			return failed
		}
		t.signedUntil[m.session] = until
	}
	m.Principal = claim.Principal
	stored := m.firstStoredAt()
	if !stored.After(until) {
		return nil
	}
	s := t.unsigned[namedKey{claim.Name, claim.Key}]
	if s.Messages == 0 {
		pin, _, err := t.c.opts.Pins.Lookup(claim.Name)
		if err != nil {
			return errs.New(CodeConfig, err, "cannot read the pins")
		}
		s = UnsignedSender{Name: claim.Name, Key: claim.Key, First: stored, Pinned: pin.Key == claim.Key}
	}
	s.Messages++
	s.First = minTime(s.First, stored)
	if stored.After(s.Last) {
		s.Last = stored
	}
	t.unsigned[namedKey{claim.Name, claim.Key}] = s
	return nil
}
