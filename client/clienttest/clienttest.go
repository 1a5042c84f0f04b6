// Package clienttest runs a real SealMQ cluster inside a Go test. The cluster listens on free local ports and uses TLS,
// authorization, end-to-end encryption and encryption at rest. It is removed when the test finishes.
//
//	func TestOrders(t *testing.T) {
//		cluster := clienttest.Start(t)
//		shop, billing := cluster.Client("shop"), cluster.Client("billing")
//		if _, err := billing.CreateMailbox(t.Context(), "billing"); err != nil {
//			t.Fatal(err)
//		}
//		if _, err := shop.Send(t.Context(), "billing", []byte("order 17")); err != nil {
//			t.Fatal(err)
//		}
//		messages, err := billing.Receive(t.Context(), "billing", client.Wait(10*time.Second))
//		...
//	}
//
// The package supports these kinds of tests:
//
//   - Unit tests of a handler, without a cluster: package [handlertest].
//   - Code that calls client.Connect itself: [Cluster.Identity] and [Cluster.ContextOf].
//   - Missing permissions: [Options.NoGrants], [Cluster.Grant] and [Cluster.RemoveGrants].
//   - Node failures: [Options.Nodes], [Cluster.Failover], [Cluster.Kill] and [Cluster.Revive].
//   - Leases, delays, backoff and TTLs, with a simulated clock: [Cluster.Advance] and [Cluster.WaitIdle].
//   - Rejected requests and lost replies: [Cluster.Inject].
//
// Each cluster has its own clock and faults, so tests can run in parallel. A method that fails calls t.Fatal. Import
// this package only from tests, because it links the entire server.
package clienttest

import (
	"cmp"
	"context"
	"encoding/hex"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
)

// Options configures the cluster that [StartWith] starts.
type Options struct {
	// Nodes is the number of nodes. The default is 1, and [Cluster.Failover] requires at least 3.
	Nodes int
	// NoGrants creates identities without any permissions, as in production.
	NoGrants bool
	// Logger receives the logs of the nodes and of the clients that the Cluster creates. If it is nil, the nodes log
	// problems to the test's output.
	Logger *slog.Logger
}

// Cluster is a running test cluster. Create one with [Start] or [StartWith].
type Cluster struct {
	// Context is the path of a context file for the identity "test".
	Context string

	t      testing.TB
	o      Options
	id     string
	tree   *local.Cluster
	rig    rig.Rig
	faults faults
	admin  *client.Client

	identities sync.Map // by name: the *sync.Once that makes it
	down       sync.Map // the names of killed nodes
}

const (
	// patience is how long the cluster may take for anything before the test fails.
	patience = harness.Patience
	// lookEvery is how often a method looks whether what it waits for has happened.
	lookEvery = 10 * time.Millisecond
	// A node holds 13 segments on its disk before the first message, and the journal grows to journalBytes.
	segmentBytes, journalBytes = 256 << 10, 16 << 20
)

// Start starts a single-node cluster, which is stopped when the test finishes.
func Start(t testing.TB) *Cluster {
	t.Helper()
	return StartWith(t, Options{})
}

// StartWith is [Start] with options.
func StartWith(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := &Cluster{t: t, o: o}
	created, err := local.Provision(local.Options{
		Dir: filepath.Join(t.TempDir(), "sealmq"), Nodes: cmp.Or(o.Nodes, 1),
	})
	c.must(err, "creating the cluster")
	c.tree, c.id = created, hex.EncodeToString(created.Nodes[0].Options.Cluster[:])
	names := []string{c.id}
	for _, n := range created.Nodes {
		n.Options.JournalSegmentBytes, n.Options.JournalBytes = segmentBytes, journalBytes
		names = append(names, n.Options.Client.Address)
	}
	c.rig.Fault = c.faults.take
	t.Cleanup(rig.Install(&c.rig, names...))
	level := slog.LevelWarn
	if len(created.Nodes) > 1 {
		level = slog.LevelError // nodes warn whenever another one starts or ends
	}
	log := cmp.Or(o.Logger, slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: level})))
	created.Logger = func(node string) *slog.Logger { return log.With("on", node) }
	created.Fatal = func(node string, err error) { t.Errorf("clienttest: node %s failed: %v", node, err) }
	harness.Start(t, created)

	c.Context = tree.ContextFile(created.Dir)
	c.saveContext(c.Context, "test")
	c.admin = c.Admin()
	c.awaitLeaders()
	c.create("test")
	return c
}

func (c *Cluster) must(err error, doing string) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("clienttest: %s: %v", doing, err)
	}
}

// do ends the test if f fails. It also works in a cleanup, when the test's own context has ended.
func (c *Cluster) do(doing string, f func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c.must(f(ctx), doing)
}

// notYet says what await still waits for.
type notYet string

func (e notYet) Error() string { return string(e) }

// await is do, and repeats f for as long as it returns a notYet.
func (c *Cluster) await(doing string, f func(context.Context) error) {
	c.t.Helper()
	c.do(doing, func(ctx context.Context) (last error) {
		for ; ; time.Sleep(lookEvery) {
			err := f(ctx)
			if err != nil && ctx.Err() != nil {
				return cmp.Or(last, err)
			}
			if _, again := err.(notYet); !again {
				return err
			}
			last = err
		}
	})
}
