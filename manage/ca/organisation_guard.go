package ca

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// The issued certificates remember the organisation. This file uses them so that a missing or outdated file neither
// replaces the organisation nor ends its enforcement.

// CopyOrganisation is the advice for a directory without a usable public file.
const CopyOrganisation = "Copy " + orgPublicFile + " from where the organisation's key is, or from a copy of this " +
	"directory. If you have neither, see docs/operating/organisation.md"

// finishReplacement is the advice for a directory that has the organisation's next key.
const finishReplacement = "A replacement of the key was interrupted. To finish that replacement, run: " +
	"sealmq org init --replace --yes"

// findMembership returns the organisation of the newest certificate that names one, or nil. A certificate that only the
// cluster has reported counts if there is no other, and until it is retired.
func (r *Register) findMembership() *org.Membership {
	var newest, reported *org.Membership
	var issued time.Time
	for _, c := range r.All() {
		switch m, _ := org.MembershipOf(c.X509()); {
		case m == nil, c.Retired:
		case c.Found:
			reported = m
		case newest == nil, c.Issued.After(issued), c.Issued.Equal(issued) && m.Signer.SpeaksFor(newest.Signer.Key):
			newest, issued = m, c.Issued
		}
	}
	if newest == nil {
		return reported
	}
	return newest
}

// newMissingOrganisationError returns the error for a directory that lacks org.pem although its certificates name an
// organisation.
func newMissingOrganisationError(dir string) error {
	return &pki.FileError{Path: filepath.Join(dir, orgPublicFile), Reason: "is missing, but the issued certificates " +
		"name an organisation whose key is not here. " + CopyOrganisation}
}

// CheckCreation returns an error if [CreateOrganisation] would replace the organisation that the certificates name.
func (r *Register) CheckCreation() error {
	named := r.findMembership()
	if key, err := readOrgKey(filepath.Join(r.ca, orgKeyFile)); named == nil ||
		err == nil && publicOf(key) == named.Signer.Key {
		return nil
	}
	return newMissingOrganisationError(r.ca)
}

// PrepareIssue returns the organisation for the certificate of a new service, which may be nil. It makes sure that this
// certificate gets no weaker rules than the others have, and that it can be signed.
func (r *Register) PrepareIssue() (*Organisation, error) {
	o, err := OpenOrganisation(r.ca)
	switch {
	case err != nil:
		return nil, err
	case o == nil && r.findMembership() != nil:
		return nil, newMissingOrganisationError(r.ca)
	}
	if err := ProbeKeys(r.ca, SigningKey.VouchesForServices); err != nil {
		return nil, err
	}
	return o, o.KeepEnforcing(r)
}

// RecallOrganisation writes a missing public file from the certificates, so that a lost key can be replaced.
func (r *Register) RecallOrganisation() error {
	named := r.findMembership()
	if _, err := files.Stat(filepath.Join(r.ca, orgPublicFile)); named == nil || !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return (&Organisation{Signer: named.Signer, Enforced: named.Enforced, dir: r.ca}).savePublicFile()
}

// CheckNotHalfReplaced returns an error if an interrupted replacement of the key has left statements that cannot be
// used until it is finished. o may be nil.
func (o *Organisation) CheckNotHalfReplaced() error {
	if o == nil {
		return nil
	}
	if _, err := files.Stat(filepath.Join(o.dir, orgNextKeyFile)); err != nil {
		return nil
	}
	_, unread := o.Statements()
	_, err := o.History()
	return cmp.Or(unread, err)
}

// adviseOnMismatch says what to do about a private key that does not match the public file.
func adviseOnMismatch(dir string) string {
	if _, err := files.Stat(filepath.Join(dir, orgNextKeyFile)); err == nil {
		return finishReplacement
	}
	return "One of the two is outdated, or belongs to another organisation. Restore both from their newest copy"
}
