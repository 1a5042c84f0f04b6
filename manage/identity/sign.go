package identity

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/wire"
)

// RequestSigner issues the certificates of services for their requests. Call [RequestSigner.Open] first.
type RequestSigner struct {
	CA       string        // the directory of the CAs
	Lifetime time.Duration // of the certificates; 0 for a year
	// Name is the only name that a request may have, and Names a pattern that it must match, unless they are empty.
	// Without Name, a request is refused if its name has a certificate for another key.
	Name, Names string

	Say   func(format string, args ...any) // reports something that the operator should know
	Leave func(part error)                 // reports a part of the job that is not done; part may be nil

	replacement  *pki.Replacement // has the identity key that may take over the service's mailboxes
	authority    *pki.Authority
	organisation *ca.Organisation // may be nil
	issued       *ca.Register
	batch        map[string]string // the TLS key of each name that this value has signed
}

// Open loads the client CA, the register and the organisation.
func (s *RequestSigner) Open() (err error) {
	s.authority, err = pki.LoadAuthority(s.CA, pki.Client)
	if err != nil {
		return ca.NoAuthority(s.CA, pki.Service, err)
	}
	s.batch, s.issued = map[string]string{}, ca.OpenRegister(s.CA)
	s.organisation, err = s.issued.PrepareIssue()
	return err
}

// AllowReplacement lets the identity with a public key take over the mailboxes of the service whose request follows.
func (s *RequestSigner) AllowReplacement(key [32]byte) {
	s.replacement = &pki.Replacement{Key: key, Millis: time.Now().UnixMilli()}
	s.authority = s.authority.Replacing(*s.replacement)
}

// RevokeLost revokes the keys of the identity that the certificate for a name has just replaced, if it has. r is for
// the same CAs.
func (s *RequestSigner) RevokeLost(ctx context.Context, r *renewal.Renewal, name string) {
	if s.replacement != nil {
		s.Leave(revokeLost(ctx, r, name, *s.replacement, s.Say))
	}
}

// Sign issues the certificate for a request, and returns it with the name of its service. It checks the request before
// the organisation signs anything.
func (s *RequestSigner) Sign(text []byte) (certificate []byte, name string, err error) {
	request, err := pki.ParseRequest(text)
	if err != nil {
		return nil, "", fail.Usage("%v", err)
	}
	name, tlsKey := request.Subject.CommonName, string(request.RawSubjectPublicKeyInfo)
	before := slices.DeleteFunc(slices.Clone(s.issued.Of(name)), func(c *ca.Certificate) bool { return c.Retired })
	sameKey := func(c *ca.Certificate) bool { return string(c.PublicKey()) == tlsKey }
	switch earlier, again := s.batch[name]; {
	case s.Name != "" && s.Name != name:
		return nil, "", fail.Usage("the request is for %q, not for %q: no certificate was issued", name, s.Name)
	case s.Names != "" && (wire.CheckName(name) != nil || !wire.Matches(s.Names, name)):
		return nil, "", fail.Usage("the request is for %q, which does not match --names", name)
	case s.Name == "" && (len(before) > 0 && !slices.ContainsFunc(before, sameKey) || again && earlier != tlsKey):
		return nil, "", fail.Usage("the request is for %q, which already has a certificate for another key. If the "+
			"request really comes from that service, add --name %[1]s", name)
	}
	key, _ := org.RequestedKey(request)
	if s.replacement != nil {
		key = s.replacement.Key
	}
	member := ca.Member{Name: name, Key: key, Replaces: s.replacement != nil, Lifetime: s.Lifetime}
	err = s.organisation.IssueToMember(s.authority, member, func(a *pki.Authority) (err error) {
		certificate, _, err = a.IssueRequest(text, s.Lifetime)
		if err != nil && !signing.IsFailure(err) {
			return fail.Usage("%v", err)
		}
		return err
	})
	if err != nil {
		return nil, "", fail.Signing(err)
	}
	s.batch[name] = tlsKey
	s.Leave(CheckSigned(s.organisation, name, key))
	return certificate, name, ca.KeepIssued(s.CA, certificate)
}
