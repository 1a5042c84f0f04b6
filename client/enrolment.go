package client

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// Enrolment has the keys of a new identity, and the request for its certificate. Only Request may leave the host.
type Enrolment struct {
	// Identity is the value for [Options.Identity]. Save it with [WriteIdentity] or [envelope.Identity.Marshal].
	Identity *envelope.Identity
	// KeyPEM is the private TLS key. [tls.X509KeyPair] joins it with the certificate, for [Options.Certificate].
	KeyPEM []byte
	// Request is a certificate signing request in PEM form, for "sealmq id sign". It also names the identity's public
	// key, so that the organisation signs the name.
	Request []byte
}

// Enrol creates the keys of a new identity, like "sealmq id new" on a host without the CA. It needs no cluster, and
// writes no files. A name has up to 64 characters, and the form of a mailbox name.
func Enrol(name string) (*Enrolment, error) {
	if wire.CheckName(name) != nil || len(name) > 64 {
		return nil, errs.New(CodeBadRequest, nil, "the name of an identity must have up to 64 characters: tokens of "+
			"a-z, 0-9, - and _, separated by dots")
	}
	id, err := envelope.NewIdentity(name)
	if err != nil {
		return nil, errs.New(CodeInternal, err, "")
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, errs.New(CodeInternal, err, "")
	}
	subject := pkix.Name{CommonName: name, OrganizationalUnit: []string{org.RequestUnit(id.PublicKey())}}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: subject}, key)
	if err != nil {
		return nil, errs.New(CodeInternal, err, "")
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, errs.New(CodeInternal, err, "")
	}
	return &Enrolment{
		Identity: id,
		KeyPEM:   pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
		Request:  pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: request}),
	}, nil
}
