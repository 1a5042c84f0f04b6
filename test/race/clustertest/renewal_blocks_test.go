package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
)

// To the CA's machine, an unblock elsewhere looks the same as a node that omits the block.
func TestVanishedBlockIsNotLifted(t *testing.T) { Simulate(t, testVanishedBlockIsNotLifted) }

func testVanishedBlockIsNotLifted(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	caDir := tree.CADir(s.Dir)
	renew := func(arg string) renewal.Item {
		r := renewal.Renewal{CA: caDir, Timeout: time.Minute, Say: t.Logf}
		r.LoadContext = func() (*client.Context, error) {
			return &client.Context{Address: s.Nodes["n1"].Client.Address}, nil
		}
		return Try(r.Run(ctx, []string{arg})).In(t).Items[0]
	}
	time.Sleep(2 * time.Second)
	Try(First(admin.New(s.Admin).Block(ctx, SiteOwner))).In(t)
	if item := renew(SiteOwner); !item.Blocked {
		t.Fatalf("during the block: %+v", item)
	}
	Try(admin.New(s.Admin).Unblock(ctx, SiteOwner)).In(t)
	if item := renew(SiteOwner); item.Renewed || !item.Unconfirmed {
		t.Errorf("after the block has vanished: %+v", item)
	}

	// A node claims that the certificate is retired, and the operator undoes that.
	register := ca.OpenRegister(caDir)
	c := register.Of(SiteOwner)[0]
	Check(t, register.Learn(c.Certificate, true))
	if item := renew(c.Copy); item.Renewed || !item.Unconfirmed {
		t.Errorf("after a false retirement: %+v", item)
	}
	if !renew(c.BlockNote(caDir)).Renewed || !renew(SiteOwner).Renewed {
		t.Error("the confirmation does not last")
	}
}
