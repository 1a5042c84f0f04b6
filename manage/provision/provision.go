// Package provision creates the files of clusters, identities, issuers and logins, and starts local clusters with
// services that are ready to use.
package provision

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

// A Service is an identity in a local cluster, with its permissions and an optional mailbox of the same name.
type Service struct {
	Name    string
	Role    pki.Role
	Mailbox bool
	Grants  []Permission
}

// Permission allows a service a comma-separated list of actions on a mailbox or pattern.
type Permission struct{ Actions, Resource string }

// Admin is the initial operator of every new cluster. It creates the first grants.
var Admin = Service{Name: "admin", Role: pki.Human}

// RunningCluster is a running cluster with services that are ready to use.
type RunningCluster struct {
	*local.Cluster
	Context string // path of the context file
}

// NewCluster creates the files of a cluster. Errors name the invalid flag; where is the name of the directory flag.
func NewCluster(o local.Options, where string) (*local.Cluster, error) {
	c, err := local.Provision(o)
	return c, FlagError(err, where)
}

// FlagError converts a [local.OptionError] to a usage error that names the flag; where is the name of the directory
// flag. Other errors are returned unchanged.
func FlagError(err error, where string) error {
	var option *local.OptionError
	if errors.As(err, &option) {
		flag := option.Option
		if flag == "dir" {
			flag = where
		}
		return fail.Usage("--%s %v: %s", flag, option.Value, option.Reason)
	}
	return err
}

// StartCluster starts a cluster and creates any missing services with their grants and mailboxes. It writes the context
// file last, so commands can send as the first service once that file exists. It is safe to retry after any failure. An
// existing context file stays in place until it is replaced, and commands that use it wait for the nodes.
func StartCluster(ctx context.Context, c *local.Cluster, name string, services []Service) (*RunningCluster, error) {
	// Admin comes last: see dev.made.
	for _, s := range append(slices.Clone(services), Admin) {
		if err := makeLocalIdentity(c.Dir, s.Name, s.Role); err != nil {
			return nil, fmt.Errorf("identity %s: %w", s.Name, err)
		}
	}
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	draft := filepath.Join(c.Dir, ".context.toml")
	if err := saveContext(draft, name, services[0].Name, c); err != nil {
		return nil, err
	}
	if err := grantAll(ctx, draft, tree.CADir(c.Dir), services); err != nil {
		return nil, err
	}
	for _, s := range services {
		if !s.Mailbox {
			continue
		}
		if err := ensureMailbox(ctx, draft, s.Name); err != nil {
			return nil, fmt.Errorf("mailbox of %s: %w", s.Name, err)
		}
	}
	final := tree.ContextFile(c.Dir)
	return &RunningCluster{c, final}, durable.Rename(draft, final)
}

// saveContext writes a context for a cluster. path must be in the cluster's directory, because the context has relative
// paths. Scripts count on ca/client.crt: see [client.Context.CAFile].
func saveContext(path, name, identity string, c *local.Cluster) error {
	ctx := &client.Context{
		Name: name, Cluster: hex.EncodeToString(c.Nodes[0].Options.Cluster[:]),
		CA: filepath.Join("ca", "client.crt"), Identity: filepath.Join("id", identity), Nodes: clientAddresses(c),
	}
	return ctx.Save(path)
}

// clientAddresses returns the client address of each node of a cluster, by its name.
func clientAddresses(c *local.Cluster) map[string]string {
	nodes := map[string]string{}
	for _, m := range c.Nodes[0].Options.Members {
		nodes[m.Node] = m.Client
	}
	return nodes
}

// grantAll confirms the time after a pause, and gives the services their rights and titles. Grants that exist stay as
// they are.
func grantAll(ctx context.Context, contextFile, caDir string, services []Service) error {
	signer, err := ca.OpenOrganisation(caDir)
	if err != nil {
		return err
	}
	var statements [][]byte
	c, err := client.Connect(ctx, client.FromContext(contextFile).As(Admin.Name))
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := ConfirmJump(ctx, c); err != nil {
		return err
	}
	for _, s := range services {
		for _, r := range s.Grants {
			spec := admin.GrantSpec{Subject: s.Name, Actions: r.Actions, Resource: r.Resource}
			if _, _, err := admin.New(c).EnsureGrant(ctx, spec); err != nil {
				return fmt.Errorf("granting %s to %s: %w", r.Actions, s.Name, err)
			}
			if actions, _ := wire.ParseActions(r.Actions); signer.CanSign() {
				signed, err := signer.SignGrant(s.Name, actions, r.Resource)
				if err != nil {
					return err
				}
				statements = append(statements, signed...)
			}
		}
	}
	return renewal.GiveStatements(ctx, c, signer, statements)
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

// AddAdmin adds the initial operator to the files of a cluster, and writes a context that acts as that operator.
func AddAdmin(c *local.Cluster) error { return addAdmin(c, filepath.Base(c.Dir)) }

// InitCluster creates the files of a cluster with its first operator and the bundles of its nodes, all or nothing.
func InitCluster(o local.Options, hosts bundle.HostSettings) (*local.Cluster, error) {
	o.Complete = func(c *local.Cluster) error {
		if err := hosts.Save(c.Dir); err != nil {
			return err
		}
		for _, n := range c.Nodes {
			if _, err := bundle.Write(tree.CADir(c.Dir), n.Dir); err != nil {
				return err
			}
		}
		if err := writeStartPermit(c, o.Dir); err != nil {
			return err
		}
		return addAdmin(c, filepath.Base(o.Dir))
	}
	return NewCluster(o, "out")
}

// addAdmin creates the administrator's identity in a cluster's tree, and writes the trust files, the Prometheus targets
// and the context.
func addAdmin(c *local.Cluster, contextName string) error {
	if err := makeLocalIdentity(c.Dir, Admin.Name, Admin.Role); err != nil {
		return err
	}
	if err := tree.WriteTrustFiles(c.Dir); err != nil {
		return err
	}
	if _, err := local.WriteTargets(local.TargetsFile(c.Dir), clientAddresses(c), nil); err != nil {
		return err
	}
	return saveContext(tree.ContextFile(c.Dir), contextName, Admin.Name, c)
}

// Files that this program creates in an identity's directory. The client reads them and adds keyring/ and pins.toml.
const (
	IdentityFile  = "identity.key"
	ClientKeyFile = "client.key"
	PinsFile      = "pins.toml"
)

// MakeIdentity atomically creates the directory of an identity with its end-to-end key. It calls prove to add the TLS
// certificate and key.
func MakeIdentity(dir, name string, prove func(dir string) error) (*envelope.Identity, error) {
	if err := pki.CheckID(name); err != nil {
		return nil, fail.Usage("identity name: %v", err)
	}
	if _, err := os.Stat(dir); err == nil {
		return nil, fail.Exists(dir+" already exists", "choose another name, or act as this identity with --as "+name)
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return nil, fail.Usage("cannot create the directory %s: %s", filepath.Dir(dir), fail.FileReason(err))
	}
	making, err := os.MkdirTemp(filepath.Dir(dir), "."+name+".making-*") // mode 0700
	if err != nil {
		return nil, fail.Usage("cannot create the directory %s: %s", dir, fail.FileReason(err))
	}
	defer os.RemoveAll(making) // does nothing after the rename
	id, err := envelope.NewIdentity(name)
	if err != nil {
		return nil, err
	}
	if err := client.WriteIdentity(filepath.Join(making, IdentityFile), id); err != nil {
		return nil, err
	}
	if err := os.Mkdir(filepath.Join(making, "keyring"), 0o700); err != nil {
		return nil, err
	}
	if err := prove(making); err != nil {
		return nil, err
	}
	return id, durable.Rename(making, dir)
}

// makeLocalIdentity creates an identity in the directory of a cluster that has its authorities. If the identity exists
// already, it stays as it is.
func makeLocalIdentity(treeDir, name string, role pki.Role) error {
	dir := tree.IdentityDir(treeDir, name)
	if _, err := os.Stat(filepath.Join(dir, IdentityFile)); err == nil {
		return nil
	}
	_, err := MakeIdentity(dir, name, func(dir string) error {
		return ca.Issue(tree.CADir(treeDir), dir, name, role, 0)
	})
	return err
}

// ReadIdentity reads the identity in a directory.
func ReadIdentity(dir string) (api.Identity, error) {
	name, key, sealed, err := client.PublicIdentity(filepath.Join(dir, IdentityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return api.Identity{}, fail.NotFound("sealmq id ls lists the identities", "no identity in %s", dir)
	}
	if err != nil {
		return api.Identity{}, err
	}
	d := api.IdentityOf(name, key)
	d.Passphrase = sealed
	return d, nil
}

// Identities returns the identities in dir, sorted by name.
func Identities(dir string) ([]api.Identity, error) {
	entries, err := durable.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	items := []api.Identity{}
	for _, e := range entries {
		if !e.IsDir() || e.Name()[0] == '.' {
			continue
		}
		d, err := ReadIdentity(filepath.Join(dir, e.Name()))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.Name(), err)
		}
		d.Kind = ""
		items = append(items, d)
	}
	return items, nil
}
