package local

import (
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/pki"
)

// AuthorityMatch says how a copy of the authorities stands to those that the nodes trusted when a backup was made.
type AuthorityMatch struct {
	// Outdated says why a cluster that is restored with the copy would lock services out, or trust a retired key again.
	// It is empty if the copy is good.
	Outdated string
	// Newer says that the copy has authorities that were made after the backup.
	Newer bool
}

// CompareAuthorities compares a copy of the authorities with those of a backup. Backups without a setup match any copy.
//
// A succession adds an authority that is newer than all others, and later removes those that are older. A copy is good
// if it differs only by such steps forward from what any node trusted.
func CompareAuthorities(setup *backup.Setup, have []pki.Life) (m AuthorityMatch) {
	if setup == nil {
		return m
	}
	for _, kind := range authorityKinds {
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
				return AuthorityMatch{Outdated: fmt.Sprintf("it lacks the %s, which the nodes trusted: whoever has a "+
					"certificate of that authority could not connect", authorityText(a))}
			}
		}
		for _, c := range copied {
			switch {
			case trusted == nil || slices.Contains(trusted, c):
			case slices.ContainsFunc(trusted, func(a backup.Authority) bool { return a.FromMillis >= c.FromMillis }):
				return AuthorityMatch{Outdated: fmt.Sprintf("it has the %s, which the nodes no longer trusted: a "+
					"restored cluster would trust that key again", authorityText(c))}
			default:
				m.Newer = true
			}
		}
	}
	return m
}

func authorityText(a backup.Authority) string {
	return fmt.Sprintf("%s authority %x (valid from %s)", a.Kind, a.Key,
		time.UnixMilli(a.FromMillis).UTC().Format(time.DateOnly))
}
