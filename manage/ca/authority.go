package ca

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// Kinds are the kinds of CAs that a cluster has, one for each listener of a node.
var Kinds = []pki.Kind{pki.Client, pki.Peer, pki.Operator}

// Authorities has a cluster's CAs by their kind.
type Authorities map[pki.Kind]*pki.Authority

// CreateAuthorities is [KeyChoice.CreateAuthorities] with keys in files.
func CreateAuthorities(dir string, cluster [16]byte) (Authorities, error) {
	return KeyChoice{}.CreateAuthorities(dir, cluster)
}

// CreateAuthorities creates the three CAs and the organisation, and saves them in dir.
func (c KeyChoice) CreateAuthorities(dir string, cluster [16]byte) (Authorities, error) {
	keys, err := c.obtainAuthorityKeys(nil)
	if err != nil {
		return nil, err
	}
	organisation, err := c.CreateOrganisation(dir)
	if err != nil {
		return nil, err
	}
	if err := organisation.Enforce(); err != nil {
		return nil, err
	}
	all := Authorities{}
	for _, kind := range Kinds {
		a, err := pki.CreateAuthorityWithKey(kind, cluster, keys[kind])
		if err != nil {
			return nil, err
		}
		if err := a.Save(dir); err != nil {
			return nil, err
		}
		all[kind] = a
	}
	return all, nil
}

// Probe returns an error unless [KeyChoice.CreateAuthorities] would get its keys.
func (c KeyChoice) Probe() error {
	_, err := c.obtainAuthorityKeys(nil)
	if err == nil && c.isOrgKeyExternal() {
		_, err = c.fetchUnusedKey(OfOrganisation, signing.Ed25519, nil)
	}
	return err
}

// IssueNode issues a key and a certificate for each of a node's three listeners. It writes them, with the CAs'
// certificates, into tlsDir, and keeps copies of the issued certificates in the directory ca.
func (a Authorities) IssueNode(caDir, tlsDir, node string, hosts []string) error {
	leaves := map[pki.Kind]pki.Leaf{}
	for _, kind := range Kinds { // If one signature fails, no copy of another certificate may be left.
		leaf, err := a[kind].IssueNode(node, hosts, 0)
		if err != nil {
			return err
		}
		leaves[kind] = leaf
	}
	for _, kind := range Kinds {
		leaf := leaves[kind]
		base := filepath.Join(tlsDir, string(kind))
		if err := leaf.Save(base+".crt", base+".key"); err != nil {
			return err
		}
		if err := KeepIssued(caDir, leaf.CertPEM); err != nil {
			return err
		}
		authority, err := textfile.ReadFile(pki.CertFile(caDir, kind), textfile.MaxBytes)
		if err != nil {
			return err
		}
		if err := durable.Replace(base+"-ca.crt", authority); err != nil {
			return err
		}
	}
	return nil
}

// Issue writes client.crt and client.key, with which the identity in dir authenticates to nodes. ca is the CA
// directory. If lifetime is 0, the certificate is valid for one year. If ca has an organisation, that signs the name of
// a service for the identity key in dir, unless it has signed another key for the name.
func Issue(ca, dir, name string, role pki.Role, lifetime time.Duration) error {
	return IssueReplacing(ca, dir, name, role, lifetime, pki.Replacement{})
}

// IssueReplacing is like Issue, for an identity that replaces a lost one.
func IssueReplacing(ca, dir, name string, role pki.Role, lifetime time.Duration, r pki.Replacement) error {
	return issueIdentity(ca, dir, name, role, lifetime, r, false)
}

// IssueUnattended is like Issue, for a program that may fetch its renewal even after its certificate has expired.
func IssueUnattended(ca, dir, name string, role pki.Role, lifetime time.Duration) error {
	return issueIdentity(ca, dir, name, role, lifetime, pki.Replacement{}, true)
}

// issueIdentity issues a TLS key and a certificate for a role, writes them to dir, and keeps a copy of the certificate
// in the directory ca. See [Issue].
func issueIdentity(ca, dir, name string, role pki.Role, lifetime time.Duration, r pki.Replacement,
	unattended bool) error {
	kind := pki.Client
	if role != pki.Service {
		kind = pki.Operator
	}
	a, err := pki.LoadAuthority(ca, kind)
	if err != nil {
		return err
	}
	a = a.Unattended(unattended)
	var leaf pki.Leaf
	switch role {
	case pki.Human:
		leaf, err = a.IssueOperator(name, lifetime)
	case pki.Viewer:
		leaf, err = a.IssueViewer(name, lifetime)
	case pki.Verifier:
		leaf, err = a.IssueVerifier(name, lifetime)
	case pki.Monitor:
		leaf, err = a.IssueMonitor(name, lifetime)
	case pki.Issuing:
		leaf, err = a.IssueIssuer(name, lifetime)
	default:
		member := Member{Name: name, Key: identityKeyIn(dir, name), Replaces: r.Millis != 0, Lifetime: lifetime}
		leaf, err = issueServiceLeaf(ca, a.Replacing(r), member)
	}
	if err != nil {
		return err
	}
	certificate := filepath.Join(dir, "client.crt")
	if err := leaf.Save(certificate, filepath.Join(dir, "client.key")); err != nil {
		return err
	}
	// Only the owner may read the files of an identity: who the identity is to the cluster is nobody else's business.
	if err := files.Chmod(certificate, 0o600); err != nil {
		return err
	}
	return KeepIssued(ca, leaf.CertPEM)
}

// issueServiceLeaf issues a TLS key and a certificate for a service, as a member of the organisation in ca.
func issueServiceLeaf(ca string, a *pki.Authority, member Member) (leaf pki.Leaf, err error) {
	o, err := OpenOrganisation(ca)
	if err != nil {
		return leaf, err
	}
	err = o.IssueToMember(a, member, func(a *pki.Authority) (err error) {
		leaf, err = a.IssueService(member.Name, member.Lifetime)
		return err
	})
	return leaf, err
}

// NoAuthority converts a file-not-found error to a [NoAuthorityError] for the CA that issues certificates for
// role. Other errors are returned unchanged.
func NoAuthority(caDir string, role pki.Role, err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if role == pki.Service {
		return &NoAuthorityError{CA: caDir, Kind: pki.Client}
	}
	return &NoAuthorityError{CA: caDir, Kind: pki.Operator}
}

// HasAuthorities reports whether a directory has the CAs with their keys.
func HasAuthorities(dir string) bool {
	_, err := files.Stat(pki.KeyFile(dir, pki.Client))
	return err == nil
}
