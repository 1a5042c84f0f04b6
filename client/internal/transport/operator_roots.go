package transport

import (
	"crypto/x509"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/client/internal/store"
)

func hasRole(leaf *x509.Certificate, role string) bool {
	return leaf != nil && len(leaf.URIs) == 1 && strings.HasPrefix(leaf.URIs[0].Path, "/"+role+"/")
}

// isOfOperatorCA reports whether a certificate is one of an operator, a viewer, a monitor or an issuer.
func isOfOperatorCA(leaf *x509.Certificate) bool {
	return hasRole(leaf, "operator") || hasRole(leaf, "viewer") || hasRole(leaf, "monitor") || hasRole(leaf, "issuer")
}

// isUnattended reports whether nodes hand a certificate to a holder whose own has expired. Package pki sets the bit.
func isUnattended(leaf *x509.Certificate) bool {
	return !isOfOperatorCA(leaf) || leaf.SerialNumber.BitLen() == 130
}

// renewalRoots returns the CAs that may renew the client's certificate. A context names only the client CA. For other
// roles than services, the CA that a node offers counts if it has signed the present certificate, and a new one counts
// if it is in operator-ca.crt, in the identity's directory or in the tree around that.
func (t *Transport) renewalRoots(offered []byte) *x509.CertPool {
	own := t.Certificate.leaf()
	if !isOfOperatorCA(own) {
		return t.Roots()
	}
	roots := x509.NewCertPool()
	if ca, err := x509.ParseCertificate(offered); err == nil && own.CheckSignatureFrom(ca) == nil {
		roots.AddCert(ca)
	}
	if t.Certificate.certPath == "" {
		return roots
	}
	dir := filepath.Dir(t.Certificate.certPath)
	if parent := filepath.Dir(dir); filepath.Base(parent) == "id" {
		dir = filepath.Dir(parent)
	}
	if text, _, err := store.ReadText(filepath.Join(dir, "operator-ca.crt")); err == nil {
		roots.AppendCertsFromPEM(text)
	}
	return roots
}
