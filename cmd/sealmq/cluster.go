package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/local"
)

// A service is an identity of a cluster on this machine, with its rights. It may have a mailbox of the same name.
type service struct {
	name    string
	role    local.Role
	mailbox bool
	grants  []right
}

type right struct{ actions, resource string }

// admin is the operator that every new cluster has, to make the first grants.
var admin = service{name: "admin", role: local.Operator}

// inhabited is a running cluster with services that are ready to use.
type inhabited struct {
	*local.Cluster
	context string // path of the context file
}

// provision creates the files of a cluster. Its errors name the flag that is wrong; the flag for the directory is
// called where.
func provision(o local.Options, where string) (*local.Cluster, error) {
	c, err := local.Provision(o)
	return c, flagError(err, where)
}

// flagError names the flag of an option that package local has refused.
func flagError(err error, where string) error {
	var option *local.OptionError
	if errors.As(err, &option) {
		flag := option.Option
		if flag == "dir" {
			flag = where
		}
		return usage("--%s %v: %s", flag, option.Value, option.Reason)
	}
	return err
}

// inhabit starts a cluster, creates the services that are missing, and gives them their rights and mailboxes. It writes
// the context last: when that exists, commands can send as the first service. If inhabit fails at any point, it can be
// repeated. An earlier context stays until it is replaced, and commands that use it meanwhile wait for the nodes.
func inhabit(ctx context.Context, c *local.Cluster, name string, services []service) (*inhabited, error) {
	// Admin comes last: see dev.made.
	for _, s := range append(slices.Clone(services), admin) {
		if err := makeLocalIdentity(c.Dir, s.name, s.role); err != nil {
			return nil, fmt.Errorf("identity %s: %w", s.name, err)
		}
	}
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	draft := filepath.Join(c.Dir, ".context.toml")
	if err := saveContext(draft, name, services[0].name, c); err != nil {
		return nil, err
	}
	if err := grantAll(ctx, draft, services); err != nil {
		return nil, err
	}
	for _, s := range services {
		if !s.mailbox {
			continue
		}
		if err := ensureMailbox(ctx, draft, s.name); err != nil {
			return nil, fmt.Errorf("mailbox of %s: %w", s.name, err)
		}
	}
	final := local.ContextFile(c.Dir)
	return &inhabited{c, final}, durable.Rename(draft, final)
}

// saveContext writes a context for a cluster. path must be in the cluster's directory, because the context has relative
// paths. Scripts count on ca/client.crt: see [client.Context.CAFile].
func saveContext(path, name, identity string, c *local.Cluster) error {
	ctx := &client.Context{
		Name: name, Cluster: hex.EncodeToString(c.Nodes[0].Options.Cluster[:]),
		CA: filepath.Join("ca", "client.crt"), Identity: filepath.Join("id", identity), Nodes: map[string]string{},
	}
	for _, m := range c.Nodes[0].Options.Members {
		ctx.Nodes[m.Node] = m.Client
	}
	return ctx.Save(path)
}

// grantAll confirms the time after a pause, and gives the services their rights. Grants that exist stay as they are.
func grantAll(ctx context.Context, contextFile string, services []service) error {
	c, err := client.Connect(ctx, client.FromContext(contextFile).As(admin.name))
	if err != nil {
		return err
	}
	defer c.Close()
	// A cluster for development is stopped for hours all the time, and its nodes have the clock of its user.
	if s, err := c.Status(ctx); err == nil && (s.TimeHeld > 0 || s.TimeAhead > 0 && s.Upgraded()) {
		if err := c.ConfirmClock(ctx); err != nil {
			return fmt.Errorf("confirming the time: %w", err)
		}
	}
	for _, s := range services {
		for _, r := range s.grants {
			spec := client.GrantSpec{Subject: s.name, Actions: r.actions, Resource: r.resource}
			if _, _, err := c.EnsureGrant(ctx, spec); err != nil {
				return fmt.Errorf("granting %s to %s: %w", r.actions, s.name, err)
			}
		}
	}
	return nil
}

// ensureMailbox creates the mailbox that has the name of a service. It does so as that service, which then owns the
// mailbox and has its keys.
func ensureMailbox(ctx context.Context, contextFile, name string) error {
	c, err := client.Connect(ctx, client.FromContext(contextFile).As(name))
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.CreateMailbox(ctx, name)
	var e *client.Error
	if errors.As(err, &e) && e.Code == client.CodeExists {
		return nil
	}
	return err
}
