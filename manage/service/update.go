package service

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/identity"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/wire"
)

// Update brings the CAs, the certificate and the addresses in a credentials file up to date. The CAs never come from
// the cluster.
type Update struct {
	*File
	Address string // replaces the nodes
	// Confirmed accepts a certificate that a client would refuse as a renewal, as after the loss of the organisation's
	// key. It also allows a new key for a removed service.
	Confirmed bool
	Say       func(format string, args ...any) // reports what the operator should know; may be nil
}

func (u Update) say(format string, args ...any) {
	if u.Say != nil {
		u.Say(format, args...)
	}
}

// checkSuccessor returns an error if a certificate is older than another for the same key, or has looser rules.
func checkSuccessor(present, next *pki.Certificate) error {
	if next.Issued.Before(present.Issued) {
		return errors.New("it is older than the present one")
	}
	rules, unread := org.MembershipOf(present.X509())
	nextRules, invalid := org.MembershipOf(next.X509())
	return cmp.Or(unread, invalid, rules.Admits(nextRules))
}

// acceptCertificate puts a certificate into the file, without saving it. The certificate must be for the same key, name
// and cluster. Unless u.Confirmed is set, it must not be older or have looser rules.
func (u Update) acceptCertificate(next *pki.Certificate) error {
	own, err := readPublicKeys(u.Parts)
	if err != nil {
		return err
	}
	if !bytes.Equal(own.tls, next.PublicKey()) || own.name != next.Name.Principal() ||
		own.certificate != nil && own.certificate.Name != next.Name {
		return fail.Usage("the new certificate is for another key, name or cluster than %s", u.out.Path)
	}
	if own.certificate != nil && !u.Confirmed {
		if err := checkSuccessor(own.certificate, next); err != nil {
			return fail.Usage("the new certificate was refused: %v. If that is intended, add --yes", err)
		}
	}
	u.setCertificate(next)
	return nil
}

// updateAddressesAndSave updates the addresses, checks that the parts belong together, and saves the file. c may be
// nil.
func (u Update) updateAddressesAndSave(ctx context.Context, c *client.Client) error {
	if err := u.Parts.CheckComplete(); err != nil {
		return fail.Usage("%s: %v", u.out.Path, err)
	}
	if err := u.updateAddresses(ctx, c); err != nil {
		return err
	}
	if err := checkParts(u.Parts); err != nil {
		return err
	}
	return u.Save()
}

// updateAddresses stores u.Address in the file's context if it is set, and otherwise the present nodes that c reports.
// c may be nil. It does not save the file.
func (u Update) updateAddresses(ctx context.Context, c *client.Client) error {
	cluster, err := client.ParseContext(u.Parts[credentials.Context])
	if err != nil {
		return err
	}
	if c != nil && c.Cluster() != cluster.Cluster {
		return fail.Usage("%s belongs to another cluster than the context", u.out.Path)
	}
	return setAddresses(ctx, u.Parts, *cluster, u.Address, c)
}

// FromText takes the answer to a request, or a file of CA certificates. It needs no cluster.
func (u Update) FromText(ctx context.Context, text []byte) error {
	if !credentials.Recognize(text) {
		u.Parts[credentials.CA] = text
		return u.updateAddressesAndSave(ctx, nil)
	}
	answer, err := credentials.Parse(text)
	if err != nil {
		return fail.Usage("the answer: %v", err)
	}
	certificate, err := pki.ParseCertificate(answer[credentials.Certificate])
	if err != nil {
		return fail.Usage("the answer has no certificate")
	}
	if err := u.acceptCertificate(certificate); err != nil {
		return err
	}
	u.Parts[credentials.CA], u.Parts[credentials.Context] = answer[credentials.CA], answer[credentials.Context]
	return u.updateAddressesAndSave(ctx, nil)
}

// FromCluster connects with the credentials themselves, and takes the renewal and the nodes that the cluster has.
func (u Update) FromCluster(ctx context.Context, connect func(client.Options) (*client.Client, error)) error {
	if err := u.updateAddresses(ctx, nil); err != nil {
		return err
	}
	c, err := connect(client.FromCredentials(u.Parts.Marshal()))
	if err != nil {
		return err
	}
	defer c.Close()
	leaf, err := c.FetchCertificate(ctx)
	if err != nil {
		return err
	}
	certificate, err := pki.ParseCertificateDER(leaf.Raw)
	if err != nil {
		return err
	}
	if err := u.acceptCertificate(certificate); err != nil {
		return err
	}
	if err := u.updateAddressesAndSave(ctx, c); err != nil {
		return err
	}
	return cmp.Or(u.settleLaterKey(ctx, c, nil), u.signSuccessor(ctx, nil, c.Principal(), c, false))
}

// FromCA takes the CAs in a directory and the newest certificate that they have issued for the file's key. With newKey,
// it replaces that key. It does not connect as the holder, which the nodes would take for a deployment of the file.
// operator is nil if the cluster is not to be contacted.
//
// A key that it replaces under a block is revoked. If the file is saved, but its identity key stays unsigned, the error
// is one of [fail.Unfinished].
func (u Update) FromCA(ctx context.Context, caDir string, operator *client.Client, newKey bool) error {
	issued, err := u.findIssued(caDir)
	if err != nil {
		return err
	}
	if err := u.probeSigningKeys(caDir, newKey); err != nil {
		return err
	}
	if err := u.checkService(ctx, caDir, issued, operator, newKey); err != nil {
		return err
	}
	if err := u.saveWithIssued(ctx, caDir, issued, operator); err != nil {
		return err
	}
	plan := renewal.PlanReplacement(caDir, issued.Name.Principal())
	if newKey {
		plan.TLSKey = issued.Key()
		// A blocked certificate cannot rekey, so the file's keys are older than any block that covers its certificate.
		keys := ca.ListIdentityKeys(u.Parts)
		if err := ca.NoteIdentityKeys(caDir, plan.Principal, issued.Issued, keys); err != nil {
			return err
		}
		if err := u.replaceTLSKey(caDir, issued, pki.Replacement{}); err != nil {
			return err
		}
	}
	if issued.Name.Role == pki.Service && (newKey || !issued.Blocked) {
		var signer *ca.Organisation
		if signer, err = ca.OpenOrganisation(caDir); signer != nil {
			err = u.signSuccessor(ctx, signer, issued.Name.ID, operator, newKey)
		}
	}
	revoked := u.revokeReplaced(ctx, caDir, operator, plan.WithoutKept(caDir))
	return cmp.Or(u.settleLaterKey(ctx, operator, revoked), err)
}

// revokeReplaced revokes the keys that were just replaced, if a block covers them, and tells the operator which still
// work. It returns the revoked identity keys. operator is nil if the cluster is not to be contacted.
func (u Update) revokeReplaced(ctx context.Context, ca string, operator *client.Client, replaced renewal.Replacement,
) [][32]byte {
	switch {
	case replaced.IsEmpty():
	case operator == nil:
		replaced.Report(u.say, wire.KeyRevoke{}, renewal.ErrOffline)
	default:
		revoked, err := renewal.RevokeReplaced(ctx, operator, ca, replaced.Principal)
		replaced.Report(u.say, revoked, err)
		return revoked.IdentityKeys
	}
	return nil
}

// findIssued returns the newest certificate that the CAs have issued for the file's key, unless that is retired.
func (u Update) findIssued(caDir string) (*ca.Certificate, error) {
	own, err := readPublicKeys(u.Parts)
	if err != nil {
		return nil, err
	}
	register := ca.OpenRegister(caDir)
	issued := register.ForKey(own.certificate)
	if issued == nil || issued.Found && register.Doubt(issued) != "" || issued.Issued.Before(own.certificate.Issued) {
		issued = &ca.Certificate{Certificate: own.certificate, Retired: issued != nil && issued.Retired}
	}
	if err := register.Check(issued.Certificate); err != nil {
		err = fail.Usage("the certificate in %s does not fit the CAs in %s: it %v", u.out.Path, caDir, err)
		return nil, fail.WithHint(err, "%s", reissueHint)
	}
	if issued.Retired {
		return nil, fail.Usage("the certificate in %s was retired or replaced: use the newest copy of the file",
			u.out.Path)
	}
	return issued, nil
}

// probeSigningKeys fails if the update needs a signature that it cannot get. Most updates need none, and must work
// without the keys, because they also distribute the successors of lost ones.
func (u Update) probeSigningKeys(caDir string, newKey bool) error {
	if !newKey && !u.awaitsSignature(caDir) {
		return nil
	}
	return ca.ProbeKeys(caDir, ca.SigningKey.VouchesForServices)
}

// awaitsSignature reports whether the file has been rekeyed, and the organisation still signs another key of its name.
func (u Update) awaitsSignature(caDir string) bool {
	signer, _ := ca.OpenOrganisation(caDir) // The steps that follow report what cannot be read.
	name, key, _, err := envelope.PublicIdentity(u.Parts[credentials.Identity])
	if err != nil || !signer.CanSign() || u.Parts[credentials.Lineage] == nil {
		return false
	}
	signed, _ := signer.Name(name)
	return signed != nil && signed.Key != key
}

// saveWithIssued saves the file with a certificate, the present CAs and the present nodes.
func (u Update) saveWithIssued(ctx context.Context, caDir string, issued *ca.Certificate, c *client.Client,
) (err error) {
	if err := u.acceptCertificate(issued.Certificate); err != nil {
		return err
	}
	u.Parts[credentials.CA], err = textfile.ReadFile(pki.CertFile(caDir, pki.Client), textfile.MaxBytes)
	if err != nil {
		return err
	}
	return u.updateAddressesAndSave(ctx, c)
}

// checkService refuses an outdated copy of a service's file, and a new key for a removed service.
func (u Update) checkService(ctx context.Context, caDir string, issued *ca.Certificate, operator *client.Client,
	newKey bool) error {
	if issued.Name.Role != pki.Service {
		return nil
	}
	signer, err := ca.OpenOrganisation(caDir)
	if err != nil {
		return err
	}
	if err := u.refuseOutdated(ctx, signer, issued.Name.ID, operator); err != nil || !newKey || u.Confirmed {
		return err
	}
	return refuseRemoved(ctx, issued, operator)
}

// replaceTLSKey saves the file with a new TLS key and its certificate, and then retires the old certificate.
func (u Update) replaceTLSKey(caDir string, old *ca.Certificate, r pki.Replacement) error {
	lifetime, _, err := old.Lifetime(caDir)
	if err != nil {
		return err
	}
	leaf, err := old.IssueForNewKey(caDir, lifetime, r)
	if err != nil {
		return err
	}
	if err := ca.KeepIssued(caDir, leaf.CertPEM); err != nil {
		return err
	}
	u.Parts[credentials.Certificate], u.Parts[credentials.TLSKey] = leaf.CertPEM, leaf.KeyPEM
	if err := u.Save(); err != nil {
		return err
	}
	return old.Retire(caDir)
}

// signSuccessor has the organisation sign the identity key of a file that was rekeyed. newKey says that the TLS key was
// replaced too. signer and c may be nil.
func (u Update) signSuccessor(ctx context.Context, signer *ca.Organisation, holder string, c *client.Client,
	newKey bool) error {
	if u.Parts[credentials.Lineage] == nil {
		return nil
	}
	name, _, _, err := envelope.PublicIdentity(u.Parts[credentials.Identity])
	if err != nil || name != holder { // Otherwise the file's author could have the key of another service signed.
		return err
	}
	successor := identity.Successor{Parts: u.Parts, Signer: signer}
	if c != nil {
		successor.Ask = func(ctx context.Context, request func(context.Context, *client.Client) error) error {
			return request(ctx, c)
		}
	}
	return successor.Sign(ctx, !newKey)
}
