package ops

import (
	"bytes"
	"context"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

// AuditReader reads the audit log, or the access records of one mail group, up to the event that was newest when the
// reader was opened. The timeout applies to each page.
type AuditReader struct {
	Env
	client *client.Client
	group  uint16 // 0 for the audit log
	head   AuditHead
}

// fetchPage requests one page of the events that follow the number after, and are not older than since.
func (r *AuditReader) fetchPage(ctx context.Context, after uint64, since time.Time) (page admin.AuditPage, err error) {
	ctx, cancel := r.RequestContext(ctx)
	defer cancel()
	if r.group == 0 {
		page, err = admin.New(r.client).AuditLog(ctx, after, since)
	} else {
		page, err = admin.New(r.client).AccessRecords(ctx, r.group, after, since)
	}
	return page, fail.NeedsAdmin(r.client, err)
}

// fetchHead sets r.head to the chain's newest event, at which all later reads stop.
func (r *AuditReader) fetchHead(ctx context.Context) error {
	page, err := r.fetchPage(ctx, math.MaxUint64, time.Time{})
	r.head = AuditHead{page.Last, page.Hash}
	return err
}

// forEachEvent calls fn with each event that follows the number after, up to r.head. It does not verify the hash chain.
func (r *AuditReader) forEachEvent(ctx context.Context, after uint64, fn func(*admin.AuditEvent) error) error {
	for after < r.head.number {
		page, err := r.fetchPage(ctx, after, time.Time{})
		if err != nil || len(page.Events) == 0 {
			return err
		}
		for _, e := range page.Events {
			after = e.Number
			if after > r.head.number {
				break
			}
			if err := fn(&e); err != nil {
				return err
			}
		}
	}
	return nil
}

// verifyChain adds the events that follow the number after to chain, and checks that it ends at r.head. It calls fn
// with each event that continues the chain.
func (r *AuditReader) verifyChain(ctx context.Context, chain *AuditChain, after uint64,
	fn func(*admin.AuditEvent) error,
) error {
	err := r.forEachEvent(ctx, after, func(e *admin.AuditEvent) error {
		if err := chain.appendEvent(e); err != nil {
			return err
		}
		return fn(e)
	})
	if err != nil {
		return err
	}
	return chain.checkEnd(r.head)
}

// Export passes the events after the chain's saved head to write as JSON lines, followed by a line with the new head.
// It fails if the events do not continue from the saved head.
func (r *AuditReader) Export(ctx context.Context, chain *AuditChain, write func([]byte) error) error {
	var lines bytes.Buffer
	err := r.verifyChain(ctx, chain, chain.Saved.number, func(e *admin.AuditEvent) error {
		lines.Write(api.Marshal(api.AuditEventOf(api.AuditEventKind, e)))
		if lines.Len() < auditChunk {
			return nil
		}
		return write(lines.Next(lines.Len()))
	})
	if err != nil {
		return err
	}
	lines.Write(api.Marshal(api.AuditHead{Kind: api.AuditHeadKind, Version: api.AuditFileVersion, Events: chain.events,
		Head: r.head.String()}))
	if err := write(lines.Bytes()); err != nil {
		return err
	}
	r.Say("events: %d. Save this head outside the cluster: %s", chain.events, &r.head)
	return nil
}

// Verify checks the whole log, and that it contains the chain's saved head.
func (r *AuditReader) Verify(ctx context.Context, chain *AuditChain) error {
	return r.verifyChain(ctx, chain, 0, func(*admin.AuditEvent) error { return nil })
}

// Walk is like [AuditReader.Verify], and calls fn with each event that continues the chain.
func (r *AuditReader) Walk(ctx context.Context, chain *AuditChain, fn func(*admin.AuditEvent) error) error {
	return r.verifyChain(ctx, chain, 0, fn)
}

// CheckContinues returns an error unless the chain continues from its head among saved. If mayBeGone is set, it
// tolerates that the cluster has deleted the events after that head.
func (r *AuditReader) CheckContinues(ctx context.Context, saved AuditHeads, mayBeGone bool) error {
	chain := AuditChain{Saved: saved[r.group]}
	page, err := r.fetchPage(ctx, chain.Saved.number, time.Time{})
	switch gone := page.Dropped > chain.Saved.number; {
	case err != nil, gone && mayBeGone:
		return err
	case gone:
		return r.gapError(chain.Saved, page.Dropped)
	case len(page.Events) > 0:
		return addGroupToError(r.group, chain.appendEvent(&page.Events[0]))
	}
	return addGroupToError(r.group, chain.checkEnd(AuditHead{page.Last, page.Hash}))
}

// List returns the newest events that match q and are not older than since, oldest first.
func (r *AuditReader) List(ctx context.Context, q *AuditQuery, since time.Time) (api.AuditList, error) {
	return ListEvents(ctx, []*AuditReader{r}, q, since)
}

// ListEvents is [AuditReader.List] for several chains, which it merges by time.
func ListEvents(ctx context.Context, readers []*AuditReader, q *AuditQuery, since time.Time) (api.AuditList, error) {
	var found []GroupEvent
	heads := AuditHeads{}
	for _, r := range readers {
		events, err := r.findNewestEvents(ctx, q, since)
		if err != nil {
			return api.AuditList{}, err
		}
		for _, e := range events {
			found = append(found, GroupEvent{e, r.group})
		}
		heads[r.group] = r.head
	}
	if len(readers) > 1 {
		slices.SortStableFunc(found, func(a, b GroupEvent) int { return a.Time.Compare(b.Time) })
	}
	d := api.AuditList{Kind: "AuditList", Items: []api.AuditEvent{}, Head: heads.String(), More: len(found) > q.Limit}
	found = found[max(len(found)-q.Limit, 0):]
	names := map[[16]byte]string{admin.AuditName(q.Mailbox): q.Mailbox}
	if q.Mailbox == "" {
		events := make([]admin.AuditEvent, len(found))
		for i := range found {
			events[i] = found[i].AuditEvent
		}
		names = readers[0].resolveNames(ctx, events)
	}
	for _, e := range found {
		item := api.AuditEventOf("", &e.AuditEvent)
		item.Mailbox, item.Group = names[e.Mailbox], e.Group
		d.Items = append(d.Items, item)
	}
	return d, nil
}

// findNewestEvents reads backwards until it has more than q.Limit matching events. It returns them oldest first.
func (r *AuditReader) findNewestEvents(ctx context.Context, q *AuditQuery, since time.Time,
) (found []admin.AuditEvent, _ error) {
	step := uint64(wire.PageItems)
	if q.By == "" && q.Mailbox == "" && len(q.Acts) == 0 {
		step = min(step, uint64(q.Limit)+1)
	}
	for last := r.head.number; last > 0 && len(found) <= q.Limit; {
		after := last - min(last, step)
		page, err := r.fetchPage(ctx, after, since)
		if err != nil {
			return nil, err
		}
		hasOldest := len(page.Events) == 0 || page.Events[0].Number > after+1
		found = append(slices.DeleteFunc(page.Events, func(e admin.AuditEvent) bool {
			return e.Number > last || !q.matches(&e)
		}), found...)
		last = after
		if hasOldest {
			break
		}
	}
	return found, nil
}

// resolveNames maps the mailbox hashes in events to names, as far as the present grants and mailboxes have those names.
// It tells the user if it gives up.
func (r *AuditReader) resolveNames(ctx context.Context, events []admin.AuditEvent) map[[16]byte]string {
	wanted, names := map[[16]byte]bool{}, map[[16]byte]string{}
	for _, e := range events {
		wanted[e.Mailbox] = true
	}
	delete(wanted, [16]byte{})
	if len(wanted) == 0 {
		return nil
	}
	try := func(name string) {
		if hash := admin.AuditName(name); wanted[hash] {
			names[hash] = name
		}
	}
	ctx, cancel := r.RequestContext(ctx)
	defer cancel()
	grants, err := client.Collect(admin.New(r.client).Grants(ctx, admin.GrantFilter{}))
	for _, g := range grants {
		try(g.Resource)
	}
	if err == nil {
		looked, whole := 0, true
		for box, err := range r.client.Mailboxes(ctx, client.MailboxFilter{}) {
			looked++
			if err != nil || looked > namePages*wire.PageItems || len(names) == len(wanted) {
				whole = false
				break
			}
			try(box.Name)
		}
		if whole || len(names) == len(wanted) {
			return names
		}
	}
	r.Say("some mailbox names were not looked up; select a mailbox by name with --mailbox")
	return names
}

// OpenAudit returns a reader of the events that the cluster's audit log contains at this moment.
func OpenAudit(ctx context.Context, e Env, c *client.Client) (*AuditReader, error) {
	r := &AuditReader{Env: e, client: c}
	return r, r.fetchHead(ctx)
}

// OpenAccess is like [OpenAudit], and returns a reader of the access records of each mail group.
func OpenAccess(ctx context.Context, e Env, c *client.Client) (readers []*AuditReader, _ error) {
	request, cancel := e.RequestContext(ctx)
	defer cancel()
	groups, err := admin.New(c).MailGroups(request)
	for group := 1; group <= groups && err == nil; group++ {
		r := &AuditReader{Env: e, client: c, group: uint16(group)}
		readers = append(readers, r)
		err = r.fetchHead(ctx)
	}
	return readers, err
}

// auditChunk is how many bytes of an export are written at a time.
const auditChunk = 64 << 10

// AuditQuery selects the events to list.
type AuditQuery struct {
	Since, By, Mailbox string
	Acts               []string
	Limit              int
	Access             bool // the query is for access records

	// MatchBy replaces the exact comparison with By, unless it is nil.
	MatchBy func(principal string) bool
	// AlsoMailboxes has the hashes of further names that count as Mailbox.
	AlsoMailboxes map[[16]byte]bool
}

// Check validates the query and returns the time that Since specifies, or the zero time if Since is empty.
func (q *AuditQuery) Check() (since time.Time, err error) {
	kinds := audit.Kinds
	if q.Access {
		kinds = audit.AccessKinds
	}
	for _, act := range q.Acts {
		switch {
		case slices.Contains(kinds, act):
		case slices.Contains(audit.AccessKinds, act):
			return since, fail.Usage("--act %s: only access records have this act, so add --access", act)
		default:
			return since, fail.Usage("--act %s: unknown act; the valid acts are %s", act, strings.Join(kinds, ", "))
		}
	}
	switch {
	case q.Limit < 1:
		return since, fail.Usage("--limit must be greater than zero")
	case q.Mailbox != "" && wire.CheckName(q.Mailbox) != nil:
		return since, fail.Usage("--mailbox %q: must be the name of a single mailbox", q.Mailbox)
	case q.Since == "":
		return since, nil
	}
	if date, err := time.Parse(time.DateOnly, q.Since); err == nil {
		return date, nil // A date alone is in UTC, like the times of the log.
	}
	if since, err = parse.Since(q.Since); err != nil {
		return since, fail.Usage("--since takes a duration like 7d, a date, or a time: %v", err)
	}
	return since, nil
}

// matchesPrincipal reports whether the actor of an event is the one that the query asks for. The query may leave out
// the role.
func (q *AuditQuery) matchesPrincipal(by string) bool {
	if q.MatchBy != nil {
		return q.MatchBy(by)
	}
	return by == q.By || fail.HasRole(by) && path.Base(by) == q.By
}

// matches reports whether an event passes the query's filters for the actor, the acts and the mailbox.
func (q *AuditQuery) matches(e *admin.AuditEvent) bool {
	if q.By != "" && !q.matchesPrincipal(e.By) {
		return false
	}
	// An act is not listed without the news that it has failed.
	isAct := func(act string) bool { return e.Act == act || strings.HasPrefix(e.Detail, "act="+act+" ") }
	if len(q.Acts) > 0 && !slices.ContainsFunc(q.Acts, isAct) {
		return false
	}
	_, pattern, _ := strings.Cut(e.Detail, " on=")
	return q.Mailbox == "" || e.Mailbox == admin.AuditName(q.Mailbox) || q.AlsoMailboxes[e.Mailbox] ||
		wire.Matches(pattern, q.Mailbox)
}

// namePages bounds how many pages of mailboxes are read for the names in one listing.
const namePages = 50
