package api

import (
	"encoding/hex"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/doctor"
)

// Organisation is the result of "org init" and "org show".
type Organisation struct {
	Kind        string `json:"kind"`
	Key         string `json:"key"`
	Fingerprint string `json:"fingerprint"`
	EnforcedAt  Time   `json:"enforced_at,omitzero"` // absent until the cluster is migrated, and for a partner
	// ExternalKey is the name of the key in an HSM or KMS. It is absent for a file, and where the key is not.
	ExternalKey string `json:"external_key,omitempty"`
	// Status is what "org init" has found in the cluster.
	Status *OrganisationStatus `json:"status,omitempty"`

	HasCAs bool `json:"-"` // Enforcement is in certificates, so it says nothing about a partner without CAs.
}

// OrganisationOf describes an organisation.
func OrganisationOf(key [32]byte, enforced time.Time) Organisation {
	return Organisation{
		Kind: "Organisation", Key: hex.EncodeToString(key[:]), Fingerprint: envelope.Fingerprint(key),
		EnforcedAt: Time(enforced),
	}
}

func (d Organisation) Render(p *Page) {
	p.Line("key          %s", d.Key)
	p.Line("fingerprint  %s", d.Fingerprint)
	if d.ExternalKey != "" {
		p.Line("the key is in an HSM or KMS, as %s", d.ExternalKey)
	}
	if d.EnforcedAt != (Time{}) {
		p.Line("unsigned names are refused since %s", d.EnforcedAt)
	} else if d.HasCAs && d.Status == nil {
		p.Line("the migration to signed names is not finished. Continue with: sealmq org init")
	}
	if d.Status == nil {
		return
	}
	d.Status.Render(p)
	if d.Status.Messages > 0 {
		p.Line("\n%d stored message(s) have senders that only their receivers can see. To list the unsigned keys "+
			"among them,\nrun this as the owner of each mailbox: sealmq trust unsigned", d.Status.Messages)
	}
}

// Statement is a signed name or a title.
type Statement struct {
	Name      string `json:"name"`
	Key       string `json:"key,omitempty"`  // of a signed name
	Owns      string `json:"owns,omitempty"` // of a title
	ExpiresAt Time   `json:"expires_at"`

	fingerprint string
}

// StatementList is the result of the commands that sign or list statements.
type StatementList struct {
	Kind  string      `json:"kind"`
	Items []Statement `json:"items"`
}

// StatementsOf describes statements.
func StatementsOf(all ...*org.Statement) StatementList {
	d := StatementList{Kind: "StatementList", Items: []Statement{}}
	for _, s := range all {
		item := Statement{Name: s.Subject, Owns: s.Resource, ExpiresAt: Time(s.Until)}
		if s.Kind == org.Name {
			item.Key, item.fingerprint = hex.EncodeToString(s.Key[:]), envelope.Fingerprint(s.Key)
		}
		d.Items = append(d.Items, item)
	}
	return d
}

func (d StatementList) Render(p *Page) {
	Tabulate(p, d.Items, "NAME, STATEMENT, EXPIRES", func(s Statement) []string {
		if s.Owns != "" {
			return []string{s.Name, "may own " + s.Owns, s.ExpiresAt.String()}
		}
		return []string{s.Name, "has the key " + s.fingerprint, s.ExpiresAt.String()}
	})
}

// OrganisationStatus is the result of "org status".
type OrganisationStatus struct {
	Kind       string         `json:"kind"`
	Key        string         `json:"key,omitempty"` // absent if the cluster has no organisation
	Services   int            `json:"services"`
	Unsigned   []string       `json:"unsigned"`
	Untitled   []MissingTitle `json:"untitled"`
	Unmigrated []string       `json:"not_enforcing"`
	EndSoon    []Statement    `json:"expiring"`
	NotRenewed []Statement    `json:"not_renewed"`     // statements that the cluster has, and the register lacks
	FormerKey  []string       `json:"with_former_key"` // services whose certificates name a replaced key

	MayLag []string `json:"may_have_former_key,omitempty"` // services that are not known to start with the current key
	// Temporary has the services whose temporary certificates do not name the key.
	Temporary []string `json:"outdated_temporary,omitempty"`
	// UnusedGrants has the titles that services would need for mailboxes which they may create, and have not.
	UnusedGrants []MissingTitle `json:"unused_grants,omitempty"`

	Successors []UnsignedSuccessor `json:"unsigned_successors,omitempty"`

	Messages uint64 `json:"stored_messages"`
}

// UnsignedSuccessor is the key of a rekey that the organisation has not signed.
type UnsignedSuccessor struct {
	Name        string `json:"name"`
	Fingerprint string `json:"fingerprint"`
}

// MissingTitle stands for mailboxes of an owner for which it has no title.
type MissingTitle struct {
	Owner     string `json:"owner"`
	Resource  string `json:"resource"`
	Mailboxes int    `json:"mailboxes"`
	Command   string `json:"command"`
	Blocked   bool   `json:"blocked,omitempty"` // the owner is removed or blocked
}

// OrganisationStatusOf describes how far a cluster is signed.
func OrganisationStatusOf(n *doctor.Names, notRenewed []*org.Statement) OrganisationStatus {
	d := OrganisationStatus{
		Kind: "OrganisationStatus", Services: len(n.Services), Messages: n.Messages, Untitled: []MissingTitle{},
		Unsigned: append([]string{}, n.Unsigned()...), Unmigrated: append([]string{}, n.Unmigrated()...),
		EndSoon: StatementsOf(n.EndSoon...).Items, NotRenewed: StatementsOf(notRenewed...).Items,
		FormerKey: append([]string{}, n.WithFormerKey()...), MayLag: n.MayLag, Temporary: n.OutdatedTemporary(),
	}
	if n.Key != [32]byte{} {
		d.Key = hex.EncodeToString(n.Key[:])
	}
	for _, s := range n.Services {
		if s.Blocked {
			d.Services--
		}
		if s.UnsignedKey != "" {
			d.Successors = append(d.Successors, UnsignedSuccessor{s.Name, s.UnsignedKey})
		}
	}
	for _, u := range n.Untitled {
		d.Untitled = append(d.Untitled, MissingTitle{u.Owner, u.Resource, u.Mailboxes, u.Command(), u.Blocked})
	}
	for _, u := range n.UnusedGrants {
		title := MissingTitle{Owner: u.Owner, Resource: u.Resource, Command: u.Command()}
		d.UnusedGrants = append(d.UnusedGrants, title)
	}
	return d
}

func (d OrganisationStatus) Render(p *Page) {
	if d.Key == "" {
		p.Line("no certificate names an organisation. To create one, run this where the CAs are: sealmq org init")
		return
	}
	p.Line("%d of %d services are signed", d.Services-len(d.Unsigned), d.Services)
	if len(d.Unsigned) > 0 {
		p.Line("\nGet the KEY of each of these from its own host, with sealmq id show --key. It replaces any other " +
			"key:")
	}
	for _, name := range d.Unsigned {
		p.Line("  sealmq org sign %s KEY", name)
	}
	if len(d.Successors) > 0 {
		p.Line("\nThese were rekeyed, and their new keys are not signed.\nFor each, %s", doctor.SettleSuccessor)
	}
	for _, s := range d.Successors {
		p.Line("  %s   %s", s.Name, s.Fingerprint)
	}
	if len(d.Untitled) > 0 {
		p.Line("\nThe nodes report these owners without a title. Sign only those that you know to be right:")
	}
	for _, u := range d.Untitled {
		if u.Blocked {
			p.Line("  # %s is removed or blocked. If nobody needs %s, delete it with sealmq mailbox "+
				"rm,", u.Owner, u.Resource)
			p.Line("  # or for a certified erasure, sealmq mailbox erase")
		} else {
			p.Line("  %s   # %d mailbox(es)", u.Command, u.Mailboxes)
		}
	}
	if len(d.UnusedGrants) > 0 {
		p.Line("\nThese may create mailboxes without having a title. Sign those that are to receive there:")
	}
	for _, u := range d.UnusedGrants {
		p.Line("  %s", u.Command)
	}
	if len(d.Temporary) > 0 {
		p.Line("\nThese have temporary certificates that do not name the key. Extend each, or block its service:")
	}
	for _, name := range d.Temporary {
		p.Line("  sealmq renew %s", name)
	}
	if len(d.NotRenewed) > 0 {
		p.Line("\nThese statements are not in the register, so they will expire. Sign those that are right, which " +
			"replaces a key or confirms an owner, and withdraw the others:")
	}
	for _, s := range d.NotRenewed {
		if s.Owns == "" {
			p.Line("  sealmq org sign %s KEY", s.Name)
		} else {
			p.Line("  sealmq org title '%s' '%s'", s.Name, s.Owns)
		}
	}
	if len(d.NotRenewed) > 0 {
		p.Line("To confirm those of the present key together, start with: sealmq org adopt")
	}
	if len(d.FormerKey) > 0 {
		p.Line("\n%d service(s) still believe a replaced key of the organisation, such as %s.\nTo change that, %s",
			len(d.FormerKey), d.FormerKey[0], doctor.FollowReplacement)
	} else if len(d.MayLag) > 0 {
		p.Line("\n%d service(s) may still start with the organisation's former key, such as %s.\nTo change that, %s",
			len(d.MayLag), d.MayLag[0], doctor.UpdateCredentials)
	}
	if len(d.EndSoon) > 0 {
		p.Line("\n%d statement(s) expire soon. Renew them with: sealmq renew", len(d.EndSoon))
	}
	if len(d.Unmigrated) > 0 {
		p.Line("\n%d service(s) have a certificate from before signed names, such as %s. Continue with: sealmq org "+
			"init", len(d.Unmigrated), d.Unmigrated[0])
	}
}

// TrustedOrganisation is a scope of names, and the organisation that signs them.
type TrustedOrganisation struct {
	Names       string `json:"names"`
	Key         string `json:"key"`
	Fingerprint string `json:"fingerprint"`
	Since       Time   `json:"since"`
}

// TrustedOrganisations is the result of the "trust org" commands.
type TrustedOrganisations struct {
	Kind  string                `json:"kind"`
	Items []TrustedOrganisation `json:"items"`
}

// TrustedOrganisationsOf describes the scopes that an identity trusts.
func TrustedOrganisationsOf(all []client.Organisation) TrustedOrganisations {
	d := TrustedOrganisations{Kind: "TrustedOrganisationList", Items: []TrustedOrganisation{}}
	for _, o := range all {
		d.Items = append(d.Items,
			TrustedOrganisation{o.Names, hex.EncodeToString(o.Key[:]), envelope.Fingerprint(o.Key), Time(o.Since)})
	}
	return d
}

func (d TrustedOrganisations) Render(p *Page) {
	Tabulate(p, d.Items, "NAMES, ORGANISATION, SINCE", func(o TrustedOrganisation) []string {
		return []string{o.Names, o.Fingerprint, o.Since.String()}
	})
}

// SignedRequests is the result of "id sign --out".
type SignedRequests struct {
	Kind  string          `json:"kind"`
	Items []SignedRequest `json:"items"`
}

// SignedRequest is a certificate that was written to a file.
type SignedRequest struct {
	Name string `json:"name"`
	File string `json:"file"`
}

func (d SignedRequests) Render(p *Page) {
	Tabulate(p, d.Items, "NAME, CERTIFICATE", func(r SignedRequest) []string { return []string{r.Name, r.File} })
}
