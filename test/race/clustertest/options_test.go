package clustertest

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/local"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// TestAdvertiseAndLogNames checks that a node tells clients the address that it was configured to advertise, and that
// its log names refused clients if LogNames is set.
func TestAdvertiseAndLogNames(t *testing.T) { Simulate(t, testAdvertiseAndLogNames) }

func testAdvertiseAndLogNames(t *testing.T) {
	c := StartCluster(t, 1, 1, func(o *broker.Options) {
		o.LogNames, o.Client.Advertise = true, "queue.example:7420"
	})
	conn := c.Dial(t, "n1", "operator/admin")
	slots := Expect[*wire.SlotMapReply](t, conn.Call(&wire.SlotMap{}))
	status := Expect[*wire.ClusterStatusReply](t, conn.Call(&wire.ClusterStatus{}))
	if slots.Nodes[0].Address != "queue.example:7420" || status.Nodes[0].Address != "queue.example:7420" ||
		status.Nodes[0].Version != "test" {
		t.Errorf("the node says %+v, %+v", slots.Nodes, status.Nodes)
	}
	node := certificateOf(t, c.Nodes["n1"].Client.TLS)
	if err := firstError(c.Nodes["n1"].Client.Address, c.TLSConfig(node)); err == nil {
		t.Error("a node is let in where clients are")
	}
	Eventually(t, "the line about it", func() bool { return strings.Contains(c.Logs.String(), "/node/n1 may not use") })
}

// TestMostGroups checks that a node starts with as many groups as its options allow.
func TestMostGroups(t *testing.T) { Simulate(t, testMostGroups) }

func testMostGroups(t *testing.T) {
	c := StartCluster(t, 1, 63, nil)
	c.Mailbox(t, "operator/admin", "most.box")
	o := c.Nodes["n1"]
	o.Groups++
	if _, err := broker.Open(t.Context(), o); err == nil || !strings.Contains(err.Error(), "cluster.groups") {
		t.Errorf("one group more: %v", err)
	}
}

// TestRefusalsDoNotFillTheLog checks that hundreds of refused connections cost only a line or two.
func TestRefusalsDoNotFillTheLog(t *testing.T) { Simulate(t, testRefusalsDoNotFillTheLog) }

func testRefusalsDoNotFillTheLog(t *testing.T) {
	c := StartCluster(t, 1, 1, nil)
	began := time.Now()
	for range 300 {
		raw, err := network.Dial(t.Context(), c.Nodes["n1"].Client.Address)
		if err != nil {
			t.Fatal(err)
		}
		raw.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
		raw.Close()
	}
	Eventually(t, "a line", func() bool { return strings.Contains(c.Logs.String(), "connection refused") })
	most := int(time.Since(began)/time.Second) + 2
	if n := strings.Count(c.Logs.String(), "connection refused"); n > most {
		t.Errorf("%d lines in %v", n, time.Since(began))
	}
}

// TestCheck checks that Options.Check reports everything that is wrong at once, each under its option, and that Open
// refuses the same options.
func TestCheck(t *testing.T) {
	t.Parallel()
	tree, err := local.Provision(local.Options{Dir: filepath.Join(TempDir(t), "tree"), Nodes: 2, Groups: 1})
	if err != nil {
		t.Fatal(err)
	}
	good, other := tree.Nodes[0].Options, tree.Nodes[1].Options
	if err := good.Check(); err != nil {
		t.Fatal(err)
	}
	short := filepath.Join(TempDir(t), "short.key")
	Write(t, short, []byte("too short"))
	for name, c := range map[string]struct {
		change func(o *broker.Options)
		want   []string
	}{
		"memory": {func(o *broker.Options) { o.MemoryBytes = 1 << 20 }, []string{"limits.memory: "}},
		"another node's certificate": {
			func(o *broker.Options) { o.Peer.TLS = other.Peer.TLS }, []string{"peer.cert: the certificate is for "},
		},
		"another's key": {
			func(o *broker.Options) { o.Client.TLS.Key = other.Client.TLS.Key }, []string{"client.cert: "},
		},
		"no key": {
			func(o *broker.Options) { o.Client.TLS.Key = filepath.Join(TempDir(t), "none") }, []string{"client.key: "},
		},
		"another authority": {
			func(o *broker.Options) { o.Client.TLS.CA = o.Peer.TLS.CA },
			[]string{"client.ca: ", "contains the peer CA"},
		},
		"another second authority": {
			func(o *broker.Options) { o.Client.TLS.OperatorCA = o.Peer.TLS.CA }, []string{"operator.ca: "},
		},
		"no authority": {
			func(o *broker.Options) { o.Peer.TLS.CA = o.Peer.TLS.Cert }, []string{"peer.ca: "},
		},
		"two": {
			func(o *broker.Options) { o.Client.TLS, o.Peer.TLS = other.Client.TLS, other.Peer.TLS },
			[]string{"client.cert: ", "peer.cert: "},
		},
		"root key": {func(o *broker.Options) { o.RootKey = short }, []string{"root key ", "32 bytes"}},
	} {
		o := good
		c.change(&o)
		checked := o.Check()
		b, opened := broker.Open(t.Context(), o)
		if opened == nil {
			b.Close()
		}
		for _, err := range []error{checked, opened} {
			for _, want := range c.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%s: %v, not %q", name, err, want)
				}
			}
		}
	}
}

// TestInUse checks that InUse tells whether a node is running, and that a second node on the same directory is refused.
func TestInUse(t *testing.T) { Simulate(t, testInUse) }

func testInUse(t *testing.T) {
	c := StartCluster(t, 1, 1, nil)
	o := c.Nodes["n1"]
	if !broker.InUse(o.DataDir) {
		t.Error("the directory of a running node is not in use")
	}
	o.Client.Address, o.Peer.Address = "127.0.0.1:0", "127.0.0.1:0"
	if _, err := broker.Open(t.Context(), o); !errors.Is(err, broker.ErrInUse) {
		t.Errorf("a second node: %v", err)
	}
	c.Kill("n1")
	if broker.InUse(o.DataDir) || broker.InUse(TempDir(t)) {
		t.Error("a directory that nobody uses is in use")
	}
}
