// Package clienttest starts a real SealMQ cluster for the tests of a program: one node inside the test's process, on a
// free port of this machine, with TLS, rights, sealing and encryption on disk. It is gone when the test ends.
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
// Pass [Cluster.Context] to code that takes the path of a context file. Import this package from tests only: it
// contains the whole server.
package clienttest

import (
	"context"
	"encoding/hex"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/local"
)

// Cluster is a running cluster of one node. [Start] makes one.
type Cluster struct {
	// Context is the path of a context file, for code that takes one. It acts as the identity "test".
	Context string

	t    testing.TB
	tree *local.Cluster

	mu    sync.Mutex
	admin *client.Client
	known map[string]bool
}

// readyWithin is how long the node may take to start before the test fails.
const readyWithin = 30 * time.Second

// operator is the identity that gives the others their rights.
const operator = "admin"

// Start starts a cluster. It ends with the test.
func Start(t testing.TB) *Cluster {
	t.Helper()
	tree, err := local.Provision(local.Options{Dir: filepath.Join(t.TempDir(), "sealmq"), Nodes: 1})
	if err != nil {
		t.Fatalf("clienttest: %v", err)
	}
	c := &Cluster{Context: local.ContextFile(tree.Dir), t: t, tree: tree, known: map[string]bool{}}
	tree.Logger = func(string) *slog.Logger {
		return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	tree.Fatal = func(_ string, err error) { t.Errorf("clienttest: the node's disk failed: %v", err) }
	ctx, cancel := context.WithTimeout(t.Context(), readyWithin)
	defer cancel()
	if err := tree.Start(ctx); err != nil {
		t.Fatalf("clienttest: %v", err)
	}
	t.Cleanup(tree.Close)
	c.identity(operator, local.Operator)
	c.identity("test", local.Service)
	if err := c.saveContext(); err != nil {
		t.Fatalf("clienttest: %v", err)
	}
	if c.admin, err = client.Connect(ctx, client.FromContext(c.Context).As(operator)); err != nil {
		t.Fatalf("clienttest: %v", err)
	}
	t.Cleanup(func() { c.admin.Close() })
	c.allow("test")
	return c
}

// Client connects as the identity with that name, and creates the identity if there is none yet. Every identity may
// create mailboxes, send to all mailboxes, and receive from those that it created. The client is closed when the test
// ends.
func (c *Cluster) Client(name string) *client.Client {
	c.t.Helper()
	if c.identity(name, local.Service) {
		c.allow(name)
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), readyWithin)
	defer cancel()
	conn, err := client.Connect(ctx, client.FromContext(c.Context).As(name))
	if err != nil {
		c.t.Fatalf("clienttest: connecting as %s: %v", name, err)
	}
	c.t.Cleanup(func() { conn.Close() })
	return conn
}

// Restart kills the node, as a crash of its process would, and starts it again on the same files.
func (c *Cluster) Restart() {
	c.t.Helper()
	name := c.tree.Nodes[0].Name
	if err := c.tree.Kill(name); err != nil {
		c.t.Fatalf("clienttest: %v", err)
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), readyWithin)
	defer cancel()
	if err := c.tree.StartNode(ctx, name); err != nil {
		c.t.Fatalf("clienttest: %v", err)
	}
}

// identity creates an identity's files. It returns false if they exist already.
func (c *Cluster) identity(name string, role local.Role) (made bool) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known[name] {
		return false
	}
	c.known[name] = true
	dir := local.IdentityDir(c.tree.Dir, name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		c.t.Fatalf("clienttest: %v", err)
	}
	id, err := envelope.NewIdentity(name)
	if err == nil {
		err = client.WriteIdentity(filepath.Join(dir, "identity.key"), id)
	}
	if err == nil {
		err = local.Issue(local.CADir(c.tree.Dir), dir, name, role, 0)
	}
	if err != nil {
		c.t.Fatalf("clienttest: identity %s: %v", name, err)
	}
	return true
}

// allow lets an identity create mailboxes, and send to all of them.
func (c *Cluster) allow(name string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), readyWithin)
	defer cancel()
	spec := client.GrantSpec{Subject: name, Actions: "send,stat,manage", Resource: ">"}
	if _, _, err := c.admin.EnsureGrant(ctx, spec); err != nil {
		c.t.Fatalf("clienttest: rights of %s: %v", name, err)
	}
}

func (c *Cluster) saveContext() error {
	o := c.tree.Nodes[0].Options
	ctx := &client.Context{
		Name: "test", Cluster: hex.EncodeToString(o.Cluster[:]), CA: filepath.Join("ca", "client.crt"),
		Identity: filepath.Join("id", "test"), Nodes: map[string]string{},
	}
	for _, m := range o.Members {
		ctx.Nodes[m.Node] = m.Client
	}
	return ctx.Save(c.Context)
}
