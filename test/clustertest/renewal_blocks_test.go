package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/renewal"
)

// To the CA's machine, an unblock elsewhere looks the same as a node that omits the block.
func TestVanishedBlockIsNotLifted(t *testing.T) { simulate(t, testVanishedBlockIsNotLifted) }

func testVanishedBlockIsNotLifted(t *testing.T) {
	s, ctx := newSite(t, 1, 1), t.Context()
	ca := local.CADir(s.dir)
	renew := func(arg string) renewal.Item {
		r := renewal.Renewal{CA: ca, Timeout: time.Minute, Say: t.Logf, LoadContext: func() (*client.Context, error) {
			return &client.Context{Address: s.nodes["n1"].Client.Address}, nil
		}}
		return try(r.Run(ctx, []string{arg})).in(t).Items[0]
	}
	time.Sleep(2 * time.Second)
	try(first(s.admin.Block(ctx, siteOwner))).in(t)
	if item := renew(siteOwner); !item.Blocked {
		t.Fatalf("during the block: %+v", item)
	}
	try(s.admin.Unblock(ctx, siteOwner)).in(t)
	if item := renew(siteOwner); item.Renewed || !item.Unconfirmed {
		t.Errorf("after the block has vanished: %+v", item)
	}

	// A node claims that the certificate is retired, and the operator undoes that.
	register := local.OpenRegister(ca)
	c := register.Of(siteOwner)[0]
	check(t, register.Learn(c.Certificate, true))
	if item := renew(c.Copy); item.Renewed || !item.Unconfirmed {
		t.Errorf("after a false retirement: %+v", item)
	}
	if !renew(c.BlockNote(ca)).Renewed || !renew(siteOwner).Renewed {
		t.Error("the confirmation does not last")
	}
}
