package sqs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/wire"
)

// owners says which identity must own the mailbox of a queue. The first rule that matches applies.
type owners []ownerRule

type ownerRule struct{ pattern, name string }

// parseOwners parses the values of --sqs-owner: PATTERN=NAME, or NAME for all mailboxes that no pattern matches.
func parseOwners(given []string) (owners, error) {
	var rules, fallback owners
	for _, text := range given {
		pattern, name, hasPattern := strings.Cut(text, "=")
		if !hasPattern {
			pattern, name = ">", text
		}
		if wire.CheckPattern(pattern) != nil || wire.CheckPrincipal(name) != nil || strings.ContainsAny(name, "*>=,") {
			return nil, fmt.Errorf("--sqs-owner must be the name of a service, or a mailbox pattern and a name such "+
				"as 'billing.>=billing', but it is %q", text)
		}
		if hasPattern {
			rules = append(rules, ownerRule{pattern, name})
		} else {
			fallback = append(fallback, ownerRule{pattern, name})
		}
	}
	rules = append(rules, fallback...)
	for i, rule := range rules {
		if slices.ContainsFunc(rules[:i], rule.isHiddenBy) {
			return nil, fmt.Errorf("--sqs-owner %q would never apply, because an earlier value covers its mailboxes. "+
				"Put narrower patterns first, and give at most one name without a pattern", rule.name)
		}
	}
	return rules, nil
}

// isHiddenBy reports whether another rule matches every mailbox that r matches.
func (r ownerRule) isHiddenBy(other ownerRule) bool { return wire.Matches(other.pattern, r.pattern) }

// of returns the name of the identity that must own a mailbox, or "" if any may.
func (all owners) of(mailbox string) string {
	for _, rule := range all {
		if wire.Matches(rule.pattern, mailbox) {
			return rule.name
		}
	}
	return ""
}
