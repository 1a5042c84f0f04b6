package clustertest

import (
	"context"
	"crypto/x509"
	"errors"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/test/testkit"
)

// clusterName stands for a DNS name that leads to some node.
const clusterName = "mq.test:7420"

// dialer resolves clusterName, and records the other addresses that a client dials.
type dialer struct {
	mu     sync.Mutex
	target string
	dialed map[string]int
}

func (d *dialer) dial(ctx context.Context, address string) (net.Conn, error) {
	d.mu.Lock()
	if address == clusterName {
		address = d.target
	} else {
		d.dialed[address]++
	}
	d.mu.Unlock()
	return network.Dial(ctx, address)
}

// reset makes clusterName lead to an address, and returns the addresses that were dialed since the last call.
func (d *dialer) reset(target string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := slices.Sorted(maps.Keys(d.dialed))
	d.target, d.dialed = target, map[string]int{}
	return before
}

// contextWith writes a context of the site's owner with other addresses, and returns its options.
func (s *site) contextWith(address string, nodes map[string]string, d *dialer) client.Options {
	file := try(client.LoadContext(filepath.Join(s.ids, siteOwner+".toml"))).in(s.t)
	file.Address, file.Nodes = address, nodes
	check(s.t, file.Save(filepath.Join(tempDir(s.t), "context.toml")))
	o := client.FromContext(file.Path())
	o.Dial = d.dial
	return o
}

func (s *site) connectWith(o client.Options) *client.Client {
	s.t.Helper()
	c := try(client.Connect(s.t.Context(), o)).in(s.t)
	s.t.Cleanup(func() { c.Close() })
	return c
}

func (s *site) forgetSavedNodes() {
	check(s.t, files.RemoveAll(filepath.Join(s.ids, siteOwner, "nodes.toml")))
}

func TestOneAddressStandsForTheCluster(t *testing.T) { simulate(t, testOneAddressStandsForTheCluster) }

func testOneAddressStandsForTheCluster(t *testing.T) {
	s, d := newSite(t, 3, 1), new(dialer)
	s.create("box")
	for name, o := range s.nodes {
		s.forgetSavedNodes()
		d.reset(o.Client.Address)
		c := s.connectWith(s.contextWith(clusterName, nil, d))
		if nodes := c.Health().Nodes; !slices.Equal(nodes, []string{name}) {
			t.Errorf("the address leads to %s, and the client is connected to %q", name, nodes)
		}
		try(c.Send(t.Context(), "box", nil)).in(t)
		if dialed := d.reset(""); slices.Contains(dialed, o.Client.Address) || len(dialed) > 1 {
			t.Errorf("with a connection to %s, the client has dialed %v", name, dialed)
		}
		c.Close()
	}

	// The saved nodes help while the name does not resolve.
	s.connectWith(s.contextWith(clusterName, nil, d)).Close()

	// An address with the name of a node still needs that node, and every address needs this cluster.
	s.forgetSavedNodes()
	d.reset(s.nodes["n2"].Client.Address)
	otherCluster, otherCA := s.contextWith(clusterName, nil, d), s.contextWith(clusterName, nil, d)
	otherCluster.Cluster = strings.Repeat("1", 32)
	otherCA.CA = x509.NewCertPool()
	otherCA.CA.AppendCertsFromPEM(try(files.ReadFile(pki.CertFile(local.CADir(s.dir), pki.Peer))).in(t))
	otherNode := s.contextWith("", map[string]string{"n1": clusterName}, d)
	for i, o := range []client.Options{otherNode, otherCluster, otherCA} {
		if _, err := client.Connect(t.Context(), o); !errors.Is(err, client.CodeUnauthenticated) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

// An idle client outlasts its nodes, forgets them, and finds a node that has moved after a restart. The certificates of
// that node follow, although the operator's context has only one of the other nodes.
func TestClientsFollowTheNodes(t *testing.T) { simulate(t, testClientsFollowTheNodes) }

func testClientsFollowTheNodes(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f := newFleet(t, 3, func(o *broker.Options) { o.Testing.CertificatesLook = time.Second })
	f.stopLoad()
	d, removed := new(dialer), f.nodes["n2"].Client.Address
	d.reset("")
	old := f.contextWith("", map[string]string{"n1": f.nodes["n1"].Client.Address}, d)
	c := f.connectWith(old)
	f.add("n4", "n5", "n6")
	f.remove("n2")
	f.remove("n3")
	c.Status(t.Context()) // the owner may not read the status, but the client asks for the nodes first
	f.remove("n1")
	f.reaches("n4 n5 n6")
	try(c.Send(t.Context(), "load.more", nil)).in(t)

	// While all nodes are down, the client tries every address that it knows.
	check(t, f.stop("n4", "n5", "n6"))
	d.reset("")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if _, err := c.Send(ctx, "load.more", nil); err == nil {
		t.Fatal("a send without nodes has succeeded")
	}
	if dialed := d.reset(""); slices.Contains(dialed, removed) || len(dialed) != 4 {
		t.Errorf("the client has dialed %v; n2 was at %s", dialed, removed)
	}
	c.Close()

	stale := f.contextWith("", map[string]string{
		"n4": f.nodes["n4"].Client.Address, "n5": f.nodes["n5"].Client.Address, "n6": f.nodes["n6"].Client.Address,
	}, d)
	o, to := f.nodes["n6"], newMember("n6")
	o.Members = slices.Clone(o.Members)
	o.Members[slices.IndexFunc(o.Members, func(m broker.Member) bool { return m.Node == "n6" })] = to
	o.Client.Address, o.Peer.Address = to.Client, to.Peer
	f.nodes["n6"] = o
	check(t, f.start("n4", "n5", "n6"))
	f.connectWith(old).Close() // only the saved nodes exist
	f.forgetSavedNodes()
	eventually(t, "the new address in nodes.toml", func() bool {
		f.connectWith(stale).Close()
		text, _ := files.ReadFile(filepath.Join(f.ids, siteOwner, "nodes.toml"))
		return strings.Contains(string(text), to.Client)
	})

	follower := "n4"
	if f.leaderOf(t, 0) == follower {
		follower = "n5"
	}
	for _, hosts := range [][]string{{hostOf(o)}, nil} { // a later renewal keeps the host
		before := try(pki.ReadCertificate(o.Client.TLS.Cert)).in(t)
		time.Sleep(time.Second) // a renewal must expire later
		r := renewal.Renewal{
			CA: local.CADir(f.dir), Hosts: hosts, Timeout: time.Minute, Say: t.Logf,
			LoadContext: func() (*client.Context, error) {
				return &client.Context{Address: f.nodes[follower].Client.Address}, nil
			},
		}
		if report := try(r.Run(t.Context(), []string{"n6"})).in(t); len(report.Failed) > 0 {
			t.Fatal(report.Failed)
		}
		var now *pki.Certificate
		eventually(t, "the renewal", func() bool {
			now = try(pki.ReadCertificate(o.Client.TLS.Cert)).in(t)
			return now.Until.After(before.Until)
		})
		ips := try(x509.ParseCertificate(now.DER())).in(t).IPAddresses
		if len(ips) != 1 || ips[0].String() != hostOf(o) {
			t.Errorf("the certificate of n6 at %s is for %v", hostOf(o), ips)
		}
	}
}

// A client that lacks a leader does not turn to every node at once, but it does ask all of them in the end.
func TestClientAsksFewNodes(t *testing.T) { simulate(t, testClientAsksFewNodes) }

func testClientAsksFewNodes(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f := newSpreadFleet(t, 9, 1)
	f.stopLoad()
	f.kill(f.holders(1)[:2]...)
	time.Sleep(10 * time.Second)
	c := f.connect("latecomer", local.Service)
	c.Health() // which starts the health checks
	time.Sleep(time.Second)
	if nodes := c.Health().Nodes; len(nodes) > 4 {
		t.Errorf("after a second without a leader, the client is connected to %v", nodes)
	}
	eventually(t, "connections to all nodes that run", func() bool { return len(c.Health().Nodes) == 7 })
}
