package admin

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/wire"
)

// AuditEvent is one event of the audit log, or one access record. docs/reference/audit.md lists the acts.
type AuditEvent struct {
	Number  uint64
	Time    time.Time
	By      string // the principal that made the request; empty if no client caused the event
	Act     string
	Subject string   // the affected principal, node or backup destination
	Mailbox [16]byte // the [AuditName] of the affected mailbox
	Count   uint64   // how many messages, denied requests or routine changes the event covers; otherwise 0
	Detail  string

	// Previous is the hash of the preceding event. Hash is computed by the client. It covers all fields of this event
	// and, through Previous, all earlier events.
	Previous, Hash [32]byte
}

// AuditName returns the hash that represents a mailbox name in the audit log.
func AuditName(mailbox string) [16]byte { return audit.NameHash(mailbox) }

// AuditPage is one page of the audit log. The entire log contains the events numbered Dropped+1 to Last.
type AuditPage struct {
	Events        []AuditEvent
	Dropped, Last uint64
	Hash          [32]byte // hash of the event with the number Last
}

// AuditLog returns up to 1,000 events, oldest first. It selects the events whose number is greater than after and whose
// time is not before since. since may be zero. The principal must be an operator or have the admin permission on ">".
func (c *Client) AuditLog(ctx context.Context, after uint64, since time.Time) (AuditPage, error) {
	return c.fetchAuditPage(ctx, transport.ControlGroup, after, since)
}

// AccessRecords is like [Client.AuditLog], but reads the access records of a mail group, from 1 to [Client.MailGroups].
// They say who has sent and read the messages of mailboxes with the setting audit=access. Each group has its own hash
// chain.
func (c *Client) AccessRecords(ctx context.Context, group uint16, after uint64, since time.Time) (AuditPage, error) {
	if groups, err := c.MailGroups(ctx); err != nil {
		return AuditPage{}, err
	} else if group == transport.ControlGroup || int(group) > groups {
		return AuditPage{}, errs.New(errs.CodeBadRequest, nil, "the mail groups have the numbers 1 to %d", groups)
	}
	return c.fetchAuditPage(ctx, group, after, since)
}

// MailGroups returns the number of mail groups.
func (c *Client) MailGroups(ctx context.Context) (groups int, err error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	if err := c.t.Usable(ctx); err != nil {
		return 0, err
	}
	groups, err = c.t.Groups(ctx)
	return max(groups-1, 0), err
}

// fetchAuditPage returns a page of a group's audit events, and fails if one is damaged or out of order.
func (c *Client) fetchAuditPage(ctx context.Context, group uint16, after uint64, since time.Time) (AuditPage, error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var reply wire.AuditListReply
	m := &wire.AuditList{After: after, SinceMillis: max(since.UnixMilli(), 0), Limit: wire.PageItems}
	if group != transport.ControlGroup {
		m.SetGroup(group)
	}
	if err := c.t.ToGroup(ctx, group, m, &reply); err != nil {
		return AuditPage{}, c.explainDenial(err)
	}
	page := AuditPage{Dropped: reply.Dropped, Last: reply.Last, Hash: reply.Hash}
	for _, event := range reply.Events {
		e, err := audit.Parse(event)
		switch {
		case errors.Is(err, audit.ErrVersion):
			return AuditPage{}, errs.New(errs.CodeUnsupported, err, "")
		case err != nil, e.Number <= after:
			return AuditPage{}, errs.New(errs.CodeBadSeal, err, "the audit log is damaged after event %d", after)
		}
		after = e.Number
		page.Events = append(page.Events, AuditEvent{
			Number: e.Number, Time: time.UnixMilli(e.TimeMillis), By: e.Principal, Act: e.Kind, Subject: e.Subject,
			Mailbox: e.Mailbox, Count: e.Count, Detail: e.Detail, Previous: e.Previous, Hash: audit.Hash(event),
		})
	}
	return page, nil
}

// NoteDrill records in the audit log that a backup has passed a restore drill. The principal must be an operator.
func (c *Client) NoteDrill(ctx context.Context, backup uint64) error {
	return c.sendAuditNote(ctx, &wire.AuditNote{Drill: backup})
}

// NoteFailedDrill is like [Client.NoteDrill], for a drill that has failed. backup is 0 for the newest one.
func (c *Client) NoteFailedDrill(ctx context.Context, backup uint64) error {
	m := &wire.AuditNote{Drill: backup}
	m.SetFailed()
	return c.sendAuditNote(ctx, m)
}

// NoteReport records the SHA-256 of a security report in the audit log. The principal must be an operator or a viewer.
func (c *Client) NoteReport(ctx context.Context, hash [32]byte) error {
	return c.sendAuditNote(ctx, &wire.AuditNote{Report: hash})
}

func (c *Client) sendAuditNote(ctx context.Context, m *wire.AuditNote) error {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	return c.t.ToGroup(ctx, transport.ControlGroup, m, &wire.Done{})
}
