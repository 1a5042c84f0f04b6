package service

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/identity"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/wire"
)

// Operator manages the services of a cluster.
type Operator struct {
	Client  *client.Client
	Context *client.Context
	CA      string // the directory of the CAs, which only Add requires to exist
	Say     func(format string, args ...any)
}

// LoadAuthority returns the client CA, and refuses that of another cluster.
func (o Operator) LoadAuthority() (*pki.Authority, error) {
	authority, err := pki.LoadAuthority(o.CA, pki.Client)
	if err != nil {
		return nil, ca.NoAuthority(o.CA, pki.Service, err)
	}
	if clusterID(authority.Cluster()) != o.Context.Cluster {
		return nil, fail.Usage("the CAs in %s belong to another cluster than the context", o.CA)
	}
	return authority, nil
}

// Spec describes a service to add.
type Spec struct {
	Name        string
	Owns, Sends []string // patterns of mailboxes
	Address     string   // replaces the nodes in the credentials
	Lifetime    time.Duration
	// Request is the certificate request of a service that keeps its private keys. Out then gets only the answer.
	Request []byte
	// Reissue certifies an existing identity key although its name is in use, as after the loss of the CAs.
	Reissue bool
	// From is the service's credentials file for another cluster. The new file gets its identity keys and pins.
	From string
	Out  Output
}

// Check validates a spec without the cluster.
func (s *Spec) Check() error {
	if err := checkName(s.Name); err != nil {
		return err
	}
	for _, pattern := range slices.Concat(s.Owns, s.Sends) {
		if pattern != wire.OwnName && wire.CheckPattern(pattern) != nil {
			return fail.Usage("%q is neither a mailbox name nor a pattern such as '%s.>'", pattern, s.Name)
		}
	}
	if s.Request != nil && s.Out.Secret != "" {
		return fail.Usage("the answer to a request is not a Secret: pass --secret to sealmq service request")
	}
	if s.Request != nil && s.From != "" {
		return fail.Usage("the request has the identity already: pass --from to sealmq service request")
	}
	if s.Request != nil {
		if keys, err := parseRequestKeys(s.Request); err != nil {
			return err
		} else if keys.name != s.Name {
			return fail.Usage("the request is for %q, not for %q: no certificate was issued", keys.name, s.Name)
		}
	}
	return s.Out.Check()
}

// checkName returns a usage error unless name is valid for a service.
func checkName(name string) error {
	if wire.CheckName(name) != nil || pki.CheckID(name) != nil {
		return fail.Usage("%+.80q is not the name of a service: use up to 64 characters, in tokens of a-z, 0-9, - "+
			"and _ that are separated by dots", name)
	}
	return nil
}

// clusterID formats the ID of a cluster as a context has it.
func clusterID(id [16]byte) string { return hex.EncodeToString(id[:]) }

const reissueHint = "if its CAs are gone, and the file is really that service's: sealmq service add NAME --reissue"

// addition is one run of [Operator.Add].
type addition struct {
	Operator
	Spec
	file         *File
	authority    *pki.Authority
	register     *ca.Register
	organisation *ca.Organisation // may be nil
}

// Add creates a service with its grants and titles, and writes its credentials.
//
// The private keys are saved before anything is signed, and they prove that a repeat concerns the same service. The
// certificate is saved last, so that a file that works has all its permissions. If the name or a title is left to sign,
// the error is one of [fail.Unfinished].
func (o Operator) Add(ctx context.Context, spec Spec) (err error) {
	if err := spec.Check(); err != nil {
		return err
	}
	if err := RefuseViewer(ctx, o.Client, "add a service"); err != nil {
		return err
	}
	a := &addition{Operator: o, Spec: spec}
	if a.authority, err = o.LoadAuthority(); err != nil {
		return err
	}
	unlock, err := lockBeside(filepath.Join(o.CA, "service-"+spec.Name))
	if err != nil {
		return err
	}
	defer unlock()
	if a.file, err = spec.Out.openFile(); err != nil {
		return err
	}
	defer a.file.Close()
	a.register = ca.OpenRegister(o.CA)
	if a.organisation, err = a.register.PrepareIssue(); err != nil {
		return err
	}
	if err := a.checkNesting(); err != nil {
		return err
	}
	if err := a.organisation.CheckRoom(a.Name, a.Owns...); err != nil {
		return err
	}
	if err := a.inheritIdentity(ctx); err != nil {
		return err
	}
	keys, err := a.findKeys()
	if err != nil {
		return err
	}
	if a.Reissue && errors.Is(renewal.CheckPresentKey(ctx, a.Client, a.Name, keys.identity), renewal.ErrKeyRevoked) {
		return fail.Exists("the identity key in this file was revoked", "use the newest credentials of "+a.Name)
	}
	certificate, err := a.findCertificate(ctx, keys)
	if err != nil {
		return err
	}
	if err := a.file.refuseOutdated(ctx, a.organisation, a.Name, a.Client); err != nil {
		return err
	}
	if keys.tls == nil {
		keys, err = a.file.createKeys(a.Name)
	} else if certificate == nil && keys.request == nil {
		keys, err = a.file.saveNewRequest(keys)
	} else if a.From != "" {
		err = a.file.Save()
	}
	if err != nil {
		return err
	}
	if err := a.issueAndGrant(ctx, keys, certificate); err != nil {
		return fail.Advise(err, "the service is not complete yet. Keep the files, and run the same command again")
	}
	if a.From != "" {
		a.adviseOnFormerKeys()
	}
	return a.checkSigned(ctx, keys)
}

// checkNesting returns an error if the service could own the mailboxes under another service's name, or the other way
// round.
func (a *addition) checkNesting() error {
	if a.organisation == nil {
		return nil
	}
	for _, pattern := range slices.Concat(a.Owns, a.Sends) {
		if err := a.organisation.CheckTitle(a.Name, pattern); err != nil {
			return err
		}
	}
	return a.organisation.CheckName(a.Name)
}

// inheritIdentity takes the identity of a service that moves from another cluster.
func (a *addition) inheritIdentity(ctx context.Context) error {
	if a.From != "" {
		source, err := a.file.inheritIdentity(a.From, a.Name)
		if err != nil {
			return err
		}
		if source.keys.certificate.Name.Cluster == a.authority.Cluster() {
			return fail.Usage("%s already belongs to this cluster: use the context of the new one", a.From)
		}
		copied := File{Parts: a.file.Parts, out: Output{Path: a.From}}
		if err := copied.refuseOutdated(ctx, a.organisation, a.Name, nil); err != nil && a.Reissue {
			return err // Without Reissue, the name may be that of another service.
		}
	}
	return nil
}

// findKeys returns the keys of the request or of the existing file, and none if they have yet to be created.
func (a *addition) findKeys() (keys publicKeys, err error) {
	if len(a.file.Parts) > 0 {
		keys, err = readPublicKeys(a.file.Parts)
		switch {
		case err != nil:
			return keys, err
		case keys.name != a.Name:
			return keys, a.file.newOccupiedError("the credentials of " + keys.name)
		case keys.certificate != nil && keys.certificate.Name.Cluster != a.authority.Cluster():
			return keys, fail.Exists(a.Out.Path+" has credentials for another cluster",
				"it is unchanged; choose another file. To move the service here, also pass this one as --from")
		case a.Request == nil && a.file.Parts[credentials.Identity] == nil:
			return keys, a.file.newOccupiedError("the answer to a request")
		case a.Request != nil && a.file.Parts[credentials.Identity] != nil:
			return keys, a.file.newOccupiedError("private keys")
		}
	}
	if a.Reissue && a.Request == nil && a.file.Parts[credentials.Identity] == nil {
		return keys, fail.Usage("--reissue requires the service's existing file as --out")
	}
	if a.Request != nil {
		return parseRequestKeys(a.Request)
	}
	return keys, nil
}

// findCertificate returns the certificate that was issued for the keys, or nil if one may be issued.
func (a *addition) findCertificate(ctx context.Context, keys publicKeys) (*pki.Certificate, error) {
	blocks, err := a.readBlocks(ctx)
	if err != nil {
		return nil, err
	}
	known, err := admin.New(a.Client).Principals(ctx, a.Name)
	if err != nil {
		return nil, fail.NeedsAdmin(a.Client, err)
	}
	issued, certificate, revoked := a.register.Of(a.Name), keys.certificate, false
	for _, c := range issued {
		if bytes.Equal(c.PublicKey(), keys.tls) {
			if c.Retired && slices.ContainsFunc(issued, func(next *ca.Certificate) bool { return !next.Retired }) {
				return nil, fail.Exists("this certificate of "+a.Name+" was replaced",
					"use the newest copy of the file")
			}
			revoked = c.Retired || c.Blocked
			if !c.Found && (certificate == nil || checkSuccessor(certificate, c.Certificate) == nil) {
				certificate = c.Certificate
			}
		}
	}
	if a.Reissue && certificate == nil && !blocks[a.Name].IsZero() {
		revoked = revoked || !hasGrants(known.ByName[a.Name]) // The service was removed.
	}
	if revoked || certificate != nil && certificate.Issued.Before(blocks[a.Name]) {
		return nil, fail.Exists("this certificate of "+a.Name+" is blocked or retired",
			"to bring a removed service back, first run: sealmq unblock "+a.Name)
	}
	if certificate != nil {
		if err := a.authority.Check(certificate); err == nil {
			return certificate, nil
		} else if !a.Reissue {
			return nil, fail.WithHint(fail.Usage("the certificate of %s %v", a.Name, err), "%s", reissueHint)
		}
	}
	inUse := known.ByName[a.Name] != nil || len(issued) > 0
	signed, err := a.findSignedName()
	if err == nil && (inUse && !a.Reissue || signed != nil && signed.Key != keys.identity) {
		hint := "choose another name, or pass the service's own file with --out. If that file is lost, see " +
			"docs/operating/service-keys.md#a-lost-identity"
		if a.From != "" || a.Request != nil {
			hint = "a different service needs another name. To move this one from another cluster, see " +
				"docs/reference/backups.md#move-an-identity. If its keys are lost, see " +
				"docs/operating/service-keys.md#a-lost-identity"
		}
		err = fail.Exists("the name "+a.Name+" is in use", hint)
	}
	return nil, err
}

// findSignedName returns the organisation's statement for the service's name, or nil if there is none.
func (a *addition) findSignedName() (*org.Statement, error) {
	if a.organisation == nil {
		return nil, nil
	}
	return a.organisation.Name(a.Name)
}

// issueAndGrant issues a certificate if certificate is nil, gives the service its grants and titles, and finally saves
// the complete credentials file.
func (a *addition) issueAndGrant(ctx context.Context, keys publicKeys, certificate *pki.Certificate) (err error) {
	if certificate == nil {
		if certificate, err = a.issueCertificate(keys); err != nil {
			return err
		}
	} else if a.Lifetime != 0 {
		a.Say("%s keeps its certificate. To change the lifetime: sealmq renew %[1]s --lifetime TIME", a.Name)
	}
	if err := a.ensureGrants(ctx, "manage", a.Owns); err != nil {
		return err
	}
	if err := a.ensureGrants(ctx, "send", a.Sends); err != nil {
		return err
	}
	if err := a.signTitles(ctx); err != nil {
		return err
	}
	parts, cluster := a.file.Parts, a.Context
	if earlier, err := client.ParseContext(parts[credentials.Context]); err == nil {
		cluster = earlier
	}
	if err := setAddresses(ctx, parts, *cluster, a.Address, a.Client); err != nil {
		return err
	}
	parts[credentials.CA], err = textfile.ReadFile(pki.CertFile(a.CA, pki.Client), textfile.MaxBytes)
	if err != nil {
		return err
	}
	if err := a.signFormerKeys(ctx); err != nil {
		return err
	}
	a.file.setCertificate(certificate)
	return a.file.Save()
}

// issueCertificate signs the service's certificate request, and keeps a copy in the CA directory. If the organisation's
// key is here, it signs the name too.
func (a *addition) issueCertificate(keys publicKeys) (*pki.Certificate, error) {
	var text []byte
	member := ca.Member{Name: a.Name, Key: keys.identity, Lifetime: a.Lifetime}
	err := a.organisation.IssueToMember(a.authority, member, func(authority *pki.Authority) (err error) {
		text, _, err = authority.IssueRequest(keys.request, a.Lifetime)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := ca.KeepIssued(a.CA, text); err != nil {
		return nil, err
	}
	return pki.ParseCertificate(text)
}

// ensureGrants grants the service an action on each pattern, unless it has that grant. It names the nodes that have not
// confirmed one.
func (a *addition) ensureGrants(ctx context.Context, action string, patterns []string) error {
	for _, pattern := range patterns {
		_, late, err := admin.New(a.Client).EnsureGrant(ctx,
			admin.GrantSpec{Subject: a.Name, Actions: action, Resource: pattern})
		if err != nil {
			return err
		}
		for _, node := range late {
			a.Say("%s did not respond, and may not have applied the grant for %s yet", node, pattern)
		}
	}
	return nil
}

// signTitles signs the titles if the organisation's key is here, and uploads them with the name.
func (a *addition) signTitles(ctx context.Context) error {
	name, err := a.findSignedName()
	if err != nil || a.organisation == nil {
		return err
	}
	var statements []*org.Statement
	if name != nil && time.Now().Before(name.Until) {
		statements = append(statements, name)
	}
	for _, pattern := range a.Owns {
		if !a.organisation.CanSign() {
			break
		}
		title, err := a.organisation.SignTitle(a.Name, pattern, 0)
		if err != nil {
			return err
		}
		statements = append(statements, title)
	}
	return renewal.GiveStatements(ctx, a.Client, a.organisation, ca.Encode(statements...))
}

// checkSigned returns an error if the service's name or one of its titles is not signed. Where the organisation's key
// is not, it asks the cluster, because the other machine may have signed them since the last run.
func (a *addition) checkSigned(ctx context.Context, keys publicKeys) error {
	if a.organisation == nil {
		return nil
	}
	if a.organisation.CanSign() {
		if signed, _ := a.findSignedName(); signed != nil && ca.Succeeds(a.file.Parts, signed.Key) {
			return fail.Unfinished("sign it in place of the former key: sealmq service update "+shell.Quote(a.Out.Path),
				"the new key of %s is not signed, so the former key still works", a.Name)
		}
		return fail.JoinUnfinished(identity.CheckSigned(a.organisation, a.Name, keys.identity), a.checkTitled(ctx))
	}
	stored, err := admin.New(a.Client).Statements(ctx)
	if err != nil {
		return fail.UnfinishedBy(err, "run this command again", "cannot tell whether %s is signed", a.Name)
	}
	isSigned := func(like org.Statement) bool {
		return slices.ContainsFunc(stored, func(b []byte) bool {
			s, err := org.Parse(b)
			return err == nil && s.SaysSame(&like) && s.ValidAt(time.Now()) && s.From(a.organisation.Signer.Key)
		})
	}
	var open []error
	if !isSigned(org.Statement{Kind: org.Name, Subject: a.Name, Key: keys.identity}) {
		open = append(open, identity.NewUnsignedError(a.organisation, a.Name, keys.identity))
	}
	for _, pattern := range a.Owns {
		if !isSigned(org.Statement{Kind: org.Title, Subject: a.Name, Resource: pattern}) {
			open = append(open, fail.Unfinished("to sign the ownership, run this where the organisation's key is: "+
				ops.TitleCommand(a.Name, pattern), "%s has no title for %s", a.Name, pattern))
		}
	}
	return fail.JoinUnfinished(open...)
}

// setAddresses stores a context in credentials. With an address, it has only that. Otherwise a list of nodes is brought
// up to date, unless c is nil.
func setAddresses(ctx context.Context, parts credentials.Files, cluster client.Context, address string,
	c *client.Client) (err error) {
	if address != "" {
		cluster.Address, cluster.Nodes = address, nil
	}
	if len(cluster.Nodes) > 0 && c != nil {
		if cluster.Nodes, err = admin.New(c).NodeAddresses(ctx); err != nil {
			return err
		}
	}
	return setContext(parts, cluster)
}
