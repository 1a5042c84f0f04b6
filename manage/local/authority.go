package local

import (
	"errors"
	"io/fs"
	"net"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/caerr"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

var authorityKinds = []pki.Kind{pki.Client, pki.Peer, pki.Operator}

// authorities has a cluster's CAs by their kind.
type authorities map[pki.Kind]*pki.Authority

// newAuthorities creates the three CAs and the organisation's key, and saves them in dir.
func newAuthorities(dir string, cluster [16]byte) (authorities, error) {
	if _, err := CreateOrganisation(dir); err != nil {
		return nil, err
	}
	all := authorities{}
	for _, kind := range authorityKinds {
		a, err := pki.CreateAuthority(kind, cluster)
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

// issueNode issues a key and a certificate for each of a node's three listeners, and writes them, with the CAs'
// certificates, to the paths in o. It keeps copies of the issued certificates in the directory ca.
func (a authorities) issueNode(ca string, o broker.Options, m broker.Member) error {
	for kind, l := range map[pki.Kind]broker.Listen{pki.Client: o.Client, pki.Peer: o.Peer, pki.Operator: o.Operator} {
		leaf, err := a[kind].IssueNode(o.Node, uniqueHosts(m.Client, m.Peer), 0)
		if err != nil {
			return err
		}
		if err := leaf.Save(l.TLS.Cert, l.TLS.Key); err != nil {
			return err
		}
		if err := KeepIssued(ca, leaf.CertPEM); err != nil {
			return err
		}
		authority, err := files.ReadFile(pki.CertFile(ca, kind))
		if err != nil {
			return err
		}
		if err := durable.Replace(l.TLS.CA, authority); err != nil {
			return err
		}
	}
	return nil
}

// uniqueHosts returns the host parts of some addresses, without duplicates.
func uniqueHosts(addresses ...string) []string {
	var all []string
	seen := map[string]bool{}
	for _, a := range addresses {
		if host, _, err := net.SplitHostPort(a); err == nil && host != "" && !seen[host] {
			seen[host] = true
			all = append(all, host)
		}
	}
	return all
}

// Role is what an identity may be to the cluster.
type Role = pki.Role

// The roles that Issue accepts.
const (
	Service  = pki.Service
	Operator = pki.Human
	Viewer   = pki.Viewer
	Verifier = pki.Verifier
	Monitor  = pki.Monitor
	Issuer   = pki.Issuing
)

// Issue writes client.crt and client.key, with which the identity in dir authenticates to nodes. ca is the CA
// directory. If lifetime is 0, the certificate is valid for one year. If ca has an organisation, that signs the name of
// a service for the identity key in dir, unless it has signed another key for the name.
func Issue(ca, dir, name string, role Role, lifetime time.Duration) error {
	return IssueReplacing(ca, dir, name, role, lifetime, pki.Replacement{})
}

// IssueReplacing is like Issue, for an identity that replaces a lost one.
func IssueReplacing(ca, dir, name string, role Role, lifetime time.Duration, r pki.Replacement) error {
	return issueIdentity(ca, dir, name, role, lifetime, r, false)
}

// IssueUnattended is like Issue, for a program that may fetch its renewal even after its certificate has expired.
func IssueUnattended(ca, dir, name string, role Role, lifetime time.Duration) error {
	return issueIdentity(ca, dir, name, role, lifetime, pki.Replacement{}, true)
}

// issueIdentity issues a TLS key and a certificate for a role, writes them to dir, and keeps a copy of the certificate
// in the directory ca. See [Issue].
func issueIdentity(ca, dir, name string, role Role, lifetime time.Duration, r pki.Replacement, unattended bool) error {
	kind := pki.Client
	if role != Service {
		kind = pki.Operator
	}
	a, err := pki.LoadAuthority(ca, kind)
	if err != nil {
		return err
	}
	a = a.Unattended(unattended)
	if role == Service {
		o, err := OpenOrganisation(ca)
		if err == nil {
			a, err = o.Member(a, name, identityKeyIn(dir, name), r.Millis != 0, lifetime)
		}
		if err != nil {
			return err
		}
	}
	issue := a.Replacing(r).IssueService
	switch role {
	case Operator:
		issue = a.IssueOperator
	case Viewer:
		issue = a.IssueViewer
	case Verifier:
		issue = a.IssueVerifier
	case Monitor:
		issue = a.IssueMonitor
	case Issuer:
		issue = a.IssueIssuer
	}
	leaf, err := issue(name, lifetime)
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

// NoAuthority converts a file-not-found error to a [caerr.NoAuthorityError] for the CA that issues certificates for
// role. Other errors are returned unchanged.
func NoAuthority(ca string, role Role, err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if role == Service {
		return &caerr.NoAuthorityError{CA: ca, Kind: pki.Client}
	}
	return &caerr.NoAuthorityError{CA: ca, Kind: pki.Operator}
}
