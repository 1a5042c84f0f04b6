package clienttest

import (
	"context"
	"errors"
	"path/filepath"
	"sync"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/test/harness"
)

// operator is the identity that gives the others their rights.
const operator = "admin"

// Client returns a client that is connected as the named identity, and creates the identity if necessary. Unless
// [Options.NoGrants] is set, a new identity may create mailboxes, send to all mailboxes, and receive from its own
// mailboxes. The client is closed when the test finishes.
func (c *Cluster) Client(name string) *client.Client {
	c.t.Helper()
	return c.Connect(c.Identity(name))
}

// Admin returns a client that is connected as the operator "admin". An operator can administer the cluster, but cannot
// send or receive.
func (c *Cluster) Admin() *client.Client {
	c.t.Helper()
	return c.Client(operator)
}

// Identity is like [Cluster.Client], but only returns the options to connect with.
func (c *Cluster) Identity(name string) client.Options {
	c.t.Helper()
	c.create(name)
	o := client.FromContext(c.Context).As(name)
	o.Logger = c.o.Logger
	return o
}

// Connect calls [client.Connect] and closes the client when the test finishes.
func (c *Cluster) Connect(o client.Options) *client.Client {
	c.t.Helper()
	return harness.Connect(c.t, o)
}

// ContextOf is like [Cluster.Identity], but returns the path of a context file.
func (c *Cluster) ContextOf(name string) string {
	c.t.Helper()
	c.create(name)
	path := filepath.Join(c.tree.Dir, "context-"+name+".toml")
	c.saveContext(path, name)
	return path
}

// Grant adds a grant, like "sealmq grant add shop send,stat billing". The grant is in effect when Grant returns.
// For a manage or admin grant, it also signs the title.
func (c *Cluster) Grant(subject, actions, resource string) {
	c.t.Helper()
	c.do("adding a grant for "+subject, func(ctx context.Context) error {
		return harness.Grant(ctx, c.admin, c.tree.Dir, subject, actions, resource)
	})
}

// RemoveGrants removes all grants with exactly this subject, and fails the test if there are none. An owner keeps
// access to its own mailboxes without a grant.
func (c *Cluster) RemoveGrants(subject string) {
	c.t.Helper()
	c.do("removing the grants of "+subject, func(ctx context.Context) error {
		grants, err := client.Collect(admin.New(c.admin).Grants(ctx, admin.GrantFilter{Subject: subject}))
		if err == nil && len(grants) == 0 {
			return errors.New("the subject has no grants")
		}
		for _, g := range grants {
			if _, err := admin.New(c.admin).RemoveGrant(ctx, g.ID); err != nil {
				return err
			}
		}
		return err
	})
}

// create makes an identity's files and grants, unless that was done before.
func (c *Cluster) create(name string) {
	c.t.Helper()
	c.must(pki.CheckID(name), "creating an identity")
	once, _ := c.identities.LoadOrStore(name, new(sync.Once))
	once.(*sync.Once).Do(func() {
		role := pki.Service
		if name == operator {
			role = pki.Human
		}
		c.must(harness.CreateIdentity(c.tree.Dir, name, role, 0), "creating the identity "+name)
		if role == pki.Service && !c.o.NoGrants {
			c.Grant(name, "send,stat,manage", ">")
		}
	})
}

func (c *Cluster) saveContext(path, identity string) {
	c.t.Helper()
	o := c.tree.Nodes[0].Options
	file := harness.NewContext(o.Cluster, o.Members, identity)
	c.must(file.Save(path), "saving a context")
}
