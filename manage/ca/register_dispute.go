package ca

import (
	"errors"

	"github.com/sealmq/sealmq/internal/pki"
)

// ErrDisputed means that the register has noted a reported certificate instead of taking it. See [Dispute].
var ErrDisputed = errors.New("gives more than the certificate that was issued here for the same key")

// Dispute says what a newer certificate from the cluster gives beyond the registered one for its key. It may be from a
// machine that was lost, so a renewal must not drop that. It may also be from a thief of the CA's key, so a renewal
// must not take it over. An operator decides.
type Dispute struct {
	Unattended bool // only the newer one is unattended
	Lifetime   bool // only the registered one is temporary
}

// FindDispute returns the zero Dispute if there is none. A renewal of the certificate ends its dispute.
func (r *Register) FindDispute(c *Certificate) Dispute {
	newer := r.disputed[c.Key()]
	if newer == nil {
		newer, _ = pki.ReadCertificate(disputedFolder.copyPath(r.ca, c)) // Most certificates have no such file.
	}
	if newer == nil || !newer.Issued.After(c.Issued) {
		return Dispute{}
	}
	return r.compareRights(&Certificate{Certificate: newer}, c)
}

// compareRights returns the rights that a newer certificate has beyond the known one for the same key.
func (r *Register) compareRights(newer, known *Certificate) Dispute {
	_, was, _ := known.Lifetime(r.ca)
	_, is, _ := newer.Lifetime(r.ca)
	return Dispute{Unattended: newer.IsUnattended() && !known.IsUnattended(), Lifetime: was && !is}
}

// checkNewer returns an error if a newer certificate would lift a limit of the known one for its key. If the limit is
// one that a [Dispute] describes, it also records the dispute.
func (r *Register) checkNewer(newer, known *Certificate) error {
	if known.Blocked {
		return errors.New("the certificate that was issued here for the same key is blocked. If you trust the newer " +
			"one, copy its file here and run: sealmq renew FILE. Otherwise stop its renewals: sealmq renew --retire " +
			known.Name.Principal())
	}
	if newer.Role() == pki.Verifier && known.Role() != pki.Verifier {
		return errors.New("is a verifier's, unlike the certificate that was issued here for the same key")
	}
	if r.compareRights(newer, known) == (Dispute{}) {
		return nil
	}
	r.disputed[known.Key()] = newer.Certificate
	if err := ignoreReadOnly(disputedFolder.writeCopy(r.ca, newer)); err != nil {
		return err
	}
	return ErrDisputed
}
