// Package identity creates the directories of identities, and signs their certificates and keys.
//
// A [Creation] makes a new identity, which may replace a lost one. If the CAs are on another machine, a [RequestSigner]
// there issues its certificate. After package rekey has replaced an identity's key, a [Successor] has the organisation
// sign the new one. Package service does the same for credentials files.
//
// Each operation is sequential, and the package has no locks.
package identity

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/renewal"
)

// Ask connects to the cluster, and calls request with a time limit.
type Ask func(ctx context.Context, request func(context.Context, *client.Client) error) error

// Creation creates one identity. Use a new value for each.
type Creation struct {
	Name       string
	Dir        string // the identity's directory; must not exist
	Role       pki.Role
	Lifetime   time.Duration // of the certificate; 0 for a year
	Unattended bool          // the holder may fetch its renewal even after its certificate has expired
	Replace    bool          // take over the mailboxes of a lost service with the same name

	// CA is the directory of the CAs. If it is empty, a service gets a certificate request instead of a certificate.
	CA string
	// AnnounceCA tells the operator which CAs were used, because they may not be the expected ones.
	AnnounceCA bool

	Say  func(format string, args ...any) // reports something that the operator should know
	Warn func(text string)                // is like Say, even if the operator has asked for quiet
	// Confirm asks whether to continue despite a risk. It is nil if nobody is to be asked.
	Confirm func(ctx context.Context, format string, args ...any) bool

	// Only a replacement needs these.
	Ask      Ask              // connects as the operator
	AskAsNew Ask              // connects as the new identity
	Renewal  *renewal.Renewal // for the same CAs; it revokes the lost keys

	request  []byte // set by writeTLSFiles if it cannot issue the certificate
	surveyed bool   // the operator has been told what a replacement affects
}

// Run creates the identity, and describes it.
func (c *Creation) Run(ctx context.Context) (d api.Identity, err error) {
	signsName := c.Role == pki.Service && c.CA != ""
	if signsName {
		if _, err := ca.OpenRegister(c.CA).PrepareIssue(); err != nil {
			return d, err
		}
	}
	taken := false
	switch _, missing := os.Stat(filepath.Join(c.Dir, provision.IdentityFile)); {
	case missing == nil: // MakeIdentity refuses the directory, so there is nothing to confirm.
	case c.Replace:
		err = c.confirmReplacement(ctx)
	case signsName:
		taken, err = c.confirmSecondIdentity(ctx)
	}
	if err != nil {
		return d, err
	}
	var lost ca.Copies
	var plan renewal.Replacement
	if c.Replace {
		plan = renewal.PlanReplacement(c.CA, c.Name)
		if lost, err = ca.IssuedFor(c.CA, c.Role, c.Name); err != nil {
			return d, err
		}
	}
	id, err := provision.MakeIdentity(c.Dir, c.Name, c.writeTLSFiles)
	if err != nil {
		return d, fail.Signing(err)
	}
	if signsName && !taken {
		signer, _ := ca.OpenOrganisation(c.CA)
		warnUnsigned(c.Say, signer, c.Name, id.PublicKey())
	}
	if c.AnnounceCA {
		c.Say("signed by the CA in %s, next to the context file; use --ca to select another CA", c.CA)
	}
	if c.request != nil {
		c.Say("sign this request with `sealmq id sign`, and save the certificate as %s",
			filepath.Join(c.Dir, "client.crt"))
	}
	d = api.IdentityOf(c.Name, id.PublicKey())
	d.Request = string(c.request)
	if c.Replace {
		d.Reclaimed, err = c.finishReplacement(ctx, lost, plan)
	}
	return d, err
}

// confirmSecondIdentity warns if the CAs have issued a certificate to a service of this name, and reports whether they
// have. It returns an error if the operator is asked and declines.
func (c *Creation) confirmSecondIdentity(ctx context.Context) (taken bool, err error) {
	if len(ca.OpenRegister(c.CA).Of(c.Name)) == 0 {
		return false, nil
	}
	c.Warn("warning: the name " + c.Name + " is in use, and a second identity cannot open that service's messages. " +
		"To act as the service, pass its credentials file with --context FILE. If its keys are lost, see --replace " +
		"in: sealmq id new --help")
	if c.Confirm != nil && !c.Confirm(ctx, "This creates a second identity with the name %s.", c.Name) {
		return true, fail.Usage("the second identity was not confirmed: nothing was changed")
	}
	return true, nil
}

// writeTLSFiles adds the TLS key and, if possible, its certificate to the directory of an identity.
func (c *Creation) writeTLSFiles(dir string) error {
	_, public, _, err := client.PublicIdentity(filepath.Join(dir, provision.IdentityFile))
	if err != nil {
		return err
	}
	if c.Unattended && c.Role != pki.Service { // A service needs no mark.
		return ca.NoAuthority(c.CA, c.Role, ca.IssueUnattended(c.CA, dir, c.Name, c.Role, c.Lifetime))
	}
	if c.CA != "" {
		var r pki.Replacement
		if c.Replace {
			r = pki.Replacement{Key: public, Millis: time.Now().UnixMilli()}
		}
		return ca.NoAuthority(c.CA, c.Role, ca.IssueReplacing(c.CA, dir, c.Name, c.Role, c.Lifetime, r))
	}
	var key []byte
	if c.request, key, err = pki.NewRequest(c.Name, org.RequestUnit(public)); err != nil {
		return err
	}
	return pki.Leaf{KeyPEM: key}.Save("", filepath.Join(dir, provision.ClientKeyFile))
}

// warnUnsigned tells the operator if an organisation, which may be nil, has not signed the key of a service. key may be
// zero.
func warnUnsigned(say func(string, ...any), o *ca.Organisation, name string, key [32]byte) {
	if o == nil {
		return
	}
	switch signed, err := o.Name(name); {
	case err != nil, signed != nil && (signed.Key == key || key == [32]byte{}):
	case key == [32]byte{}:
		say("the request has no identity key, so the organisation has not signed %s. Get KEY with sealmq id "+
			"show --key, and sign it in place of any other key: sealmq org sign %[1]s KEY", name)
	case signed != nil:
		say("the organisation has signed another key for %s. Signing this one replaces it, and senders then "+
			"refuse the mailboxes of the other key. Only if that key is lost, run: sealmq org sign %[1]s %x", name, key)
	default:
		say("to sign the name with this key in place of any other, run this where the organisation's key is: "+
			"sealmq org sign %s %x", name, key)
	}
}
