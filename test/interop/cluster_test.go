package interop

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/client"
)

// cluster is three nodes, each in its own process.
type cluster struct {
	dir   string
	nodes map[string]*process
	admin *client.Client
	// native is the Go client, with which all other clients exchange messages. Its identity is "go", and it may create
	// and send to any mailbox.
	native *client.Client
}

func (c *cluster) contextFile() string { return filepath.Join(c.dir, "context.toml") }

func (c *cluster) start(ctx context.Context) (err error) {
	if _, err := output(ctx, "sealmq", "init", "--out", c.dir, "--nodes", "3", "--port", "0"); err != nil {
		return err
	}
	c.nodes = map[string]*process{}
	for _, name := range []string{"n1", "n2", "n3"} {
		if err := c.startNode(name); err != nil {
			return err
		}
	}
	if c.admin, err = client.Connect(ctx, client.FromContext(c.contextFile())); err != nil {
		return err
	}
	if _, err := c.healthy(ctx); err != nil {
		return err
	}
	if err := c.addIdentity(ctx, "go", grant{"manage,send,stat", ">"}); err != nil {
		return err
	}
	c.native, err = client.Connect(ctx, client.FromContext(c.contextFile()).As("go"))
	return err
}

func (c *cluster) startNode(name string) error {
	config := filepath.Join(c.dir, "nodes", name, "config.toml")
	node, err := launch(command(nil, "sealmq", "server", "--config", config))
	if err == nil {
		c.nodes[name] = node
	}
	return err
}

func (c *cluster) stop() {
	for _, conn := range []*client.Client{c.admin, c.native} {
		if conn != nil {
			conn.Close()
		}
	}
	for _, node := range c.nodes {
		node.kill()
	}
}

// healthy waits until all nodes serve, and returns the status of the only mail group.
func (c *cluster) healthy(ctx context.Context) (client.GroupStatus, error) {
	for ; ; time.Sleep(50 * time.Millisecond) {
		status, err := c.admin.Status(ctx)
		if err == nil && status.Health == client.HealthOK {
			return status.Groups[len(status.Groups)-1], nil
		}
		for name, node := range c.nodes {
			if !node.running() || ctx.Err() != nil {
				return client.GroupStatus{}, fmt.Errorf("the cluster is not healthy: %+v, %v\nThe log of %s:\n%s",
					status, err, name, tail(node.stderr.String()))
			}
		}
	}
}

type grant struct{ actions, resource string }

func (c *cluster) addIdentity(ctx context.Context, name string, grants ...grant) error {
	if _, err := output(ctx, "sealmq", "--context", c.contextFile(), "id", "new", name); err != nil {
		return err
	}
	for _, g := range grants {
		spec := client.GrantSpec{Subject: name, Actions: g.actions, Resource: g.resource}
		if _, _, err := c.admin.EnsureGrant(ctx, spec); err != nil {
			return err
		}
	}
	return nil
}
