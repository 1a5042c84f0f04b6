package restore

import (
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
)

// AuthorityMatch is the result of comparing a copy of the CAs with the CAs that the nodes trusted at backup time.
type AuthorityMatch struct {
	// Outdated explains why a cluster restored with the copy would lock out services or trust a retired key again. It
	// is empty if the copy is usable.
	Outdated string
	// Newer is true if the copy contains CAs that were created after the backup.
	Newer bool
}

// CompareAuthorities compares a copy of the CAs with the CAs of a backup. A backup without a setup matches any copy.
//
// A CA rotation adds a CA that is newer than all others, and later removes the older ones. A copy is usable if it
// differs from what any node trusted only by such steps.
func CompareAuthorities(setup *backup.Setup, have []pki.Life) (m AuthorityMatch) {
	if setup == nil {
		return m
	}
	for _, kind := range ca.Kinds {
		var trusted, copied []backup.Authority
		for _, n := range setup.Nodes {
			for _, a := range n.Authorities {
				if a.Kind == string(kind) {
					trusted = append(trusted, a)
				}
			}
		}
		for _, life := range have {
			if life.Authority && life.Kind == string(kind) {
				a := backup.Authority{Kind: life.Kind, Key: life.Signer, FromMillis: life.FromMillis}
				copied = append(copied, a)
			}
		}
		for _, a := range trusted {
			notNewer := func(c backup.Authority) bool { return c.FromMillis <= a.FromMillis }
			if !slices.Contains(copied, a) && (copied == nil || slices.ContainsFunc(copied, notNewer)) {
				return AuthorityMatch{Outdated: fmt.Sprintf("it lacks the %s, which the nodes trusted, so holders of "+
					"that CA's certificates could not connect", describeAuthority(a))}
			}
		}
		for _, c := range copied {
			switch {
			case trusted == nil || slices.Contains(trusted, c):
			case slices.ContainsFunc(trusted, func(a backup.Authority) bool { return a.FromMillis >= c.FromMillis }):
				return AuthorityMatch{Outdated: fmt.Sprintf("it contains the %s, which the nodes no longer trusted, "+
					"so a restored cluster would trust that key again", describeAuthority(c))}
			default:
				m.Newer = true
			}
		}
	}
	return m
}

// describeAuthority describes a CA by its kind, key and start date, for messages.
func describeAuthority(a backup.Authority) string {
	return fmt.Sprintf("%s CA %x (valid from %s)", a.Kind, a.Key,
		time.UnixMilli(a.FromMillis).UTC().Format(time.DateOnly))
}
