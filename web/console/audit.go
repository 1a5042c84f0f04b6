package console

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/web/page"
)

// beforeField has a position in each chain that a page lists.
var beforeField = page.Match("before", 4096, `[0-9]{1,19}(\.[0-9]{1,19})*`, "a position in the list")

func (c *Console) auditRoutes() []page.Route {
	route := func(path string, acts []string, access bool, fields ...page.Field) page.Route {
		acts = slices.Sorted(slices.Values(acts))
		return c.get(path, readAccess, func(v *visit) error { return showEvents(v, acts, access) }, append(fields,
			principalField("by").Typed(), searchField("mailbox"), page.Enum("act", acts...), beforeField,
			timeField("from"), timeField("until"))...)
	}
	return []page.Route{
		route("/audit", audit.Kinds, false),
		route("/audit/access", audit.AccessKinds, true, page.Number("group")),
	}
}

// minuteLayout is how a browser sends a date with a time. The pages say that it is in UTC.
const minuteLayout = "2006-01-02T15:04"

func timeField(name string) page.Field {
	return page.Field{Name: name, Max: len(minuteLayout), Expected: "a time since 1970, such as 2027-01-31T18:00",
		IsTyped: true,
		Valid: func(s string) bool {
			t, err := time.Parse(minuteLayout, s)
			return err == nil && t.Unix() >= 0
		}}
}

// auditPeriod returns the period of the filter, which includes its last minute.
func (v *visit) auditPeriod() (p ops.Period, _ *page.Mistake) {
	p.From, _ = time.Parse(minuteLayout, v.Get("from")) // An empty field gives the zero time.
	if until, err := time.Parse(minuteLayout, v.Get("until")); err == nil {
		if until.Before(p.From) {
			return p, mistake("until", "The period ends before it begins.")
		}
		p.Until = until.Add(time.Minute)
	}
	return p, nil
}

// An event is a row of the audit log.
type event struct {
	ops.GroupEvent
	Name string // of the mailbox, if it is known
	Code []byte // stands for a mailbox whose name is not known
}

func showEvents(v *visit, acts []string, access bool) error {
	if err := v.needQuorum(); err != nil {
		return err
	}
	d := struct {
		*visit
		Access bool
		Acts   []string
		Groups []int
		Group  int // 0 for all
		Events []event
		Next   string

		NamesMissing bool // only the whole name of a mailbox is found
	}{visit: v, Access: access, Acts: acts}
	period, wrong := v.auditPeriod()
	v.mistake = cmp.Or(v.mistake, wrong)
	chains, err := v.openChains(access)
	if err != nil {
		return err
	}
	for i := range chains {
		d.Groups = append(d.Groups, i+1)
	}
	if d.Group = int(min(v.Number("group"), uint64(len(chains)))); d.Group > 0 {
		chains = chains[d.Group-1 : d.Group]
	}
	if v.mistake != nil {
		return v.show("audit", "Audit log", d)
	}
	q, complete := v.auditQuery()
	d.NamesMissing = !complete
	events, next, err := ops.EventsBefore(v.ctx, chains, q, period, parsePositions(v.Get(beforeField.Name)))
	if err != nil {
		return err
	}
	d.Events, d.Next = v.named(events, q.Mailbox), formatPositions(next)
	return v.show("audit", "Audit log", d)
}

// auditQuery returns the query of the filter. Events have only hashes of mailbox names, so a part of a name is looked
// up in the scan of names. complete is false if that has no result yet.
func (v *visit) auditQuery() (q *ops.AuditQuery, complete bool) {
	q = &ops.AuditQuery{By: v.Get("by"), Mailbox: strings.ToLower(strings.TrimSpace(v.Get("mailbox"))), Limit: pageSize}
	q.MatchBy = func(principal string) bool { return search(strings.ToLower(q.By)).finds(principal) }
	if act := v.Get("act"); act != "" {
		q.Acts = []string{act}
	}
	if q.Mailbox == "" {
		return q, true
	}
	names := v.console.names.get(v, scanEvery, v.readNames)
	q.AlsoMailboxes = map[[16]byte]bool{}
	for hash, name := range names.Value {
		if search(q.Mailbox).finds(name) {
			q.AlsoMailboxes[hash] = true
		}
	}
	return q, !names.At.IsZero()
}

// openChains opens the access records of all mail groups, or else the audit log.
func (v *visit) openChains(access bool) ([]*ops.AuditReader, error) {
	if access {
		return ops.OpenAccess(v.ctx, env, v.Client)
	}
	log, err := ops.OpenAudit(v.ctx, env, v.Client)
	return []*ops.AuditReader{log}, err
}

func parsePositions(text string) (all []uint64) {
	for part := range strings.SplitSeq(text, ".") {
		if n, err := strconv.ParseUint(part, 10, 64); err == nil {
			all = append(all, n)
		}
	}
	return all
}

func formatPositions(all []uint64) string {
	var parts []string
	for _, n := range all {
		parts = append(parts, strconv.FormatUint(n, 10))
	}
	return strings.Join(parts, ".")
}

// mostNames limits the mailboxes whose names are looked up, because listing them is costly for the nodes.
const mostNames = 10_000

// named adds the names of mailboxes to events, which have only their hashes.
func (v *visit) named(events []ops.GroupEvent, wanted string) (all []event) {
	var names map[[16]byte]string
	if slices.ContainsFunc(events, func(e ops.GroupEvent) bool { return e.Mailbox != [16]byte{} }) {
		names = v.console.names.get(v, scanEvery, v.readNames).Value
	}
	for _, e := range events {
		row := event{GroupEvent: e, Name: names[e.Mailbox]}
		if wanted != "" && e.Mailbox == admin.AuditName(wanted) {
			row.Name = wanted
		}
		if row.Name == "" && e.Mailbox != [16]byte{} {
			row.Code = e.Mailbox[:4]
		}
		all = append(all, row)
	}
	return all
}

func (v *visit) readNames(ctx context.Context) (map[[16]byte]string, error) {
	names := map[[16]byte]string{}
	for g, err := range v.admin().Grants(ctx, admin.GrantFilter{}) {
		if err != nil {
			return nil, err
		}
		names[admin.AuditName(g.Resource)] = g.Resource
	}
	for box, err := range v.Client.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil || len(names) >= mostNames {
			return names, err
		}
		names[admin.AuditName(box.Name)] = box.Name
	}
	return names, nil
}
