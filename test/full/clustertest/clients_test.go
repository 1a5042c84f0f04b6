package clustertest

import (
	"context"
	"crypto/x509"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
)

// An idle client outlasts its nodes, forgets them, and finds a node that has moved after a restart. The certificates of
// that node follow, although the operator's context has only one of the other nodes.
func TestClientsFollowTheNodes(t *testing.T) { Simulate(t, testClientsFollowTheNodes) }

func testClientsFollowTheNodes(t *testing.T) {
	f := newFleet(t, 3, func(o *broker.Options) { o.Testing.CertificatesLook = time.Second })
	f.stopLoad()
	d, removed := new(Dialer), f.Nodes["n2"].Client.Address
	d.Reset("")
	old := f.ContextWith("", map[string]string{"n1": f.Nodes["n1"].Client.Address}, d)
	c := f.ConnectWith(old)
	f.add("n4", "n5", "n6")
	f.remove("n2")
	f.remove("n3")
	admin.New(c).Status(t.Context()) // the owner may not read the status, but the client asks for the nodes first
	f.remove("n1")
	f.reaches("n4 n5 n6")
	Try(c.Send(t.Context(), "load.more", nil)).In(t)

	// While all nodes are down, the client tries every address that it knows.
	Check(t, f.Stop("n4", "n5", "n6"))
	d.Reset("")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if _, err := c.Send(ctx, "load.more", nil); err == nil {
		t.Fatal("a send without nodes has succeeded")
	}
	if dialed := d.Reset(""); slices.Contains(dialed, removed) || len(dialed) != 4 {
		t.Errorf("the client has dialed %v; n2 was at %s", dialed, removed)
	}
	c.Close()

	stale := f.ContextWith("", map[string]string{
		"n4": f.Nodes["n4"].Client.Address, "n5": f.Nodes["n5"].Client.Address, "n6": f.Nodes["n6"].Client.Address,
	}, d)
	o, to := f.Nodes["n6"], NewMember("n6")
	o.Members = slices.Clone(o.Members)
	o.Members[slices.IndexFunc(o.Members, func(m broker.Member) bool { return m.Node == "n6" })] = to
	o.Client.Address, o.Peer.Address = to.Client, to.Peer
	f.Nodes["n6"] = o
	Check(t, f.Start("n4", "n5", "n6"))
	f.ConnectWith(old).Close() // only the saved nodes exist
	f.ForgetSavedNodes()
	Eventually(t, "the new address in nodes.toml", func() bool {
		f.ConnectWith(stale).Close()
		text, _ := files.ReadFile(filepath.Join(f.IDs, SiteOwner, "nodes.toml"))
		return strings.Contains(string(text), to.Client)
	})

	follower := "n4"
	if f.LeaderOf(t, 0) == follower {
		follower = "n5"
	}
	for _, hosts := range [][]string{{HostOf(o)}, nil} { // a later renewal keeps the host
		before := Try(pki.ReadCertificate(o.Client.TLS.Cert)).In(t)
		time.Sleep(time.Second) // a renewal must expire later
		r := renewal.Renewal{
			CA: tree.CADir(f.Dir), Hosts: hosts, Timeout: time.Minute, Say: t.Logf,
			LoadContext: func() (*client.Context, error) {
				return &client.Context{Address: f.Nodes[follower].Client.Address}, nil
			},
		}
		if report := Try(r.Run(t.Context(), []string{"n6"})).In(t); len(report.Failed) > 0 {
			t.Fatal(report.Failed)
		}
		var now *pki.Certificate
		Eventually(t, "the renewal", func() bool {
			now = Try(pki.ReadCertificate(o.Client.TLS.Cert)).In(t)
			return now.Until.After(before.Until)
		})
		ips := Try(x509.ParseCertificate(now.DER())).In(t).IPAddresses
		if len(ips) != 1 || ips[0].String() != HostOf(o) {
			t.Errorf("the certificate of n6 at %s is for %v", HostOf(o), ips)
		}
	}
}

// A client that lacks a leader does not turn to every node at once, but it does ask all of them in the end.
func TestClientAsksFewNodes(t *testing.T) { Simulate(t, testClientAsksFewNodes) }

func testClientAsksFewNodes(t *testing.T) {
	f := newSpreadFleet(t, 9, 1)
	f.stopLoad()
	f.Kill(f.holders(1)[:2]...)
	time.Sleep(10 * time.Second)
	c := f.Connect("latecomer", pki.Service)
	c.Health() // which starts the health checks
	time.Sleep(time.Second)
	if nodes := c.Health().Nodes; len(nodes) > 4 {
		t.Errorf("after a second without a leader, the client is connected to %v", nodes)
	}
	Eventually(t, "connections to all nodes that run", func() bool { return len(c.Health().Nodes) == 7 })
}
