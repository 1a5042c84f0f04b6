package interop

import (
	"context"
	"fmt"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/harness"
)

// cluster is three nodes, each in its own process.
type cluster struct {
	harness.Program
	admin *client.Client
	// native is the Go client, with which all other clients exchange messages. Its identity is "go", and it may create
	// and send to any mailbox.
	native *client.Client
}

func (c *cluster) start(ctx context.Context) (err error) {
	if err := c.Run(ctx, "init", "--out", c.Tree, "--nodes", "3", "--port", "0"); err != nil {
		return err
	}
	if err := c.StartNodes(ctx, "n1", "n2", "n3"); err != nil {
		return err
	}
	if c.admin, err = client.Connect(ctx, client.FromContext(c.ContextFile())); err != nil {
		return err
	}
	if _, err := c.healthy(ctx); err != nil {
		return err
	}
	grants := []grant{{"send,stat", ">"}, {"manage", "go.>"}, {"manage", "tasks.results"}}
	if err := c.addIdentity(ctx, "go", grants...); err != nil {
		return err
	}
	c.native, err = client.Connect(ctx, client.FromContext(c.ContextFile()).As("go"))
	return err
}

func (c *cluster) stop() {
	for _, conn := range []*client.Client{c.admin, c.native} {
		if conn != nil {
			conn.Close()
		}
	}
	c.KillNodes()
}

// healthy waits until all nodes serve, and returns the status of the only mail group.
func (c *cluster) healthy(ctx context.Context) (admin.GroupStatus, error) {
	var status *admin.Status
	var err error
	if !harness.Poll(func() bool {
		status, err = admin.New(c.admin).Status(ctx)
		return err == nil && status.Health == admin.HealthOK
	}) {
		return admin.GroupStatus{}, fmt.Errorf("the cluster is not healthy: %+v, %v\n%s", status, err, c.ReadLogs())
	}
	return status.Groups[len(status.Groups)-1], nil
}

type grant struct{ actions, resource string }

func (c *cluster) addIdentity(ctx context.Context, name string, grants ...grant) error {
	if err := c.Run(ctx, "id", "new", name); err != nil {
		return err
	}
	for _, g := range grants {
		if err := harness.Grant(ctx, c.admin, c.Tree, name, g.actions, g.resource); err != nil {
			return err
		}
	}
	return nil
}
