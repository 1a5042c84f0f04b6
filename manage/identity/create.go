// Package identity creates the directories of identities, and signs their certificates and keys.
//
// A [Creation] makes a new identity, which may replace a lost one. If the CAs are on another machine, a [RequestSigner]
// there issues its certificate. After package rekey has replaced an identity's key, a [Successor] has the organisation
// sign the new one. Package service uses that for credentials files too.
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
	Confirmed  bool          // the operator consents to a replacement, or to a second identity with the same name

	// CA is the directory of the CAs. If it is empty, a service gets a certificate request instead of a certificate.
	CA string
	// AnnounceCA tells the operator which CAs were used, because they may not be the expected ones.
	AnnounceCA bool

	Say   func(format string, args ...any) // reports something that the operator should know
	Warn  func(text string)                // is like Say, even if the operator has asked for quiet
	Leave func(part error)                 // reports a part of the job that is not done; part may be nil
	// Confirm asks whether to continue with a replacement that is not confirmed. It is nil if nobody can be asked.
	Confirm func(ctx context.Context, format string, args ...any) bool

	// Only a replacement needs these.
	Ask      Ask              // connects as the operator
	AskAsNew Ask              // connects as the new identity
	Renewal  *renewal.Renewal // for the same CAs; it revokes the lost keys

	request     []byte          // set by writeTLSFiles if it cannot issue the certificate
	replacement pki.Replacement // what the new certificate says, if it replaces a lost identity
	surveyed    bool            // the operator has been told what a replacement affects
}

// Run creates the identity, and describes it.
func (c *Creation) Run(ctx context.Context) (d api.Identity, err error) {
	signsName := c.Role == pki.Service && c.CA != ""
	if signsName {
		if _, err := ca.OpenRegister(c.CA).PrepareIssue(); err != nil {
			return d, err
		}
	}
	switch _, missing := os.Stat(filepath.Join(c.Dir, provision.IdentityFile)); {
	case missing == nil && c.Replace && c.isSavedReplacement():
		return c.repeatReplacement(ctx)
	case missing == nil: // MakeIdentity refuses the directory, so there is nothing to confirm.
	case c.Replace:
		err = c.confirmReplacement(ctx)
	case signsName:
		err = c.refuseSecondIdentity()
	}
	if err != nil {
		return d, err
	}
	id, err := provision.MakeIdentity(c.Dir, c.Name, c.writeTLSFiles)
	if err != nil {
		return d, fail.Signing(err)
	}
	if signsName {
		c.leaveUnsigned(ctx, id.PublicKey())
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
		d.Reclaimed = c.finishReplacement(ctx)
	}
	return d, nil
}

// leaveUnsigned reports it if the organisation has not signed the service's key. A replacement has the cluster at hand,
// which knows what another machine has signed.
func (c *Creation) leaveUnsigned(ctx context.Context, key [32]byte) {
	signer, err := ca.OpenOrganisation(c.CA)
	if err != nil || signer == nil {
		c.Leave(err)
		return
	}
	if !c.Replace || signer.CanSign() {
		c.Leave(CheckSigned(signer, c.Name, key))
	} else if stored, _ := fetchSignedNames(ctx, c.Ask, c.Name); !isSignedBy(signer.Signer.Key, stored, key) {
		c.Leave(NewUnsignedError(signer, c.Name, key))
	}
}

// refuseSecondIdentity returns an error if the CAs have issued a certificate to a service of this name, unless the
// operator has confirmed that.
func (c *Creation) refuseSecondIdentity() error {
	if c.Confirmed || len(ca.OpenRegister(c.CA).Of(c.Name)) == 0 {
		return nil
	}
	return fail.Exists("the name "+c.Name+" is in use, and a second identity cannot open that service's messages",
		"to act as the service, pass its credentials file with --context FILE. If its keys are lost, see --replace "+
			"in: sealmq id new --help\nto create a second identity all the same, add --yes")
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
		if c.Replace {
			c.replacement = pki.Replacement{Key: public, Millis: time.Now().UnixMilli()}
		}
		return ca.NoAuthority(c.CA, c.Role, ca.IssueReplacing(c.CA, dir, c.Name, c.Role, c.Lifetime, c.replacement))
	}
	var key []byte
	if c.request, key, err = pki.NewRequest(c.Name, org.RequestUnit(public)); err != nil {
		return err
	}
	return pki.Leaf{KeyPEM: key}.Save("", filepath.Join(dir, provision.ClientKeyFile))
}
