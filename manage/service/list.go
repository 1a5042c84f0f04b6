package service

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// survey is what the cluster and the CAs know about services.
type survey struct {
	principals   map[string]*admin.Principal
	blocks       map[string]time.Time
	certificates map[string]*pki.Certificate // the newest of each name
	grants       []admin.Grant
	titles       []*org.Statement
}

// readBlocks returns the time of each principal's block. It waits for a quorum, so call it before
// [admin.Client.Principals], which asks each node only once.
func (o Operator) readBlocks(ctx context.Context) (map[string]time.Time, error) {
	before := map[string]time.Time{}
	for b, err := range admin.New(o.Client).Blocks(ctx) {
		if err != nil {
			return nil, fail.NeedsAdmin(o.Client, err)
		}
		before[b.Principal] = b.Before
	}
	return before, nil
}

// surveyServices collects the services, with their blocks, certificates, grants and titles, from the cluster and the CA
// directory.
func (o Operator) surveyServices(ctx context.Context) (*survey, error) {
	blocks, err := o.readBlocks(ctx)
	if err != nil {
		return nil, err
	}
	known, err := admin.New(o.Client).Principals(ctx, "")
	if err != nil {
		return nil, fail.NeedsAdmin(o.Client, err)
	}
	s := &survey{principals: known.ByName, blocks: blocks, certificates: map[string]*pki.Certificate{}}
	if s.grants, err = client.Collect(admin.New(o.Client).Grants(ctx, admin.GrantFilter{})); err != nil {
		return nil, err
	}
	if err := s.readCertificatesAndStatements(ctx, admin.New(o.Client)); err != nil {
		return nil, err
	}
	for _, c := range ca.OpenRegister(o.CA).All() {
		if !c.Retired && clusterID(c.Name.Cluster) == o.Context.Cluster {
			s.addCertificate(c.Certificate)
		}
	}
	maps.DeleteFunc(s.principals, func(name string, _ *admin.Principal) bool { return pki.CheckID(name) != nil })
	return s, nil
}

// readCertificatesAndStatements adds the certificates and the statements that the cluster stores.
func (s *survey) readCertificatesAndStatements(ctx context.Context, cluster *admin.Client) error {
	certificates, err := cluster.Certificates(ctx)
	if err != nil {
		return err
	}
	for _, der := range certificates {
		if c, err := pki.ParseCertificateDER(der); err == nil {
			s.addCertificate(c)
		}
	}
	statements, err := cluster.Statements(ctx)
	for _, b := range statements {
		if statement, err := org.Parse(b); err == nil && statement.Kind == org.Title {
			s.titles = append(s.titles, statement)
		} else if err == nil {
			s.addName(statement.Subject)
		}
	}
	return err
}

// addName adds an empty principal for a name, unless the survey has one.
func (s *survey) addName(name string) {
	if s.principals[name] == nil {
		s.principals[name] = &admin.Principal{Name: name}
	}
}

// addCertificate adds a certificate's principal, and keeps the certificate if it is the newest of that name.
func (s *survey) addCertificate(c *pki.Certificate) {
	name := c.Name.Principal()
	s.addName(name)
	if newest := s.certificates[name]; newest == nil || c.Issued.After(newest.Issued) {
		s.certificates[name] = c
	}
}

// describeService returns the state, the permissions and the titles of a service that the survey has.
func (s *survey) describeService(name string) api.Service {
	p := s.principals[name]
	d := api.Service{Name: name, State: "active", Mailboxes: p.Mailboxes, Owns: []string{}, Sends: []string{},
		Titles: []string{}, Grants: []api.Grant{}}
	var issued time.Time
	if c := s.certificates[name]; c != nil {
		issued, d.CertificateUntil = c.Issued, api.Time(c.Until)
		if time.Now().After(c.Until) {
			d.State = "expired"
		}
	}
	for _, c := range p.Certificates {
		d.Connections += c.Connections
		if c.Issued.After(issued) {
			issued = c.Issued
		}
	}
	if issued.Before(s.blocks[name]) {
		d.State = "blocked"
	}
	for _, g := range s.grants {
		if g.Subject != name && !wire.Matches(g.Subject, name) {
			continue
		}
		d.Grants = append(d.Grants, api.GrantOf("", g))
		actions, _ := wire.ParseActions(strings.Join(g.Actions, ","))
		if org.CreatesMailboxes(actions) {
			d.Owns = append(d.Owns, g.Resource)
		}
		if actions&wire.ActionSend != 0 {
			d.Sends = append(d.Sends, g.Resource)
		}
	}
	for _, t := range s.titles {
		if wire.Matches(t.Subject, name) && time.Now().Before(t.Until) {
			d.Titles = append(d.Titles, t.Resource)
		}
	}
	for _, patterns := range []*[]string{&d.Owns, &d.Sends, &d.Titles} {
		slices.Sort(*patterns)
		*patterns = slices.Compact(*patterns)
	}
	return d
}

// List describes all services, however they were created.
func (o Operator) List(ctx context.Context) (api.ServiceList, error) {
	d := api.ServiceList{Kind: "ServiceList", Items: []api.Service{}}
	s, err := o.surveyServices(ctx)
	if err != nil {
		return d, err
	}
	for _, name := range slices.Sorted(maps.Keys(s.principals)) {
		d.Items = append(d.Items, s.describeService(name))
	}
	return d, nil
}

// Show describes one service.
func (o Operator) Show(ctx context.Context, name string) (d api.Service, err error) {
	s, err := o.surveyServices(ctx)
	if err != nil {
		return d, err
	}
	if s.principals[name] == nil {
		return d, fail.NotFound("sealmq service ls lists the services", "there is no service %q", name)
	}
	d = s.describeService(name)
	d.Kind = "Service"
	return d, nil
}
