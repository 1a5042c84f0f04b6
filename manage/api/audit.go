package api

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
)

// AuditVerified is the result of "audit verify".
type AuditVerified struct {
	Kind  string `json:"kind"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	Saved uint64 `json:"saved"` // the number of the head that was compared, 0 if none was
	Head  string `json:"head"`

	Access []AccessVerified `json:"access,omitempty"`
}

// AccessVerified is like [AuditVerified], for the access records of one mail group.
type AccessVerified struct {
	Group uint16 `json:"group"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	Saved uint64 `json:"saved"`
}

// text says in one sentence which access records were verified.
func (d AccessVerified) text() string {
	switch {
	case d.First > d.Last:
		return "no access records"
	case d.Saved < d.First:
		return fmt.Sprintf("access records %d to %d form an unbroken chain", d.First, d.Last)
	}
	return fmt.Sprintf("access records %d to %d form an unbroken chain, and the saved head verifies them up to %d",
		d.First, d.Last, d.Saved)
}

func (d AuditVerified) Render(p *Page) {
	if d.First > d.Last {
		p.Line("there are no events")
	} else {
		p.Line("events %d to %d form an unbroken chain", d.First, d.Last)
	}
	if d.First > 1 {
		p.Line("events before %d are not available and were not checked", d.First)
	}
	switch {
	case d.Saved == 0:
		p.Line("without --head, this does not prove that the events were not rewritten")
	case d.Saved < d.First:
		p.Line("the log continues from the saved head")
	default:
		p.Line("the saved head verifies the events up to %d", d.Saved)
	}
	for _, a := range d.Access {
		p.Line("group %d: %s", a.Group, a.text())
	}
	p.Line("head %s", d.Head)
}

// AuditEvent is one event of the audit log or one access record, in a list or as a line of an export.
type AuditEvent struct {
	Kind        string `json:"kind,omitempty"`
	Group       uint16 `json:"group,omitempty"` // of an access record
	Number      uint64 `json:"number"`
	Time        string `json:"time"`
	By          string `json:"by,omitempty"`
	Act         string `json:"act"`
	Subject     string `json:"subject,omitempty"`
	Mailbox     string `json:"mailbox,omitempty"` // only "ls" looks names up
	MailboxHash string `json:"mailbox_hash,omitempty"`
	Count       uint64 `json:"count,omitempty"`
	Detail      string `json:"detail,omitempty"`
	Previous    string `json:"previous"`
	Hash        string `json:"hash"`
}

// AuditEventOf describes an event. Inside a list, kind is empty.
func AuditEventOf(kind string, e *admin.AuditEvent) AuditEvent {
	d := AuditEvent{
		Kind: kind, Number: e.Number, Time: Time(e.Time).String(), By: e.By, Act: e.Act, Subject: e.Subject,
		Count: e.Count, Detail: e.Detail,
		Previous: hex.EncodeToString(e.Previous[:]), Hash: hex.EncodeToString(e.Hash[:]),
	}
	if e.Mailbox != [16]byte{} {
		d.MailboxHash = hex.EncodeToString(e.Mailbox[:])
	}
	return d
}

// AuditLineOf describes an event as a line of an export. group is 0 for the audit log.
func AuditLineOf(group uint16, e *admin.AuditEvent) AuditEvent {
	d := AuditEventOf(AuditEventKind, e)
	if group != 0 {
		d.Kind, d.Group = AccessRecordKind, group
	}
	return d
}

// AuditHead is the line that ends a block of an export. A block has events of one chain.
type AuditHead struct {
	Kind    string `json:"kind"`
	Version int    `json:"version"`
	Group   uint16 `json:"group,omitempty"` // of access records
	Events  uint64 `json:"events"`
	Head    string `json:"head"`
}

// AuditList is the result of "audit ls".
type AuditList struct {
	Kind  string       `json:"kind"`
	Items []AuditEvent `json:"items"`
	More  bool         `json:"more"` // earlier events match, too
	Head  string       `json:"head"`
}

func (d AuditList) Render(p *Page) {
	Tabulate(p, d.Items, "EVENT, TIME, BY, ACT, SUBJECT, MAILBOX, DETAIL", func(e AuditEvent) []string {
		if e.Mailbox == "" && e.MailboxHash != "" {
			e.Mailbox = "#" + e.MailboxHash[:8]
		}
		if e.Count > 0 {
			e.Detail = strings.TrimSpace(fmt.Sprintf("count=%d %s", e.Count, e.Detail))
		}
		row := []string{fmt.Sprint(e.Number), e.Time, e.By, e.Act, e.Subject, e.Mailbox, e.Detail}
		if e.Group != 0 {
			row[0] = fmt.Sprintf("%d/%d", e.Group, e.Number)
		}
		for i := range row {
			row[i] = cmp.Or(row[i], "-")
		}
		return row
	})
}

// The lines of an export.
const (
	AuditEventKind, AuditHeadKind = "AuditEvent", "AuditHead"
	AccessRecordKind              = "AccessRecord"
	AuditFileVersion              = 1 // of a plain export
	AuditStreamVersion            = 2 // of one that can resume, or that has access records
)
