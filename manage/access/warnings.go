package access

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

const (
	// mostOverlaps limits the warnings about pairs of owners, whose number can be the square of that of the owners.
	mostOverlaps = 1000
	// mostComparisons limits the pairs of characters that the suggestions for one file compare.
	mostComparisons = 1 << 28
)

// A suggester finds similar words for the warnings about one file, until that has taken too long.
type suggester struct{ compared int }

func (s *suggester) findNearest(typed string, known []string) []string {
	for _, word := range known {
		s.compared += len(typed) * (len(typed) + len(word))
		if s.compared > mostComparisons {
			return nil
		}
	}
	return fail.Nearest(typed, known)
}

// listWarnings returns the likely mistakes in a file.
func (s *state) listWarnings(f *File) (all []string) {
	owners := f.listOwners()
	all = s.describeOverlaps(f.listTitles())
	names, owned, similar := slices.Sorted(maps.Keys(s.services)), listResources(owners), new(suggester)
	for _, subject := range slices.Sorted(maps.Keys(f.subjects)) {
		if found := s.services[subject]; found == nil && !isPattern(subject) {
			all = append(all, describeUnknown(subject, similar.findNearest(subject, names)))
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
			all = append(all, describeUnowned(g.Scope, similar.findNearest(g.Resource, owned)))
		}
		checked[g.Resource] = checked[g.Resource] || g.Actions&wire.ActionSend != 0
	}
	return all
}

// allOverlaps yields the pairs of titles that let different services own the same mailbox, some in both orders.
func (s *state) allOverlaps(scopes []Scope) iter.Seq2[Scope, Scope] {
	var titles []*org.Statement
	for _, scope := range scopes {
		if !scope.isDeveloper(s.development) {
			titles = append(titles, scope.asTitle())
		}
	}
	return func(yield func(wider, other Scope) bool) {
		for wider, other := range org.AllRivals(titles) {
			if !yield(scopeOf(wider), scopeOf(other)) {
				return
			}
		}
	}
}

// describeOverlaps returns a warning for each pair of titles that overlap.
func (s *state) describeOverlaps(titles []Scope) (all []string) {
	seen := map[[2]Scope]bool{}
	for a, b := range s.allOverlaps(titles) {
		if seen[[2]Scope{b, a}] {
			continue
		}
		if len(all) == mostOverlaps {
			return append(all, "further owners overlap, and are not listed")
		}
		seen[[2]Scope{a, b}] = true
		all = append(all, describeOverlap(b, a))
	}
	return all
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

// describeOverlap says that two services may own the same mailboxes.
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
func describeUnowned(sender Scope, near []string) string {
	return fmt.Sprintf("%s may send to %s, but no service may create such a mailbox yet%s", sender.Subject,
		sender.Resource, fail.DidYouMean(near))
}

// listResources returns the sorted resources of some scopes, each once.
func listResources(scopes []Scope) (resources []string) {
	for _, scope := range scopes {
		resources = append(resources, scope.Resource)
	}
	slices.Sort(resources)
	return slices.Compact(resources)
}
