package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
)

func TestExpiringNameIsReported(t *testing.T) { Simulate(t, testExpiringNameIsReported) }

func testExpiringNameIsReported(t *testing.T) {
	p, ctx := NewPatient(t, 1, func(*broker.Options) {}), t.Context()
	signer := Try(ca.OpenOrganisation(tree.CADir(p.Dir))).In(t)
	shop := p.Connect("shop", pki.Service)
	Check(t, harness.Grant(ctx, p.Admin, p.Dir, "shop", "manage", "shop"))
	Try(shop.CreateMailbox(ctx, "shop")).In(t)
	p.Finds(NothingFound)
	time.Sleep(time.Second)
	name := Try(signer.SignName("shop", Try(signer.Name("shop")).In(t).Key, 90*time.Second)).In(t)
	Check(t, admin.New(p.Admin).PutStatements(ctx, ca.Encode(name)))

	time.Sleep(61 * time.Second)
	p.Finds("signed_names_end_soon.*such as shop", "mailboxes_in_trouble signature_ending")
	p.Reports("sealmq_services", "signature_ending", 1)
	facts := doctor.NewFacts()
	if facts.AskCluster(ctx, p.Admin); doctor.Diagnose(facts)[0].Severity != doctor.Problem {
		t.Errorf("the last days of a name are no problem: %+v", doctor.Diagnose(facts))
	}
	p.Reports("sealmq_mailboxes", "signature_ending", 1)
	if own := Try(doctor.CheckOwnName(ctx, shop)).In(t); !own.Ends.Equal(name.Until) {
		t.Errorf("the service finds %+v", own)
	}
	time.Sleep(30 * time.Second)
	p.Finds("names_unsigned.*such as shop", "mailboxes_in_trouble unsigned.*was signed only until")
	p.Reports("sealmq_services", "unsigned", 1)
	p.Reports("sealmq_mailboxes", "unsigned", 1)
	if own := Try(doctor.CheckOwnName(ctx, shop)).In(t); own.Refused == nil {
		t.Error("the service does not find that its name has expired")
	}
}

func TestLostVotersDegrade(t *testing.T) { Simulate(t, testLostVotersDegrade) }

func testLostVotersDegrade(t *testing.T) {
	f, ctx := newFleet(t, 3), t.Context()
	becomes := func(health string, lost int) {
		t.Helper()
		Eventually(t, "the health "+health, func() bool {
			s := Try(f.ops.Status(ctx)).In(t)
			return s.Health == health && s.Groups[1].LostVoters == lost &&
				f.Node("n1").Metric("sealmq_group_voters_lost", "1") == float64(lost)
		})
	}
	f.down("n3")
	Eventually(t, "n3 to count as dead", func() bool { return f.ops.ForceOutNode(ctx, "n3") == nil })
	f.reaches("n1 n2")
	becomes(admin.HealthDegraded, 1)
	Check(t, f.ops.AcceptVoters(ctx, 2))
	becomes(admin.HealthOK, 0)
	Check(t, f.ops.AcceptVoters(ctx, 3))
	becomes(admin.HealthDegraded, 1)
	f.add("n4")
	f.reaches("n1 n2 n4")
	becomes(admin.HealthOK, 0)
}
