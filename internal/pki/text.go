package pki

import (
	"crypto/tls"
	"errors"

	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// ParseLives describes the certificates in PEM text.
func ParseLives(text []byte) (all []Life, err error) {
	certs, err := parseCerts(text)
	for _, c := range certs {
		all = append(all, lifeOf(c))
	}
	return all, err
}

// HasKey reports whether PEM text has the certificate's private key.
func (c *Certificate) HasKey(text []byte) bool {
	text, err := textfile.Decode("", text)
	if err == nil {
		_, err = tls.X509KeyPair(c.PEM(), text)
	}
	return err == nil
}

// CheckClientCAs returns an error unless PEM text has only client CAs of the certificate's cluster. If a client CA has
// issued the certificate, it must be among them.
func (c *Certificate) CheckClientCAs(text []byte) error {
	certs, err := parseCerts(text)
	if err != nil {
		return err
	}
	hasIssuer := c.Name.Kind != Client
	for _, ca := range certs {
		if name, _ := authorityOf(ca); !ca.IsCA || name.Kind != Client || name.Cluster != c.Name.Cluster {
			return errors.New("has a certificate that is not a client CA of this cluster")
		}
		hasIssuer = hasIssuer || c.parsed.CheckSignatureFrom(ca) == nil
	}
	if !hasIssuer {
		return errors.New("lacks the CA that has issued the certificate of " + c.Name.ID)
	}
	return nil
}
