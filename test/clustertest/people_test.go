package clustertest

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// newIssuer returns an issuer with a new certificate.
func (c *cluster) newIssuer(t *testing.T, name string) *pki.Issuer {
	dir, ca := tempDir(t), local.CADir(c.dir)
	check(t, local.Issue(ca, dir, name, local.Issuer, 0))
	return try(pki.NewIssuer(try(pki.LoadCredentials(pki.Files{
		Cert: filepath.Join(dir, "client.crt"), Key: filepath.Join(dir, "client.key"),
		CAs: []string{pki.CertFile(ca, pki.Client)},
	})).in(t))).in(t)
}

func signIn(t *testing.T, by *pki.Issuer, who pki.SignIn, lifetime time.Duration) *tls.Certificate {
	key := try(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)).in(t)
	return &tls.Certificate{Certificate: try(by.Issue(who, &key.PublicKey, lifetime)).in(t), PrivateKey: key}
}

// desk does for a site what sealmq-web does.
type desk struct {
	*site
	issuer *pki.Issuer
	admin.Issuer
}

func (s *site) desk(name string) *desk {
	d := &desk{site: s, issuer: s.newIssuer(s.t, name)}
	d.Issuer = admin.New(s.connectAs(d.issuer.Certificate()).in(s.t)).Issuer()
	return d
}

func (s *site) connectAs(cert *tls.Certificate) got[*client.Client] {
	o := client.Options{
		Cluster: hex.EncodeToString(s.id[:]), CA: s.roots, Certificate: cert, Nodes: map[string]string{},
	}
	for name, node := range s.nodes {
		o.Nodes[name] = node.Client.Address
	}
	c, err := client.Connect(s.t.Context(), o)
	if err == nil {
		s.t.Cleanup(func() { c.Close() })
	}
	return try(c, err)
}

func (d *desk) account(name string) wire.Account {
	d.t.Helper()
	return try(d.Accounts(d.t.Context(), &wire.AccountList{Only: name, Limit: 1})).in(d.t).Items[0]
}

func (d *desk) store(name string, event wire.AccountEvent, sealed string) error {
	a := d.account(name)
	return d.Store(d.t.Context(), &wire.AccountStore{
		Name: name, ID: a.ID, Version: a.Version, Event: event, Method: wire.MethodPasskey, Methods: wire.MethodPasskey,
		Sealed: []byte(sealed),
	})
}

func (d *desk) enrol(name string, role admin.Role) {
	try(admin.New(d.admin).AddAccount(d.t.Context(), name, role)).in(d.t)
	check(d.t, d.store(name, wire.EventEnrol, "first"))
}

func (d *desk) certificateOf(name string) *tls.Certificate {
	return signIn(d.t, d.issuer, pki.SignIn{Name: name, Account: d.account(name).ID}, time.Hour)
}

// admits fails the test unless all nodes accept a certificate, or all refuse it.
func (s *site) admits(cert *tls.Certificate, want bool) {
	s.t.Helper()
	for _, node := range s.up() {
		if conn, answer := s.greet(s.t, node, *cert); (answer == nil) != want {
			s.t.Errorf("%s: want admitted = %v, came %v", node, want, answer)
		} else if want {
			conn.close()
		}
	}
}

// greet says hello with the certificate of a person or an issuer.
func (c *cluster) greet(t *testing.T, node string, cert tls.Certificate) (*testConn, error) {
	raw, err := dialTLS(c.nodes[node].Client.Address, c.tlsConfig(cert))
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { raw.Close() })
	conn := newTestConn(t, raw)
	answer, err := conn.tryCall(&wire.Hello{MinVersion: 1, MaxVersion: 1})
	if f, refused := answer.(*wire.Failure); refused {
		err = errors.New(f.Detail)
	}
	return conn, err
}

func (s *site) actsOf(principal string) (acts []string) {
	for _, e := range try(s.admin.AuditLog(s.t.Context(), 0, time.Time{})).in(s.t).Events {
		if e.By == principal {
			acts = append(acts, e.Act)
		}
	}
	return acts
}

func TestPersonActsUnderTheirName(t *testing.T) { simulate(t, testPersonActsUnderTheirName) }

func testPersonActsUnderTheirName(t *testing.T) {
	testkit.NotInShortRace(t)
	s, ctx := newSite(t, 3, 1), t.Context()
	d, operator := s.desk("web"), admin.New(s.admin)
	check(t, d.Note(ctx, &wire.IssuerNote{URL: "https://mq.example.com"}))
	invitation := try(operator.AddAccount(ctx, "ann", admin.Operator)).in(t)
	if want := "https://mq.example.com/invite#" + invitation.Code; !slices.Equal(invitation.Links, []string{want}) {
		t.Errorf("the links are %q", invitation.Links)
	}
	if d.account("ann").Invitation != sha256.Sum256([]byte(strings.TrimPrefix(invitation.Code, "ann."))) {
		t.Error("the account lacks the hash of the invitation")
	}
	try(operator.AddAccount(ctx, "ann", admin.Viewer)).fails(t, client.CodeExists)
	try(0, d.store("ann", wire.EventSignIn, "early")).fails(t, client.CodePreconditionFailed)
	check(t, d.store("ann", wire.EventEnrol, "first"))
	try(0, d.store("ann", wire.EventEnrol, "again")).fails(t, client.CodePreconditionFailed)

	stale := d.account("ann")
	check(t, d.store("ann", wire.EventSignIn, "second"))
	try(0, d.Store(ctx, &wire.AccountStore{Name: "ann", ID: stale.ID, Version: stale.Version, Sealed: []byte("x")})).
		fails(t, client.CodePreconditionFailed)

	ann := s.connectAs(d.certificateOf("ann")).in(t)
	addGrant(ctx, ann, "*", "send", ">").in(t)
	if got := s.actsOf("person/ann"); !slices.Equal(got, []string{audit.Enrol, audit.SignIn, audit.GrantAdd}) {
		t.Errorf("the audit log has %q", got)
	}
	conn := s.leader(t, "operator/admin", 0)
	if a := retry[*wire.AccountListReply](t, conn, &wire.AccountList{Only: "ann", Limit: 1}).Items[0]; a.Sealed != nil {
		t.Error("an operator gets the sealed credentials")
	}

	check(t, operator.SetRole(ctx, "ann", admin.Viewer)) // Her connection is open.
	addGrant(ctx, ann, "a", "send", ">").fails(t, client.CodePermissionDenied)
	try(ann.AuditLog(ctx, 0, time.Time{})).in(t)

	try(operator.AddAccount(ctx, "late", admin.Viewer)).in(t)
	s.outwait(machine.InvitationMillis * time.Millisecond)
	d = s.desk("web")
	try(0, d.store("late", wire.EventEnrol, "first")).fails(t, client.CodePreconditionFailed)
}

func first[A, B any](a A, _ B, err error) (A, error) { return a, err }

func addGrant(ctx context.Context, c *client.Client, subject, actions, resource string) got[client.Grant] {
	return try(first(c.EnsureGrant(ctx, client.GrantSpec{Subject: subject, Actions: actions, Resource: resource})))
}

// outwait lets time pass while the nodes are stopped, which costs less.
func (s *site) outwait(d time.Duration) {
	nodes := s.up()
	check(s.t, s.stop(nodes...))
	s.admin.Close()
	s.owner.Close()
	time.Sleep(d)
	check(s.t, s.start(nodes...))
	s.admin, s.owner = s.connect("admin", local.Operator), s.connect(siteOwner, local.Service)
	check(s.t, admin.New(s.admin).ConfirmClock(s.t.Context()))
}

func TestAccessOfAPersonEnds(t *testing.T) {
	for name, end := range map[string]func(context.Context, *admin.Client) error{
		"removed": func(ctx context.Context, c *admin.Client) error { return c.RemoveAccount(ctx, "ann") },
		"reset":   func(ctx context.Context, c *admin.Client) error { return try(c.ResetAccount(ctx, "ann")).err },
		"removed and added": func(ctx context.Context, c *admin.Client) error {
			return errors.Join(c.RemoveAccount(ctx, "ann"), try(c.AddAccount(ctx, "ann", admin.Operator)).err)
		},
		"blocked": func(ctx context.Context, c *admin.Client) error {
			return try(first(c.Block(ctx, "person/ann"))).err
		},
		"issuer blocked": func(ctx context.Context, c *admin.Client) error {
			return try(first(c.Block(ctx, "issuer/web"))).err
		},
		"tied to an address": func(ctx context.Context, c *admin.Client) error {
			return try(first(c.AddAddresses(ctx, changeOf("person/ann", farAway)))).err
		},
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			s := newSite(t, 3, 1)
			d := s.desk("web")
			d.enrol("ann", admin.Operator)
			who := pki.SignIn{Name: "ann", Account: d.account("ann").ID}
			before := signIn(t, d.issuer, who, time.Hour)
			open := try(s.greet(t, "n2", *before)).in(t)
			check(t, end(t.Context(), admin.New(s.admin)))
			began := time.Now()
			if open.ended(); time.Since(began) > 3*time.Second {
				t.Errorf("the connection has lasted for %v", time.Since(began))
			}
			time.Sleep(time.Minute)
			s.admits(before, false)
			s.admits(signIn(t, d.issuer, who, time.Hour), false)
		})
	}
}

func TestCertificateOfAPerson(t *testing.T) { simulate(t, testCertificateOfAPerson) }

func testCertificateOfAPerson(t *testing.T) {
	testkit.NotInShortRace(t)
	s := newSite(t, 1, 1)
	d := s.desk("web")
	d.enrol("ann", admin.Viewer)
	who := pki.SignIn{Name: "ann", Account: d.account("ann").ID}
	s.admits(signIn(t, d.issuer, who, pki.MaxPersonLifetime), true)
	s.admits(signIn(t, d.issuer, who, pki.MaxPersonLifetime+time.Minute), false)
	s.admits(signIn(t, d.issuer, pki.SignIn{Name: "nobody", Account: who.Account}, time.Hour), false)

	short := try(s.greet(t, "n1", *signIn(t, d.issuer, who, 5*time.Second))).in(t)
	short.ended()

	// Address rules apply to the browser, not to the issuer's host.
	s.changeAddresses((*admin.Client).AddAddresses, "person/ann", farAway)
	who.From = netip.MustParseAddr("192.0.2.7")
	s.admits(signIn(t, d.issuer, who, time.Hour), true)
	who.From = netip.MustParseAddr("198.51.100.7")
	s.admits(signIn(t, d.issuer, who, time.Hour), false)
}

func TestRestoreDoesNotBringAccessBack(t *testing.T) { simulate(t, testRestoreDoesNotBringAccessBack) }

func testRestoreDoesNotBringAccessBack(t *testing.T) {
	testkit.NotInShortRace(t)
	s, ctx := newSite(t, 1, 1), t.Context()
	d, operator := s.desk("web"), admin.New(s.admin)
	for _, name := range []string{"kept", "removed", "reset", "demoted", "replaced"} {
		d.enrol(name, admin.Operator)
	}
	try(operator.AddAccount(ctx, "invited", admin.Operator)).in(t)
	certificates := map[string]*tls.Certificate{}
	for _, name := range []string{"kept", "removed", "reset", "demoted", "replaced", "invited"} {
		certificates[name] = d.certificateOf(name)
	}
	kept := pki.SignIn{Name: "kept", Account: d.account("kept").ID}
	s.backUp()
	check(t, errors.Join(
		d.store("kept", wire.EventSignIn, "later"), operator.RemoveAccount(ctx, "removed"),
		try(operator.ResetAccount(ctx, "reset")).err, operator.SetRole(ctx, "demoted", admin.Viewer),
		d.store("replaced", wire.EventCredentialReplace, "later"), d.store("invited", wire.EventEnrol, "later"),
	))
	eventually(t, "the ledger", func() bool { return try(s.admin.Backups(ctx)).in(t).LedgerShipped == 10 })

	s.kill()
	next, _ := s.restore(s.restoreOptions(1))
	check(t, next.start("n1"))
	time.Sleep(5 * time.Second)
	fresh := signIn(t, next.newIssuer(t, "web"), kept, time.Hour)
	next.admits(fresh, false) // A certificate that is newer than the restore must not open the cluster.
	check(t, next.stop("n1"))
	next.open("n1")
	for name, cert := range certificates {
		next.admits(cert, name == "kept")
	}
	var got []string
	d = next.desk("web")
	for _, a := range try(client.Collect(admin.New(next.admin).Accounts(ctx, admin.AccountFilter{}))).in(t) {
		row := d.account(a.Name)
		got = append(got, fmt.Sprintf("%s %s %q %v", a.Name, a.Role, row.Sealed, row.Invitation != [32]byte{}))
	}
	want := []string{
		`demoted viewer "" false`, `invited operator "" false`, `kept operator "first" false`,
		`replaced operator "" false`, `reset operator "" false`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("the accounts are %q", got)
	}
}

func TestLevel3HasNoAccountsQuotasOrAccessRecords(t *testing.T) {
	simulate(t, testLevel3HasNoAccountsQuotasOrAccessRecords)
}

func testLevel3HasNoAccountsQuotasOrAccessRecords(t *testing.T) {
	s, ctx := newSite(t, 1, 1, func(o *broker.Options) { o.Testing.Level = 3 }), t.Context()
	s.create("box")
	operator := admin.New(s.admin)
	for i, err := range []error{
		try(operator.AddAccount(ctx, "ann", admin.Viewer)).err,
		s.desk("web").Note(ctx, &wire.IssuerNote{URL: "https://mq.example.com"}),
		operator.SetQuota(ctx, siteOwner, 1),
		operator.ForgetCertificates(ctx, siteOwner),
		try(operator.Metadata(ctx, admin.MetadataQuery{Principal: siteOwner})).err,
		try(operator.AccessRecords(ctx, 1, 0, time.Time{})).err,
		try(s.owner.SetMailbox(ctx, "box", client.AuditSetting(true))).err,
		try(s.owner.CreateMailbox(ctx, "new", client.With(client.AuditSetting(true)))).err,
	} {
		if !errors.Is(err, client.CodeUnsupported) {
			t.Errorf("request %d: %v", i, err)
		}
	}
}
