package access

import (
	"encoding/hex"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
)

// organisation says whose titles count.
type organisation struct {
	root    [32]byte         // zero if the cluster has no organisation, or if its key is unknown
	guessed bool             // the key is unknown, so the titles of every signer count
	signer  *ca.Organisation // nil unless this machine has its directory
	absent  bool             // the CAs are here and have no organisation; elsewhere, a node may be hiding one
}

func (o organisation) exists() bool { return o.guessed || o.root != [32]byte{} }

// hasSigned reports whether a statement is from the organisation. If its key is only guessed, any valid signature
// counts.
func (o organisation) hasSigned(s *org.Statement) bool {
	return o.guessed && s.Genuine() || o.root != [32]byte{} && s.From(o.root)
}

// findOrganisation determines whose titles count. It takes the organisation's key from the user, from this machine, or
// from a certificate that the cluster's CA has signed, because a node can forge none of them.
func (c Cluster) findOrganisation(certificates []*pki.Certificate, statements []*org.Statement, mayGuess bool,
) (o organisation, err error) {
	authorities, _ := pki.Authorities(pki.CertFile(c.CA, pki.Client)) // Most machines have no CAs.
	hasCAs := len(authorities) > 0
	if hasCAs && hex.EncodeToString(authorities[0].Cluster[:]) != c.Context.Cluster {
		return o, fail.Usage("the CAs in %s belong to another cluster than the context", c.CA)
	}
	_, noCAKey := files.Stat(pki.KeyFile(c.CA, pki.Client))
	if o.signer, err = ca.OpenOrganisation(c.CA); err != nil {
		return o, err
	}
	certified, err := c.listCertifiedSigners(certificates)
	if err != nil {
		return o, err
	}
	switch {
	case o.signer != nil:
		o.root = o.signer.Signer.Key
		if hasCAs {
			certified = nil // After the replacement of a lost key, they may all name the former one.
		}
		return o, c.refuseForeign(o.signer.Signer, certified)
	case c.Key != [32]byte{}:
		o.root = c.Key
	case len(certified) > 0:
		o.root = certified[0].Key
	case hasCAs && noCAKey == nil:
		o.absent = true
	case len(statements) > 0 && mayGuess:
		o.guessed = true
		c.Say("warning: the titles are not verified, because the organisation's key is unknown here: %s", nameKeyHint)
	case len(statements) > 0:
		return o, fail.NotFound(nameKeyHint, "cannot verify the titles, because the organisation's key is unknown here")
	}
	return o, c.refuseUnusedKey(o, statements)
}

const nameKeyHint = "run this on the CA machine, or pass --org-key with the output of sealmq org show --key"

// refuseUnusedKey refuses a key from the user that has signed none of the statements, because it would hide all titles.
func (c Cluster) refuseUnusedKey(o organisation, statements []*org.Statement) error {
	if c.Key == [32]byte{} || len(statements) == 0 || slices.ContainsFunc(statements, o.hasSigned) {
		return nil
	}
	return fail.WithHint(fail.Usage("--org-key has signed nothing in this cluster"),
		"on the CA machine, sealmq org show --key prints the present key")
}

// refuseForeign refuses the directory of another organisation.
func (c Cluster) refuseForeign(own org.Signer, certified []org.Signer) error {
	isRelated := func(other org.Signer) bool { return other.SpeaksFor(own.Key) || own.SpeaksFor(other.Key) }
	switch {
	case c.Key != [32]byte{} && !own.SpeaksFor(c.Key):
		return fail.Usage("--org-key is not the key of the organisation in %s", c.CA)
	case len(certified) > 0 && !slices.ContainsFunc(certified, isRelated):
		return fail.Usage("the cluster's services do not belong to the organisation in %s", c.CA)
	}
	return nil
}

// listCertifiedSigners returns the organisations in those certificates that the context's CA has signed and that have
// not expired. That of the newest certificate comes first.
func (c Cluster) listCertifiedSigners(certificates []*pki.Certificate) (signers []org.Signer, err error) {
	trusted, err := c.readTrustedCAs()
	if err != nil {
		return nil, err
	}
	newestFirst := func(a, b *pki.Certificate) int { return b.Issued.Compare(a.Issued) }
	for _, certificate := range slices.SortedFunc(slices.Values(certificates), newestFirst) {
		m, _ := org.MembershipOf(certificate.X509())
		if m == nil || slices.ContainsFunc(signers, func(s org.Signer) bool { return s.Key == m.Signer.Key }) {
			continue
		}
		isGenuine := certificate.Name.Kind == pki.Client && certificate.CheckClientCAs(trusted) == nil
		if isGenuine && time.Now().Before(certificate.Until) {
			signers = append(signers, m.Signer)
		}
	}
	return signers, nil
}

// readTrustedCAs returns the CA certificates that the context trusts, from its CA file or its credentials file.
func (c Cluster) readTrustedCAs() ([]byte, error) {
	if !c.Context.HasCredentials() {
		return textfile.ReadFile(c.Context.CAFile(), textfile.MaxBytes)
	}
	parts, _, err := credentials.Read(c.Context.Path())
	return parts[credentials.CA], err
}
