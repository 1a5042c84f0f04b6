package pki

import (
	"slices"
	"time"
)

// A verifier is a viewer that may also record the result of verifying a backup. Its certificate is a viewer's with a
// mark, so a node that does not know the mark gives it fewer rights, and never more. Renewals keep the mark.

// Verifier is the role of a verifier. It appears in no [Name].
const Verifier Role = "verifier"

// verifierUnit is the organizational unit that marks a verifier.
const verifierUnit = "verifier1"

// IssueVerifier issues a certificate with a new key for a job that verifies backups.
func (a *Authority) IssueVerifier(name string, lifetime time.Duration) (Leaf, error) {
	return a.WithUnit(verifierUnit).IssueViewer(name, lifetime)
}

// Role returns the role for which the certificate was issued: [Verifier], or the role in its name.
func (c *Certificate) Role() Role {
	if c.Name.Role == Viewer && slices.Contains(c.parsed.Subject.OrganizationalUnit, verifierUnit) {
		return Verifier
	}
	return c.Name.Role
}
