package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit"
)

func (p *patient) reports(metric, label string, want float64) {
	p.t.Helper()
	eventually(p.t, metric+" of "+label, func() bool {
		time.Sleep(time.Second)
		return p.node("n1").Metric(metric, label) == want
	})
}

func TestExpiringNameIsReported(t *testing.T) { simulate(t, testExpiringNameIsReported) }

func testExpiringNameIsReported(t *testing.T) {
	testkit.NotInShortRace(t)
	p, ctx := newPatient(t, 1, func(*broker.Options) {}), t.Context()
	signer := try(local.OpenOrganisation(local.CADir(p.dir))).in(t)
	check(t, signer.Enforce())
	shop := p.connect("shop", local.Service)
	check(t, harness.Grant(ctx, p.admin, p.dir, "shop", "manage", "shop"))
	try(shop.CreateMailbox(ctx, "shop")).in(t)
	p.finds(nothingFound)
	time.Sleep(time.Second)
	name := try(signer.SignName("shop", try(signer.Name("shop")).in(t).Key, 90*time.Second)).in(t)
	check(t, admin.New(p.admin).PutStatements(ctx, local.Encode(name)))

	time.Sleep(61 * time.Second)
	p.finds("signed_names_end_soon.*such as shop", "mailboxes_in_trouble signature_ending")
	p.reports("sealmq_services", "signature_ending", 1)
	p.reports("sealmq_mailboxes", "signature_ending", 1)
	if own := try(doctor.CheckOwnName(ctx, shop)).in(t); !own.Ends.Equal(name.Until) {
		t.Errorf("the service finds %+v", own)
	}
	time.Sleep(30 * time.Second)
	p.finds("names_unsigned.*such as shop", "mailboxes_in_trouble unsigned.*was signed only until")
	p.reports("sealmq_services", "unsigned", 1)
	p.reports("sealmq_mailboxes", "unsigned", 1)
	if own := try(doctor.CheckOwnName(ctx, shop)).in(t); own.Refused == nil {
		t.Error("the service does not find that its name has expired")
	}
}

func TestLostVotersDegrade(t *testing.T) { simulate(t, testLostVotersDegrade) }

func testLostVotersDegrade(t *testing.T) {
	testkit.NotInShortRace(t)
	f, ctx := newFleet(t, 3), t.Context()
	becomes := func(health string, lost int) {
		t.Helper()
		eventually(t, "the health "+health, func() bool {
			s := try(f.ops.Status(ctx)).in(t)
			return s.Health == health && s.Groups[1].LostVoters == lost &&
				f.node("n1").Metric("sealmq_group_voters_lost", "1") == float64(lost)
		})
	}
	f.down("n3")
	eventually(t, "n3 to count as dead", func() bool { return f.ops.ForceOutNode(ctx, "n3") == nil })
	f.reaches("n1 n2")
	becomes(client.HealthDegraded, 1)
	check(t, f.ops.AcceptVoters(ctx, 2))
	becomes(client.HealthOK, 0)
	check(t, f.ops.AcceptVoters(ctx, 3))
	becomes(client.HealthDegraded, 1)
	f.add("n4")
	f.reaches("n1 n2 n4")
	becomes(client.HealthOK, 0)
}
