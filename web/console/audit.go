package console

import (
	"context"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/web/page"
)

func (c *Console) auditRoutes() []page.Route {
	route := func(path string, acts []string, access bool, fields ...page.Field) page.Route {
		acts = slices.Sorted(slices.Values(acts))
		return c.get(path, readAccess, func(v *visit) error { return showEvents(v, acts, access) }, append(fields,
			principalField("by"), searchField("mailbox"), page.Enum("act", acts...), page.Number("before"))...)
	}
	return []page.Route{
		route("/audit", audit.Kinds, false),
		route("/audit/access", audit.AccessKinds, true, page.Number("group")),
	}
}

// An event is a row of the audit log.
type event struct {
	client.AuditEvent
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
		Group  int
		Events []event
		Next   uint64
	}{visit: v, Access: access, Acts: acts}
	mailbox := strings.ToLower(strings.TrimSpace(v.Get("mailbox")))
	q := &ops.AuditQuery{By: v.Get("by"), Mailbox: mailbox, Limit: pageSize}
	if act := v.Get("act"); act != "" {
		q.Acts = []string{act}
	}
	var log *ops.AuditReader
	var err error
	if access {
		log, d.Groups, d.Group, err = v.accessRecords(q.Mailbox)
	} else {
		log, err = ops.OpenAudit(v.ctx, env, v.Client)
	}
	if err != nil {
		return err
	}
	events, next, err := log.Before(v.ctx, q, v.Number("before"))
	if err != nil {
		return err
	}
	d.Events, d.Next = v.named(events, q.Mailbox), next
	return v.show("audit", "Audit log", d)
}

// accessRecords opens the records of the mailbox's group, or else of the group that the visit has chosen.
func (v *visit) accessRecords(mailbox string) (log *ops.AuditReader, groups []int, group int, err error) {
	readers, err := ops.OpenAccess(v.ctx, env, v.Client)
	if err != nil {
		return nil, nil, 0, err
	}
	for i := range readers {
		groups = append(groups, i+1)
	}
	chosen := v.Number("group")
	if mailbox != "" {
		if box, err := v.Client.ShowMailbox(v.ctx, mailbox); err == nil {
			chosen = uint64(box.Group)
		}
	}
	group = int(min(max(chosen, 1), uint64(len(readers))))
	return readers[group-1], groups, group, nil
}

// mostNames limits the mailboxes whose names are looked up, because listing them is costly for the nodes.
const mostNames = 10_000

// named adds the names of mailboxes to events, which have only their hashes.
func (v *visit) named(events []client.AuditEvent, wanted string) (all []event) {
	var names map[[16]byte]string
	if wanted != "" {
		names = map[[16]byte]string{client.AuditName(wanted): wanted}
	} else if slices.ContainsFunc(events, func(e client.AuditEvent) bool { return e.Mailbox != [16]byte{} }) {
		names = v.console.names.get(v, sampleEvery, v.readNames).Value
	}
	for _, e := range events {
		row := event{AuditEvent: e, Name: names[e.Mailbox]}
		if row.Name == "" && e.Mailbox != [16]byte{} {
			row.Code = e.Mailbox[:4]
		}
		all = append(all, row)
	}
	return all
}

func (v *visit) readNames(ctx context.Context) (map[[16]byte]string, error) {
	names := map[[16]byte]string{}
	for g, err := range v.admin().Grants(ctx, client.GrantFilter{}) {
		if err != nil {
			return nil, err
		}
		names[client.AuditName(g.Resource)] = g.Resource
	}
	for box, err := range v.Client.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil || len(names) >= mostNames {
			return names, err
		}
		names[client.AuditName(box.Name)] = box.Name
	}
	return names, nil
}
