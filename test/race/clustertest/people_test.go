package clustertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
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
