package ca

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// MayBeLegacy reports whether SealMQ 0.2.0 or earlier may have issued a certificate. Those versions renewed
// certificates of any lifetime, until their files were deleted. Version 0.3.0 did not mark its certificates either, so
// they are recognised by the organisation, which earlier versions did not have.
func (r *Register) MayBeLegacy(c *Certificate) bool {
	if c.IsMarked() || c.Name.Role == pki.Issuing || isMember(c) {
		return false
	}
	since := r.organisedSince()
	return since.IsZero() || c.Issued.Before(since)
}

// isMember reports whether a certificate names an organisation.
func isMember(c *Certificate) bool {
	m, _ := org.MembershipOf(c.X509())
	return m != nil
}

// findOrganisedSince returns the earliest time at which the directory is known to have had an organisation, or zero.
func (r *Register) findOrganisedSince() time.Time {
	var times []time.Time
	for _, name := range []string{orgKeyFile, orgPublicFile} {
		if info, err := files.Stat(filepath.Join(r.ca, name)); err == nil {
			times = append(times, info.ModTime().Truncate(time.Second))
		}
	}
	for _, c := range r.byKey {
		if m, _ := org.MembershipOf(c.X509()); m != nil && m.Name != nil && !c.Found {
			times = append(times, m.Name.Since)
		}
	}
	// Some archives and images set the times of their files to 1970.
	times = slices.DeleteFunc(times, func(t time.Time) bool { return t.Year() < firstOrganisationYear })
	if len(times) == 0 {
		return time.Time{}
	}
	return slices.MinFunc(times, time.Time.Compare)
}

// firstOrganisationYear is the year in which SealMQ got organisations.
const firstOrganisationYear = 2026

// wasDeleted reports whether a certificate that only the cluster has was once in this directory, and was deleted. If
// not, the directory is merely older than the certificate. Early versions left no trace of a copy, but a later
// certificate of theirs shows that the directory was still in use.
func (r *Register) wasDeleted(c *Certificate) bool {
	if _, err := files.Stat(traceFile(r.ca, c)); err == nil {
		return true
	}
	if !r.MayBeLegacy(c) {
		return false
	}
	for _, other := range r.byKey {
		if other.Name.Role == pki.Service && !other.Found && other.Issued.After(c.Issued) && r.MayBeLegacy(other) {
			return true
		}
	}
	return false
}
