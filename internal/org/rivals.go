package org

import (
	"iter"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/wire"
)

// Rivals reports whether two titles let different names own one mailbox. A node can then choose its reader for every
// sender that has not pinned the owner.
func (s *Statement) Rivals(other *Statement) bool {
	if s.Kind != Title || other.Kind != Title || s.Subject == other.Subject {
		return false
	}
	if s.Resource == wire.OwnName && other.Resource == wire.OwnName { // Signed names do not nest under such titles.
		return false
	}
	if s.repeatsOwnName(other) || other.repeatsOwnName(s) {
		return false
	}
	return slices.ContainsFunc(other.ListPatterns(), s.Overlaps)
}

// Overlaps reports whether a title covers a mailbox that matches a pattern.
func (s *Statement) Overlaps(pattern string) bool {
	return slices.ContainsFunc(s.ListPatterns(), func(own string) bool { return PatternsOverlap(own, pattern) })
}

// repeatsOwnName reports whether a title gives its subject only what a shared title for {self} gives it anyway.
func (s *Statement) repeatsOwnName(shared *Statement) bool {
	return shared.Resource == wire.OwnName && !s.ForMany() && shared.Entitles(s.Subject, s.Resource)
}

// ListPatterns returns the patterns of all mailboxes that a title covers.
func (s *Statement) ListPatterns() []string {
	if s.Resource == wire.OwnName {
		return []string{s.Subject, s.Subject + ".>"}
	}
	return []string{s.Resource}
}

// PatternsOverlap reports whether a mailbox name can match both patterns.
func PatternsOverlap(a, b string) bool {
	for a != "" && b != "" {
		if a == ">" || b == ">" {
			return true
		}
		var x, y string
		x, a, _ = strings.Cut(a, ".")
		if y, b, _ = strings.Cut(b, "."); x != y && x != "*" && y != "*" {
			return false
		}
	}
	return a == b
}

// FindRivals returns the first two titles that are rivals, or nil.
func FindRivals(all []*Statement) (first, second *Statement) {
	for first, second = range AllRivals(all) {
		break
	}
	return first, second
}

// AllRivals yields the pairs of titles that are rivals, some in both orders. It compares only titles whose literal
// prefixes agree, because a fleet has thousands of them.
func AllRivals(all []*Statement) iter.Seq2[*Statement, *Statement] {
	titles := slices.DeleteFunc(slices.Clone(all), func(s *Statement) bool { return s.Kind != Title })
	byPrefix := map[string][]*Statement{}
	for _, s := range titles {
		prefix := s.findLiteralPrefix()
		byPrefix[prefix] = append(byPrefix[prefix], s)
	}
	return func(yield func(wider, other *Statement) bool) {
		for _, s := range titles {
			prefix := s.findLiteralPrefix()
			for end := range len(prefix) + 1 {
				for _, wider := range byPrefix[prefix[:end]] {
					if wider.Rivals(s) && !yield(wider, s) {
						return
					}
				}
			}
		}
	}
}

// findLiteralPrefix returns the tokens of a title's resource before the first wildcard, each followed by a dot.
func (s *Statement) findLiteralPrefix() string {
	pattern := s.ListPatterns()[0] + ".>"
	return pattern[:strings.IndexAny(pattern, "*>")]
}
