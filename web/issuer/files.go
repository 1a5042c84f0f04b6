package issuer

import (
	"crypto/x509"
	"fmt"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/parse"
)

// Files are the files of an issuer, which have been read and checked.
type Files struct {
	contextFile string
	credentials *pki.Credentials
	signer      *pki.Issuer
}

// ReadFiles reads an issuer's context, CAs, certificate and key. It connects to nothing.
func ReadFiles(contextFile string) (*Files, error) {
	l, err := readLink(contextFile)
	if err != nil {
		return nil, err
	}
	credentials, err := pki.LoadCredentials(identityFiles(l.context))
	if err != nil {
		return nil, err
	}
	signer, err := pki.NewIssuer(credentials)
	if err != nil {
		return nil, fmt.Errorf("%w. Create one with: sealmq issuer new NAME --people --out DIR --url URL", err)
	}
	return &Files{contextFile, credentials, signer}, nil
}

// KeyPath returns the path of an issuer's private key, or "" if its context cannot be read.
func KeyPath(contextFile string) string {
	c, err := client.LoadContext(contextFile)
	if err != nil {
		return ""
	}
	return identityFiles(c).Key
}

func identityFiles(c *client.Context) pki.Files {
	dir := c.IdentityDir("")
	return pki.Files{Cert: filepath.Join(dir, "client.crt"), Key: filepath.Join(dir, "client.key")}
}

// readLink returns a link that has no client yet.
func readLink(contextFile string) (*link, error) {
	c, err := client.LoadContext(contextFile)
	if err != nil {
		return nil, err
	}
	ca, err := parse.SmallFile(c.CAFile())
	if err != nil {
		return nil, fmt.Errorf("%s: ca: %w", contextFile, err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("%s contains no PEM certificate", c.CAFile())
	}
	return &link{context: c, ca: ca, roots: roots, nodes: c.Nodes}, nil
}
