package access

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/wire"
)

// Export returns the access in the cluster as a file. Applying the file signs what it lists as owned, so a grant alone,
// which is a node's word, never makes an owner.
func (c Cluster) Export(ctx context.Context) (api.Access, error) {
	s, err := c.readState(ctx, false)
	if err != nil {
		return api.Access{}, err
	}
	return s.export(c.Say), nil
}

// export returns the cluster's access as the document of an access file. It reports omissions and likely mistakes
// through say.
func (s *state) export(say func(format string, args ...any)) api.Access {
	f := s.selectExportable(say)
	tables := map[string]*api.ServiceAccess{}
	for _, subject := range slices.AppendSeq(s.listUncovered(f.subjects), maps.Keys(f.subjects)) {
		tables[subject] = &api.ServiceAccess{
			Name: subject, Owns: []string{}, Sends: []string{}, Titles: []string{}, Grants: []api.AccessGrant{},
		}
		if !isPattern(subject) {
			tables[subject].QuotaBytes = f.quotas[subject]
		}
	}
	for _, g := range f.listGrants() {
		switch t, limits := tables[g.Subject], f.grants[g]; {
		case g.Actions == wire.ActionManage && f.titles[g.Scope]:
			t.Owns = append(t.Owns, g.Resource)
		case g.Actions == wire.ActionSend && limits == admin.GrantLimits{}:
			t.Sends = append(t.Sends, g.Resource)
		default:
			t.Grants = append(t.Grants, api.AccessGrant{
				Actions: g.Actions.Names(), Resource: g.Resource,
				Rate: api.Rate(limits.Messages), Bytes: api.Rate(limits.Bytes),
			})
		}
	}
	for _, title := range f.listTitles() {
		if _, granted := f.grants[Grant{title, wire.ActionManage}]; !granted {
			tables[title.Subject].Titles = append(tables[title.Subject].Titles, title.Resource)
		}
	}
	d := api.Access{Kind: "Access", DefaultQuotaBytes: f.quotas[admin.EveryOwner], Services: []api.ServiceAccess{}}
	for _, subject := range slices.Sorted(maps.Keys(tables)) {
		d.Services = append(d.Services, *tables[subject])
	}
	for _, warning := range s.listWarnings(f) {
		say("warning: %s", warning)
	}
	return d
}

// selectExportable returns the rules that a file can have, and says which it leaves out.
func (s *state) selectExportable(say func(format string, args ...any)) *File {
	f := &File{rules: newRules(), subjects: map[string]bool{}}
	for _, g := range s.listGrants() {
		if cmp.Or(checkSubject(g.Subject), g.checkResource()) != nil || g.Actions == 0 {
			say("warning: the grant %s is left out, because no service can use it", s.grantIDs[g])
			continue
		}
		f.grants[g], f.subjects[g.Subject] = s.grants[g], true
	}
	for _, title := range s.listAllTitles() {
		if checkSubject(title.Subject) != nil {
			say("warning: the title of %q for %s is left out, because no service can use it", title.Subject,
				title.Resource)
		} else if !s.holdsTitle(title) {
			say("warning: the title of %s for %s is left out, because the cluster and the register do not both have "+
				"it in force. See: sealmq org status", title.Subject, title.Resource)
		} else {
			f.titles[title], f.subjects[title.Subject] = true, true
		}
	}
	for _, owner := range slices.Sorted(maps.Keys(s.quotas)) {
		if owner == admin.EveryOwner {
			f.quotas[owner] = s.quotas[owner]
		} else if isServiceName(owner) {
			f.quotas[owner], f.subjects[owner] = s.quotas[owner], true
		} else {
			say("warning: the quota of %q is left out, because no service can have that name", owner)
		}
	}
	createsMailboxes := func(g Grant) bool { return org.CreatesMailboxes(g.Actions) }
	if !s.exists() && slices.ContainsFunc(f.listGrants(), createsMailboxes) {
		say("warning: the cluster has no organisation that signs titles, so owners are listed under grants")
	}
	return f
}
