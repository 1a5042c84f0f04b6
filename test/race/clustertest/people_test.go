package clustertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestAccessOfAPersonEnds(t *testing.T) {
	for name, end := range map[string]func(context.Context, *admin.Client) error{
		"removed": func(ctx context.Context, c *admin.Client) error { return c.RemoveAccount(ctx, "ann") },
		"reset":   func(ctx context.Context, c *admin.Client) error { return Try(c.ResetAccount(ctx, "ann")).Err },
		"removed and added": func(ctx context.Context, c *admin.Client) error {
			return errors.Join(c.RemoveAccount(ctx, "ann"), Try(c.AddAccount(ctx, "ann", admin.Operator)).Err)
		},
		"blocked": func(ctx context.Context, c *admin.Client) error {
			return Try(First(c.Block(ctx, "person/ann"))).Err
		},
		"issuer blocked": func(ctx context.Context, c *admin.Client) error {
			return Try(First(c.Block(ctx, "issuer/web"))).Err
		},
		"tied to an address": func(ctx context.Context, c *admin.Client) error {
			return Try(First(c.AddAddresses(ctx, ChangeOf("person/ann", FarAway)))).Err
		},
	} {
		SimulateSubtest(t, name, func(t *testing.T) {
			s := NewSite(t, 3, 1)
			d := s.Desk("web")
			d.Enrol("ann", admin.Operator)
			who := pki.SignIn{Name: "ann", Account: d.Account("ann").ID}
			before := SignIn(t, d.CA, who, time.Hour)
			open := Try(s.Greet(t, "n2", *before)).In(t)
			Check(t, end(t.Context(), admin.New(s.Admin)))
			began := time.Now()
			if open.Ended(); time.Since(began) > 3*time.Second {
				t.Errorf("the connection has lasted for %v", time.Since(began))
			}
			time.Sleep(time.Minute)
			s.Admits(before, false)
			s.Admits(SignIn(t, d.CA, who, time.Hour), false)
		})
	}
}

func TestLevel3HasNoAccountsQuotasOrAccessRecords(t *testing.T) {
	Simulate(t, testLevel3HasNoAccountsQuotasOrAccessRecords)
}

func testLevel3HasNoAccountsQuotasOrAccessRecords(t *testing.T) {
	s, ctx := NewSite(t, 1, 1, func(o *broker.Options) { o.Testing.Level = 3 }), t.Context()
	s.Create("box")
	operator := admin.New(s.Admin)
	for i, err := range []error{
		Try(operator.AddAccount(ctx, "ann", admin.Viewer)).Err,
		s.Desk("web").Note(ctx, &wire.IssuerNote{URL: "https://mq.example.com"}),
		operator.SetQuota(ctx, SiteOwner, 1),
		operator.ForgetCertificates(ctx, SiteOwner),
		Try(operator.Metadata(ctx, admin.MetadataQuery{Principal: SiteOwner})).Err,
		Try(operator.AccessRecords(ctx, 1, 0, time.Time{})).Err,
		Try(s.Owner.SetMailbox(ctx, "box", client.AuditSetting(true))).Err,
		Try(s.Owner.CreateMailbox(ctx, "new", client.With(client.AuditSetting(true)))).Err,
	} {
		if !errors.Is(err, client.CodeUnsupported) {
			t.Errorf("request %d: %v", i, err)
		}
	}
}
