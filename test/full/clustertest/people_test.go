package clustertest

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestPersonActsUnderTheirName(t *testing.T) { Simulate(t, testPersonActsUnderTheirName) }

func testPersonActsUnderTheirName(t *testing.T) {
	s, ctx := NewSite(t, 3, 1), t.Context()
	d, operator := s.Desk("web"), admin.New(s.Admin)
	Check(t, d.Note(ctx, &wire.IssuerNote{URL: "https://mq.example.com"}))
	invitation := Try(operator.AddAccount(ctx, "ann", admin.Operator)).In(t)
	if want := "https://mq.example.com/invite#" + invitation.Code; !slices.Equal(invitation.Links, []string{want}) {
		t.Errorf("the links are %q", invitation.Links)
	}
	if d.Account("ann").Invitation != sha256.Sum256([]byte(strings.TrimPrefix(invitation.Code, "ann."))) {
		t.Error("the account lacks the hash of the invitation")
	}
	Try(operator.AddAccount(ctx, "ann", admin.Viewer)).Fails(t, client.CodeExists)
	Try(0, d.StoreAccount("ann", wire.EventSignIn, "early")).Fails(t, client.CodePreconditionFailed)
	Check(t, d.StoreAccount("ann", wire.EventEnrol, "first"))
	Try(0, d.StoreAccount("ann", wire.EventEnrol, "again")).Fails(t, client.CodePreconditionFailed)

	stale := d.Account("ann")
	Check(t, d.StoreAccount("ann", wire.EventSignIn, "second"))
	Try(0, d.Store(ctx, &wire.AccountStore{Name: "ann", ID: stale.ID, Version: stale.Version, Sealed: []byte("x")})).
		Fails(t, client.CodePreconditionFailed)

	ann := s.ConnectAs(d.CertificateOf("ann")).In(t)
	AddGrant(ctx, ann, "*", "send", ">").In(t)
	if got := s.ActsOf("person/ann"); !slices.Equal(got, []string{audit.Enrol, audit.SignIn, audit.GrantAdd}) {
		t.Errorf("the audit log has %q", got)
	}
	conn := s.Leader(t, "operator/admin", 0)
	if a := Retry[*wire.AccountListReply](t, conn, &wire.AccountList{Only: "ann", Limit: 1}).Items[0]; a.Sealed != nil {
		t.Error("an operator gets the sealed credentials")
	}

	Check(t, operator.SetRole(ctx, "ann", admin.Viewer)) // Her connection is open.
	AddGrant(ctx, ann, "a", "send", ">").Fails(t, client.CodePermissionDenied)
	Try(admin.New(ann).AuditLog(ctx, 0, time.Time{})).In(t)

	Try(operator.AddAccount(ctx, "late", admin.Viewer)).In(t)
	s.Outwait(machine.InvitationMillis * time.Millisecond)
	d = s.Desk("web")
	Try(0, d.StoreAccount("late", wire.EventEnrol, "first")).Fails(t, client.CodePreconditionFailed)
}

func TestCertificateOfAPerson(t *testing.T) { Simulate(t, testCertificateOfAPerson) }

func testCertificateOfAPerson(t *testing.T) {
	s := NewSite(t, 1, 1)
	d := s.Desk("web")
	d.Enrol("ann", admin.Viewer)
	who := pki.SignIn{Name: "ann", Account: d.Account("ann").ID}
	s.Admits(SignIn(t, d.CA, who, pki.MaxPersonLifetime), true)
	s.Admits(SignIn(t, d.CA, who, pki.MaxPersonLifetime+time.Minute), false)
	s.Admits(SignIn(t, d.CA, pki.SignIn{Name: "nobody", Account: who.Account}, time.Hour), false)

	short := Try(s.Greet(t, "n1", *SignIn(t, d.CA, who, 5*time.Second))).In(t)
	short.Ended()

	// Address rules apply to the browser, not to the issuer's host.
	s.ChangeAddresses((*admin.Client).AddAddresses, "person/ann", FarAway)
	who.From = netip.MustParseAddr("192.0.2.7")
	s.Admits(SignIn(t, d.CA, who, time.Hour), true)
	who.From = netip.MustParseAddr("198.51.100.7")
	s.Admits(SignIn(t, d.CA, who, time.Hour), false)
}

func TestRestoreDoesNotBringAccessBack(t *testing.T) { Simulate(t, testRestoreDoesNotBringAccessBack) }

func testRestoreDoesNotBringAccessBack(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	d, operator := s.Desk("web"), admin.New(s.Admin)
	for _, name := range []string{"kept", "removed", "reset", "demoted", "replaced"} {
		d.Enrol(name, admin.Operator)
	}
	Try(operator.AddAccount(ctx, "invited", admin.Operator)).In(t)
	certificates := map[string]*tls.Certificate{}
	for _, name := range []string{"kept", "removed", "reset", "demoted", "replaced", "invited"} {
		certificates[name] = d.CertificateOf(name)
	}
	kept := pki.SignIn{Name: "kept", Account: d.Account("kept").ID}
	s.BackUp()
	Check(t, errors.Join(
		d.StoreAccount("kept", wire.EventSignIn, "later"), operator.RemoveAccount(ctx, "removed"),
		Try(operator.ResetAccount(ctx, "reset")).Err, operator.SetRole(ctx, "demoted", admin.Viewer),
		d.StoreAccount("replaced", wire.EventCredentialReplace, "later"),
		d.StoreAccount("invited", wire.EventEnrol, "later"),
	))
	Eventually(t, "the ledger", func() bool { return Try(admin.New(s.Admin).Backups(ctx)).In(t).LedgerShipped == 10 })

	s.Kill()
	next, _ := s.Restore(s.RestoreOptions(1))
	Check(t, next.Start("n1"))
	time.Sleep(5 * time.Second)
	fresh := SignIn(t, next.NewIssuer(t, "web"), kept, time.Hour)
	next.Admits(fresh, false) // A certificate that is newer than the restore must not open the cluster.
	Check(t, next.Stop("n1"))
	next.Open("n1")
	for name, cert := range certificates {
		next.Admits(cert, name == "kept")
	}
	var got []string
	d = next.Desk("web")
	for _, a := range Try(client.Collect(admin.New(next.Admin).Accounts(ctx, admin.AccountFilter{}))).In(t) {
		row := d.Account(a.Name)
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
