package access

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodes"
	"github.com/sealmq/sealmq/manage/tree"
)

const contextNewHelp = `Writes a context for a service or another operator. It lists the nodes that the cluster
has now. It refers to client-ca.crt and id/NAME/ in its own directory, so copy those
together with it.

With --address, the context has one address for the whole cluster instead, and the
command does not contact the cluster. Use a DNS name with the addresses of the nodes, a
TCP load balancer or a Kubernetes service. Such a context stays valid when nodes are
replaced.`

// NewContextCommand returns the command "sealmq context".
func NewContextCommand(a *cli.App) *cobra.Command {
	var address, identity string
	c := &cobra.Command{
		Use: "new FILE", Short: "Write a context with the present nodes or with one address", Long: contextNewHelp,
		Example: "  sealmq context new billing.toml --for billing --address mq.example.com:7420",
		Args:    cobra.ExactArgs(1),
	}
	c.Flags().StringVar(&address, "address", "", "`HOST:PORT` at which any node of the cluster may respond")
	c.Flags().StringVar(&identity, "for", "", "`NAME` of the identity that the context uses (default: your own)")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		own, err := a.LoadContext()
		if err != nil {
			return err
		}
		if _, err := os.Lstat(args[0]); err == nil && !a.Yes {
			return fail.Exists(args[0]+" already exists", "to replace it, add --yes")
		}
		if identity == "" && own.HasCredentials() {
			return fail.Usage("missing --for NAME: a credentials file has no identity directory")
		} else if identity == "" {
			identity = filepath.Base(own.IdentityDir(a.As))
		} else if identity != filepath.Base(identity) || strings.HasPrefix(identity, ".") {
			return fail.Usage("--for %q: not the name of an identity", identity)
		}
		file := &client.Context{
			Name: own.Name, Cluster: own.Cluster, CA: tree.TrustFile("", pki.Client),
			Identity: tree.IdentityDir("", identity), Address: address, Nodes: map[string]string{},
		}
		if cmd.Flags().Changed("address") {
			if _, err := nodes.ParseNode("any=" + address); err != nil {
				return fail.Usage("--address %q: must be HOST:PORT, with a DNS name or an IP address of the cluster",
					address)
			}
		} else if err := a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			return addNodes(ctx, c, file)
		}); err != nil {
			return err
		}
		if err := file.Save(args[0]); err != nil {
			return err
		}
		return a.Out.Document(api.FilesOf(args[0]))
	}
	return cli.Group("context", "Write contexts, which tell clients where the cluster is", "", c)
}

func addNodes(ctx context.Context, c *client.Client, file *client.Context) error {
	status, err := admin.New(c).Status(ctx)
	if err != nil {
		return err
	}
	for _, n := range status.Nodes {
		file.Nodes[n.Node] = n.Address
	}
	return nil
}
