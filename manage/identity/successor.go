package identity

import (
	"context"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/renewal"
)

// Successor is the key that an identity has after a rekey.
type Successor struct {
	Dir      string // the identity's directory
	Identity *envelope.Identity
	Signer   *ca.Organisation // nil unless it is on this machine

	Say     func(format string, args ...any) // reports something that the operator should know
	Ask     Ask                              // connects as the identity
	Renewal *renewal.Renewal                 // for the CAs beside Signer; it revokes the former key
}

// Sign has the identity's organisation sign the key, or says how to. The key works without that, but the old one stays
// signed. Sign does nothing if the identity's certificate names no organisation.
func (s Successor) Sign(ctx context.Context) {
	certificate, err := pki.ReadCertificate(filepath.Join(s.Dir, "client.crt"))
	if err != nil {
		return
	}
	m, _ := org.MembershipOf(certificate.X509())
	if m == nil {
		return
	}
	if former := s.findSignedPredecessor(m); former != nil {
		if ca.HasAuthorities(s.Renewal.CA) {
			plan := renewal.PlanReplacement(s.Renewal.CA, s.Identity.Name())
			defer s.Renewal.FinishReplacement(ctx, plan)
		}
		err := s.signAndUpload(ctx, former.Until.Sub(former.Issued))
		if err == nil {
			return
		} else if signing.IsFailure(err) {
			s.Say("%v", err)
		}
	}
	s.Say("the old key stays signed until you replace it, where the organisation's key is: sealmq org sign %s %x",
		s.Identity.Name(), s.Identity.PublicKey())
}

// findSignedPredecessor returns the signed name that the new key may replace. It returns nil if the organisation in m
// cannot sign here, or if no rekey leads from the signed key to the new one: another identity may have the same name.
func (s Successor) findSignedPredecessor(m *org.Membership) *org.Statement {
	if !s.Signer.CanSign() || !s.Signer.Signer.SpeaksFor(m.Signer.Key) {
		return nil
	}
	signed, _ := s.Signer.Name(s.Identity.Name())
	rekeys, _ := lineage.Verify(s.Identity.Lineage(), s.Identity.PublicKey())
	if signed == nil || rekeys.Since(signed.Key) == nil {
		return nil
	}
	return signed
}

// signAndUpload signs the name for the new key, and gives the statement to the cluster.
func (s Successor) signAndUpload(ctx context.Context, lifetime time.Duration) error {
	if err := s.Signer.NoteRekey(ca.Rekey{Name: s.Identity.Name(), Next: s.Identity.PublicKey()}); err != nil {
		return err
	}
	signed, err := s.Signer.SignName(s.Identity.Name(), s.Identity.PublicKey(), lifetime)
	if err != nil {
		return err
	}
	return s.Ask(ctx, func(ctx context.Context, c *client.Client) error {
		return renewal.GiveStatements(ctx, c, s.Signer, ca.Encode(signed))
	})
}
