package client

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// KeysUntil returns the expiry time of a mailbox's published keys. After that time, sends to the mailbox fail until its
// owner renews them. away reports that the keys expire within 10 days.
func (c *Client) KeysUntil(ctx context.Context, mailbox string) (until time.Time, away bool, err error) {
	s, err := c.PublishedKeys(ctx, mailbox)
	return s.Until, s.Away, err
}

// PublishedKeys describes the published keys of a mailbox. It is zero if there are none.
type PublishedKeys struct {
	From, Until time.Time // the period in which the keys are valid
	// Away reports that the keys expire within 10 days; see [Client.KeysUntil].
	Away bool
	// Misdated reports that a wrong clock has put From in the future. Sends can fail until the owner receives from the
	// mailbox on a host with a correct clock, which replaces the keys.
	Misdated bool
	// ExtensionUnsigned reports that [KeysLastSetting] has no effect, because a lost identity has signed it.
	ExtensionUnsigned bool
}

// PublishedKeys returns the status of a mailbox's published keys. It is for diagnosis, and does not check the pins.
func (c *Client) PublishedKeys(ctx context.Context, mailbox string) (PublishedKeys, error) {
	reply, record, err := c.fetchUnpinnedRecord(ctx, mailbox)
	if record == nil {
		return PublishedKeys{}, err
	}
	owner := pinstore.NewClaim(record.Owner().Subject, record.Owner().Key, "", reply.Lineage())
	known := resolved{Ref: wire.MailboxRef{ID: reply.ID}, Record: record, Signer: &owner}
	known.LearnExtension(reply.Extension())
	now := c.keys.ReadClocks(reply.TimeMillis, reply.HeldMillis())
	return PublishedKeys{
		From: record.Signed(), Until: record.UsableUntil(), Away: record.UsableUntil().Sub(now.Local) <= keysEndSoon,
		Misdated:          record.Signed().Sub(now.Cluster) > envelope.ClockSkew,
		ExtensionUnsigned: reply.Extension() != nil && !known.Extends,
	}, nil
}

const (
	// renewAtOnce is how many mailboxes are renewed at a time.
	renewAtOnce = 4
	// keylessGrace is how long whoever is creating a mailbox has to publish keys, with a policy of its choice.
	keylessGrace = 2 * time.Second
)

// RenewKeys renews the keys of all mailboxes that match a wildcard pattern and belong to this client's principal. It
// renews only keys that are due, and creates keys for mailboxes that have none. There is one result per mailbox,
// whether or not its keys were due. A non-nil err means that the results are incomplete.
//
// Receiving with a pattern does the same in the background, at the start and then every hour. Call RenewKeys in a
// short-lived program that may exit before the background renewal finishes. Sends to a mailbox fail if its keys have
// not been renewed for as long as its setting keys-last says.
func (c *Client) RenewKeys(ctx context.Context, pattern string) (results []Result, err error) {
	if err := c.awaitFirstNode(ctx); err != nil {
		return nil, err
	}
	if err := c.checkPattern(pattern); err != nil {
		return nil, err
	}
	c.self.CheckWatchedKey(ctx) // An idle service without mailboxes thus learns of an outdated key too.
	c.beginRenewal(pattern)
	err = c.renewKeys(ctx, pattern, func(r Result) { results = append(results, r) })
	return results, err
}

// renewReturnMailboxes keeps the client's own mailboxes open that a message names for its reply and its receipt. o may
// be nil.
func (c *Client) renewReturnMailboxes(ctx context.Context, o *sendOptions) {
	renew := func(name string) {
		if box, err := c.mailbox(name); err == nil {
			box.keys.RenewInPassing(ctx)
		}
	}
	if o != nil && o.replyTo != "" && o.replyKey == nil && c.renewer.IsDue(ctx, o.replyTo) {
		renew(o.replyTo)
	}
	if o != nil && o.receipt != nil {
		renew(o.receipt.mailbox)
	}
}

// renewal says when the keys of a pattern's mailboxes were last looked at.
type renewal struct {
	at          time.Time
	incarnation uint64
}

// beginRenewal reports whether it is time to look at the keys of a pattern's mailboxes, which is then up to the caller.
func (c *Client) beginRenewal(pattern string) bool {
	s, now := &c.patterns, renewal{c.now(), c.Incarnation()}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.renewals, func(_ string, r renewal) bool {
		return r.incarnation != now.incarnation || now.at.Sub(r.at).Abs() >= mailboxkeys.CheckEvery
	})
	if _, recent := s.renewals[pattern]; recent {
		return false
	}
	if s.renewals == nil {
		s.renewals = map[string]renewal{}
	}
	s.renewals[pattern] = now
	return true
}

// renewSoon undoes beginRenewal, so that its next call for the pattern returns true.
func (c *Client) renewSoon(pattern string) {
	c.patterns.mu.Lock()
	defer c.patterns.mu.Unlock()
	delete(c.patterns.renewals, pattern)
}

// renewKeys renews the due keys of the client's mailboxes that match a pattern, and calls each with the results. A
// mailbox that is not due costs no request and no file access.
func (c *Client) renewKeys(ctx context.Context, pattern string, each func(Result)) error {
	prefix := pattern[:strings.IndexAny(pattern+">", "*>")]
	after := prefix
	if !IsPattern(pattern) {
		after = prefix[:len(prefix)-1]
	}
	renew := func(items []wire.KeyRecordItem) {
		for _, r := range c.renewDue(ctx, items) {
			if r.Err != nil && (errs.As(r.Err).Retryable || ctx.Err() != nil) {
				c.renewSoon(pattern)
			}
			if !errs.Is(r.Err, CodeNotFound) {
				each(r)
			}
		}
	}
	var keyless []wire.KeyRecordItem
	for more := true; more; {
		page, err := c.fetchOwnKeyRecords(ctx, after, mailboxkeys.RecordsPerPage)
		if err != nil {
			c.renewSoon(pattern)
			return err
		}
		var items []wire.KeyRecordItem
		for _, item := range page.Items {
			switch {
			case !wire.Matches(pattern, item.Name):
			case item.RecordVersion == 0:
				keyless = append(keyless, wire.KeyRecordItem{Name: item.Name})
			default:
				items = append(items, item)
			}
		}
		renew(items)
		more, after = page.Next > after && page.Next < prefix+"\xff", page.Next
	}
	if len(keyless) > 0 {
		beat.Sleep(ctx, keylessGrace)
		renew(keyless)
	}
	return nil
}

// fetchOwnKeyRecords returns a page of the principal's mailboxes with their key records.
func (c *Client) fetchOwnKeyRecords(ctx context.Context, after string, limit int,
) (page wire.KeyLookupReply, err error) {
	ctx, cancel := context.WithTimeout(ctx, pace.DefaultTimeout)
	defer cancel()
	m := &wire.KeyLookup{By: wire.LookupPrincipal, Principal: c.Principal(), After: after, Limit: uint32(limit)}
	err = c.retry(ctx, func(ctx context.Context) error {
		conn, err := c.transport.AnyNode(ctx)
		if err != nil {
			return err
		}
		return conn.RoundTrip(ctx, m, &page)
	})
	return page, err
}

// renewDue renews, a few at a time, the keys of the listed mailboxes that may be due. It returns a result for each
// item.
func (c *Client) renewDue(ctx context.Context, items []wire.KeyRecordItem) []Result {
	results, places := make([]Result, len(items)), make(chan struct{}, renewAtOnce)
	var all sync.WaitGroup
	for i, item := range items {
		results[i].Name = item.Name
		// The record only says where to look. The keeper asks for it again, and checks it.
		if record, err := envelope.ParseKeyRecord(item.Record); err == nil &&
			!c.keys.MayBeDue(record, item.Extension()) {
			continue
		}
		places <- struct{}{}
		all.Go(func() {
			results[i].Err = c.renewMailbox(ctx, item.Name)
			<-places
		})
	}
	all.Wait()
	return results
}

// renewMailbox renews the keys of one mailbox if they are due, and returns an error if they are still due afterwards.
func (c *Client) renewMailbox(ctx context.Context, name string) error {
	if ctx.Err() != nil {
		return errs.Ended(context.Cause(ctx), nil, false)
	}
	ctx, cancel := context.WithTimeout(ctx, pace.DefaultTimeout)
	defer cancel()
	box, err := c.mailbox(name)
	if err != nil {
		return err
	}
	box.keys.CheckSoon()
	r, err := box.reader(ctx)
	if err == nil && mailboxkeys.IsAging(r.known.Record, r.known.Clocks.Earliest()) {
		e := errs.New(CodeNoKey, nil, "the mailbox's keys are due for renewal, but this host could not renew them")
		e.Hint = fmt.Sprintf("See the client's log for the cause. Sends to the mailbox will fail from %s",
			r.known.Record.UsableUntil().Format(time.DateOnly))
		return e
	}
	return err
}
