package prove

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

var nodeBinary = flag.String("node-binary", "", "what nodes in network namespaces run; built unless set")

// lag is the delay of a slow network, each way.
const lag = 200 * time.Millisecond

// partitionKinds are what happens to the network of a group's leader and its followers a and b.
var partitionKinds = []struct {
	name  string
	begin func(leader, a, b *host)
	// What must follow: another node leads, nothing can be stored, or storing takes a round trip with lag.
	deposes, halts, lags bool
}{
	{name: "the leader is cut off with its clients", deposes: true, begin: func(l, a, b *host) { l.cutFrom(a, b) }},
	{name: "a follower is cut off", begin: func(l, a, b *host) { a.cutFrom(l, b) }},
	{name: "the leader hears no node", deposes: true, begin: func(l, a, b *host) { l.ignore(a.address, b.address) }},
	{name: "all is late", lags: true, begin: func(l, a, b *host) { l.delay(lag); a.delay(lag); b.delay(lag) }},
	{name: "no node hears the leader", deposes: true, begin: func(l, a, b *host) {
		a.ignore(l.address)
		b.ignore(l.address)
	}},
	{name: "a follower does not hear the leader", begin: func(l, a, _ *host) { a.ignore(l.address) }},
	{name: "the leader is cut off from clients too", deposes: true, begin: func(l, a, b *host) {
		l.cutFrom(a, b)
		l.ignore(clientsAt)
	}},
	{name: "every node is alone", halts: true, begin: func(l, a, b *host) { l.cutFrom(a, b); a.cutFrom(b) }},
}

// Clients use mailboxes while the network between three hosts is cut, loses one direction, or is slow. Messages are
// stored exactly when a majority can talk, and no mailbox does anything that it may not do.
func TestPartitions(t *testing.T) {
	switch role := os.Getenv(roleVariable); role {
	case "":
		for _, program := range []string{"ip", "nft", "nsenter"} {
			if _, err := exec.LookPath(program); err != nil {
				leaveOut(t, "no program "+program)
			}
		}
		if *nodeBinary == "" {
			*nodeBinary = build(t, "../..") // here, where modules can be fetched
		}
		runInNetwork(t, "-node-binary="+*nodeBinary, fmt.Sprint("-partitions=", *partitions))
	case "clients":
		hosts := newHosts(t, 3)
		c := clusterOn(t, hosts)
		r := &recorder{t: t, pause: 50 * time.Millisecond}
		r.check(c, func() map[string]int {
			witness, faults := c.connect("prove"), map[string]int{}
			box, err := witness.CreateMailbox(t.Context(), "prove.witness")
			must(t, err)
			for i := range *partitions {
				faults[c.partition(hosts, i%len(partitionKinds), witness, uint64(box.Group))]++
				shown("partitions", 1)
			}
			return faults
		})
	default:
		forward(t, role)
	}
}

// partition takes the cluster through one kind of partition, around the leader of the witness's group.
func (c *cluster) partition(hosts []*host, kind int, witness *client.Client, group uint64) (name string) {
	t, p := c.t, partitionKinds[kind]
	store := func(within time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		_, err := witness.Send(ctx, "prove.witness", []byte(p.name))
		return err
	}
	must(t, store(patience))
	leader := c.leader(group)
	i, step := slices.IndexFunc(hosts, func(h *host) bool { return h.name == leader }), 1+rand.N(2)
	p.begin(hosts[i], hosts[(i+step)%3], hosts[(i+2*step)%3])
	began := time.Now()
	if p.halts {
		if store(2*local.TimeoutAcross) == nil {
			t.Errorf("%s, and a message is acknowledged", p.name)
		}
	} else if err := store(patience); err != nil {
		t.Errorf("%s, and the majority stores nothing: %v", p.name, err)
	}
	took := time.Since(began)
	time.Sleep(local.TimeoutAcross/2 + rand.N(2*local.TimeoutAcross))
	if p.deposes && c.leader(group) == leader {
		t.Errorf("%s, and it still leads", p.name)
	}
	if began = time.Now(); p.lags && (store(patience) != nil || time.Since(began) < 2*lag) {
		t.Errorf("%s, and a message is stored too soon or not at all", p.name)
	}
	lost := 0
	for _, h := range hosts {
		lost += h.heal()
	}
	if lost == 0 && !p.lags {
		t.Errorf("%s, and no packet is lost", p.name)
	}
	t.Logf("%s: %d packets lost, the witness waited %v, %s led and %s leads", p.name, lost,
		took.Round(time.Millisecond), leader, c.leader(group))
	time.Sleep(rand.N(2 * local.TimeoutAcross)) // the next one may come before all have found each other again
	return p.name
}

// clusterOn starts a node on each host, with the timeout of clusters on several hosts.
func clusterOn(t *testing.T, hosts []*host) *cluster {
	o := local.Options{Dir: filepath.Join(t.TempDir(), "cluster"), Groups: 2}
	for _, h := range hosts {
		o.Members = append(o.Members,
			broker.Member{Node: h.name, Client: h.address + clientPort, Peer: h.address + forwarderPort})
	}
	created, err := local.Provision(o)
	must(t, err)
	c := &cluster{Cluster: created, t: t, context: tree.ContextFile(created.Dir)}
	for i, n := range created.Nodes {
		c.configure(n, "segment = \"4MiB\"\nmax = \"256MiB\"\n") // nobody would restart a node that ends for a seed
		listen := `listen = "` + hosts[i].address
		text := strings.Replace(string(read(n.ConfigFile())), listen+forwarderPort, listen+peerPort, 1)
		must(t, os.WriteFile(n.ConfigFile(), []byte(text), 0o600))
		log, err := os.Create(n.LogFile())
		must(t, err)
		defer log.Close()
		node := hosts[i].command(*nodeBinary, "server", "--config", n.ConfigFile())
		node.Stderr = log
		keepRunning(t, node)
	}
	t.Cleanup(c.showLogsIfFailed)
	c.people()
	return c
}
