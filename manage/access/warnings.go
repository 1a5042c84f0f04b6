package access

import (
	"fmt"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

// listWarnings returns the likely mistakes in a file.
func (s *state) listWarnings(f *File) (all []string) {
	owners := f.listOwners()
	for _, pair := range s.listOverlaps(owners) {
		all = append(all, describeOverlap(pair[1], pair[0]))
	}
	names := slices.Sorted(maps.Keys(s.services))
	for _, subject := range slices.Sorted(maps.Keys(f.subjects)) {
		if found := s.services[subject]; found == nil && !isPattern(subject) {
			all = append(all, describeUnknown(subject, fail.Nearest(subject, names)))
		} else if found != nil && found.blocked {
			all = append(all, subject+" is blocked or removed, so it cannot connect")
		}
	}
	checked := map[string]bool{}
	for _, g := range f.listGrants() {
		if s.exists() && org.CreatesMailboxes(g.Actions) && !f.titles[g.Scope] && !hasWiderTitle(f.titles, g.Scope) {
			all = append(all, fmt.Sprintf("%s has %s on %s without a verified title. If it is meant to own these "+
				"mailboxes, list them under owns or titles", g.Subject, g.Actions, g.Resource))
		}
		if g.Actions&wire.ActionSend != 0 && !checked[g.Resource] && !hasOwner(owners, g.Resource) {
			all = append(all, describeUnowned(g.Scope, owners))
		}
		checked[g.Resource] = checked[g.Resource] || g.Actions&wire.ActionSend != 0
	}
	return all
}

// listOverlaps returns the pairs of different owners that may own the same mailbox.
func (s *state) listOverlaps(owners []Scope) (pairs [][2]Scope) {
	var titles []*org.Statement
	for _, owner := range owners {
		if !owner.isDeveloper(s.development) {
			titles = append(titles, owner.asTitle())
		}
	}
	seen := map[[2]Scope]bool{}
	for wider, other := range org.AllRivals(titles) {
		if pair := [2]Scope{scopeOf(wider), scopeOf(other)}; !seen[[2]Scope{pair[1], pair[0]}] {
			pairs, seen[pair] = append(pairs, pair), true
		}
	}
	return pairs
}

// isDeveloper reports whether an owner is the first identity of "sealmq dev". That may own everything, so that the
// first message needs no set-up.
func (s Scope) isDeveloper(development bool) bool { return development && s.Subject == tree.Developer }

// hasWiderTitle reports whether one of the titles lets a subject own all mailboxes of a scope.
func hasWiderTitle(titles map[Scope]bool, scope Scope) bool {
	for title := range titles {
		if wire.Matches(title.Subject, scope.Subject) && title.includesResource(scope) {
			return true
		}
	}
	return false
}

// includesResource reports whether the resource of s covers every mailbox that the resource of other does.
func (s Scope) includesResource(other Scope) bool {
	switch {
	case s.Resource == other.Resource:
		return true
	case other.Resource == wire.OwnName:
		return wire.Matches(s.Resource, other.Subject) && wire.Matches(s.Resource, other.Subject+".>")
	case s.Resource == wire.OwnName:
		return !isPattern(other.Subject) && wire.Covers(s.Resource, other.Subject, other.Resource)
	}
	return wire.Matches(s.Resource, other.Resource)
}

// hasOwner reports whether somebody may own a mailbox that matches a resource.
func hasOwner(owners []Scope, resource string) bool {
	return resource == wire.OwnName || slices.ContainsFunc(owners, func(owner Scope) bool {
		return owner.asTitle().Overlaps(resource)
	})
}

// describeOverlap returns the warning that two services may own the same mailboxes.
func describeOverlap(own, other Scope) string {
	return fmt.Sprintf("the ownership of %s for %s overlaps that of %s for %s. Either can create such a mailbox, and "+
		"then read its new messages", own.Subject, own.Resource, other.Subject, other.Resource)
}

// describeUnknown returns the warning that no service has a name, and suggests similar names.
func describeUnknown(name string, near []string) string {
	return "no service is known by the name " + name + fail.DidYouMean(near)
}

// describeUnowned returns the warning that a service may send to mailboxes that nobody may create, and suggests similar
// patterns.
func describeUnowned(sender Scope, owners []Scope) string {
	var owned []string
	for _, owner := range owners {
		owned = append(owned, owner.Resource)
	}
	slices.Sort(owned)
	return fmt.Sprintf("%s may send to %s, but no service may create such a mailbox yet%s", sender.Subject,
		sender.Resource, fail.DidYouMean(fail.Nearest(sender.Resource, slices.Compact(owned))))
}
