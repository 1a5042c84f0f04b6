package ca

import (
	"time"

	"github.com/sealmq/sealmq/internal/pki"
)

// IssueForNewKey returns a new private key with a renewal of the certificate. The caller stores both. Unless r
// is zero, it takes the place of the certificate's replacement.
func (c *Certificate) IssueForNewKey(ca string, lifetime time.Duration, r pki.Replacement) (pki.Leaf, error) {
	authority, err := pki.LoadAuthority(ca, c.Name.Kind)
	if err != nil {
		return pki.Leaf{}, err
	}
	signer, err := OpenOrganisation(ca)
	if err != nil {
		return pki.Leaf{}, err
	}
	if authority, err = signer.authorityForRenewal(authority, c, lifetime); err != nil {
		return pki.Leaf{}, err
	}
	return authority.Replacing(r).Renew(c.Certificate, true, lifetime)
}
