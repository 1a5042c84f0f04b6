package doctor

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// mostNamed is how many overlaps or unknown names get a finding each.
const mostNamed = 5

// listStatements returns the signed names and titles that the security audit has read, if any.
func (s *Security) listStatements() []*org.Statement {
	if s.Names == nil {
		return nil
	}
	return s.Names.Statements
}

// findOverlappingOwners finds the overlaps that involve a grant without a title. Nodes go by grants alone, so such a
// service can delete the other's mailboxes.
func (d *diagnosis) findOverlappingOwners(s *Security) {
	type scope struct{ subject, resource string }
	owners, titled, listed := slices.Clone(s.listStatements()), map[scope]bool{}, map[scope]bool{}
	for _, title := range owners {
		titled[scope{title.Subject, title.Resource}] = true
	}
	grantOf := map[*org.Statement]string{}
	for _, g := range s.Grants {
		actions, _ := wire.ParseActions(strings.Join(g.Actions, ","))
		if at := (scope{g.Subject, g.Resource}); org.CreatesMailboxes(actions) && !titled[at] && !listed[at] {
			listed[at] = true
			untitled := &org.Statement{Kind: org.Title, Subject: g.Subject, Resource: g.Resource}
			owners, grantOf[untitled] = append(owners, untitled), g.ID.String()
		}
	}
	reported := map[[2]*org.Statement]bool{}
	for a, b := range org.AllRivals(owners) {
		bothTitled := titled[scope{a.Subject, a.Resource}] && titled[scope{b.Subject, b.Resource}]
		if bothTitled || reported[[2]*org.Statement{b, a}] {
			continue
		}
		d.add(ownersOverlap, b.Subject, "%s may own %s, and %s may own %s, so either can create such a mailbox",
			b.Subject, b.Resource, a.Subject, a.Resource).
			advise("unless one service is meant to manage the other's mailboxes, remove the grant without a title: "+
				"sealmq grant rm %s", cmp.Or(grantOf[b], grantOf[a]))
		reported[[2]*org.Statement{a, b}] = true
		if len(reported) == mostNamed {
			return
		}
	}
}

// findUnknownNames finds the titles and quotas whose service has no certificate, mailbox or signed name.
func (d *diagnosis) findUnknownNames(s *Security) {
	settled := map[string]bool{}
	for name, p := range s.Principals.ByName {
		settled[name] = len(p.Certificates) > 0 || p.Mailboxes > 0
	}
	for _, signed := range s.listStatements() {
		settled[signed.Subject] = settled[signed.Subject] || signed.Kind == org.Name || signed.ForMany()
	}
	found := 0
	report := func(name, what, removal string) {
		if settled[name] || found == mostNamed {
			return
		}
		settled[name], found = true, found+1
		d.add(nameUnknown, name, "%s has %s, but the cluster knows no service of that name", name, what).
			advise("unless the service is new, the name is mistyped or outdated, so %s", removal)
	}
	for _, title := range s.listStatements() {
		report(title.Subject, "a title for "+title.Resource, "remove its titles: sealmq org withdraw "+title.Subject)
	}
	for _, u := range s.Quotas {
		if u.Quota > 0 && !u.Default {
			report(u.Owner, "a quota", "remove its quota: sealmq quota rm "+u.Owner)
		}
	}
}
