package access

import (
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

// Cluster is a connection to a cluster, with what this machine knows about it.
type Cluster struct {
	ops.Env
	Client  *client.Client
	Context *client.Context // a review needs neither this nor Client
	CA      string          // the directory of the CAs or of the organisation, which need not exist
	Key     [32]byte        // the organisation's public key, if the user has named it
}

// state is the access in a cluster. Its titles are those that the cluster stores, that the organisation has signed, and
// that have not expired.
type state struct {
	rules
	organisation
	grantIDs map[Grant]admin.GrantID
	services map[string]*service // a grant alone does not prove that a name is a service

	development bool // the cluster is that of "sealmq dev"

	stored     map[Scope][]*org.Statement // the organisation's titles in the cluster, also expired ones
	registered map[Scope]*org.Statement   // the titles in the register, if the key is here to renew them
}

type service struct {
	mailboxes int
	issued    time.Time // of its newest certificate
	blocked   bool
	onlyHere  bool // only this machine knows it, because it has not connected yet
}

// readState reads the access in the cluster. With mayGuess, it goes by the nodes if nothing proves the organisation's
// key.
func (c Cluster) readState(ctx context.Context, mayGuess bool) (*state, error) {
	ctx, cancel := c.RequestContext(ctx)
	defer cancel()
	cluster := admin.New(c.Client)
	blocks, err := client.Collect(cluster.Blocks(ctx)) // This waits for a quorum, which the next call does not.
	if err != nil {
		return nil, fail.NeedsAdmin(c.Client, err)
	}
	known, err := cluster.Principals(ctx, "") // This fails for a caller that would see only some of the grants.
	if err != nil {
		return nil, fail.NeedsAdmin(c.Client, err)
	}
	s := &state{
		rules: newRules(), grantIDs: map[Grant]admin.GrantID{}, services: map[string]*service{},
		stored: map[Scope][]*org.Statement{}, registered: map[Scope]*org.Statement{},
		development: tree.IsDevelopment(c.CA),
	}
	for g, err := range cluster.Grants(ctx, admin.GrantFilter{}) {
		if err != nil {
			return nil, err
		}
		s.grants[grantOf(g)], s.grantIDs[grantOf(g)] = g.Limits, g.ID
	}
	if err := s.readQuotas(ctx, cluster); err != nil {
		return nil, err
	}
	certificates, err := readCertificates(ctx, cluster)
	if err != nil {
		return nil, err
	}
	statements, err := readStatements(ctx, cluster)
	if err != nil {
		return nil, err
	}
	issued := c.listIssued()
	if s.organisation, err = c.findOrganisation(slices.Concat(certificates, issued), statements, mayGuess); err != nil {
		return nil, err
	}
	if err := s.addTitles(statements); err != nil {
		return nil, err
	}
	s.addServices(known, certificates, statements)
	s.addIssued(issued)
	s.addBlocks(blocks)
	return s, nil
}

// readQuotas adds the owners' own quotas and the default quota from the cluster.
func (s *state) readQuotas(ctx context.Context, cluster *admin.Client) error {
	owners, byDefault, err := cluster.Quotas(ctx, "")
	for _, u := range owners {
		if u.Quota > 0 && !u.Default {
			s.quotas[u.Owner] = u.Quota
		}
	}
	if byDefault > 0 {
		s.quotas[admin.EveryOwner] = byDefault
	}
	return err
}

// readCertificates returns the certificates of services that the cluster stores, unverified.
func readCertificates(ctx context.Context, cluster *admin.Client) (all []*pki.Certificate, _ error) {
	stored, err := cluster.Certificates(ctx)
	for _, der := range stored {
		if c, err := pki.ParseCertificateDER(der); err == nil && c.Name.Role == pki.Service {
			all = append(all, c)
		}
	}
	return all, err
}

// readStatements returns the statements as the nodes report them, unverified.
func readStatements(ctx context.Context, cluster *admin.Client) (all []*org.Statement, _ error) {
	stored, err := cluster.Statements(ctx)
	for _, b := range stored {
		if s, err := org.Parse(b); err == nil {
			all = append(all, s)
		}
	}
	return all, err
}

// listIssued returns the certificates that the CAs on this machine have issued to the services of the cluster.
func (c Cluster) listIssued() (all []*pki.Certificate) {
	issued, _ := ca.Certificates(c.CA) // A file that cannot be read proves no name.
	for _, one := range issued {
		isOwn := c.Context == nil || hex.EncodeToString(one.Name.Cluster[:]) == c.Context.Cluster
		if one.Name.Role == pki.Service && isOwn {
			all = append(all, one.Certificate)
		}
	}
	return all
}

// addTitles adds the titles among statements that the organisation has signed. If its key is here, it adds those of its
// register too.
func (s *state) addTitles(statements []*org.Statement) error {
	for _, title := range statements {
		if title.Kind != org.Title || !s.hasSigned(title) {
			continue
		}
		s.stored[scopeOf(title)] = append(s.stored[scopeOf(title)], title)
		if title.ValidAt(time.Now()) {
			s.titles[scopeOf(title)] = true
		}
	}
	if !s.signer.CanSign() {
		return nil
	}
	registered, err := s.signer.Statements()
	for _, title := range registered {
		if title.Kind == org.Title {
			s.registered[scopeOf(title)] = title
		}
	}
	return err
}

// holdsTitle reports whether a title is in force, and will be renewed as far as this machine can tell.
func (s *state) holdsTitle(title Scope) bool {
	return s.titles[title] && (!s.signer.CanSign() || s.registered[title] != nil)
}

// listAllTitles returns the titles that are in force, and those that a renewal would bring back.
func (s *state) listAllTitles() []Scope {
	all := slices.AppendSeq(s.listTitles(), maps.Keys(s.registered))
	slices.SortFunc(all, compareScopes)
	return slices.Compact(all)
}

// addService returns the entry for a service, which it creates if necessary, and keeps the newest time at which it got
// a certificate.
func (s *state) addService(name string, issued time.Time) *service {
	if s.services[name] == nil {
		s.services[name] = new(service)
	}
	if issued.After(s.services[name].issued) {
		s.services[name].issued = issued
	}
	return s.services[name]
}

// addServices adds the services that the cluster knows by a certificate, a mailbox or a signed name.
func (s *state) addServices(known *admin.Principals, certificates []*pki.Certificate, statements []*org.Statement) {
	for name, p := range known.ByName {
		for _, c := range p.Certificates {
			s.addService(name, c.Issued)
		}
		if p.Mailboxes > 0 {
			s.addService(name, time.Time{}).mailboxes = p.Mailboxes
		}
	}
	for _, c := range certificates {
		s.addService(c.Name.ID, c.Issued)
	}
	for _, signed := range statements {
		if signed.Kind == org.Name {
			s.addService(signed.Subject, time.Time{})
		}
	}
	maps.DeleteFunc(s.services, func(name string, _ *service) bool { return !isServiceName(name) })
}

// addIssued adds the services to which this machine has issued certificates, and marks those that the cluster does not
// know.
func (s *state) addIssued(certificates []*pki.Certificate) {
	for _, c := range certificates {
		if s.services[c.Name.ID] == nil {
			s.services[c.Name.ID] = &service{onlyHere: true}
		}
		s.addService(c.Name.ID, c.Issued)
	}
}

// addBlocks marks the services whose newest certificate is older than their block.
func (s *state) addBlocks(blocks []admin.Block) {
	for _, b := range blocks {
		if isServiceName(b.Principal) {
			blocked := s.addService(b.Principal, time.Time{})
			blocked.blocked = blocked.issued.Before(b.Before)
		}
	}
}

func isServiceName(name string) bool { return !isPattern(name) && checkSubject(name) == nil }

// listUncovered returns the services that can connect, and that neither are nor match one of the subjects.
func (s *state) listUncovered(subjects map[string]bool) (names []string) {
	patterns := slices.DeleteFunc(slices.Collect(maps.Keys(subjects)), isServiceName)
	for _, name := range slices.Sorted(maps.Keys(s.services)) {
		matches := func(pattern string) bool { return wire.Matches(pattern, name) }
		if found := s.services[name]; !found.blocked && !found.onlyHere && !subjects[name] &&
			!slices.ContainsFunc(patterns, matches) {
			names = append(names, name)
		}
	}
	return names
}
