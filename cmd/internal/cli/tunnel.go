package cli

import (
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/kubectl"
	"github.com/sealmq/sealmq/manage/tree"
)

// OpenTunnel makes a command reach nodes inside Kubernetes through kubectl, until [App.Close].
func (a *App) OpenTunnel(cmd *cobra.Command) {
	if a.tunnel != nil {
		return
	}
	a.tunnel = kubectl.OpenTunnel(func() (addresses []string) {
		add := func(c *client.Context, err error) {
			if err == nil {
				addresses = slices.AppendSeq(append(addresses, c.Address), maps.Values(c.Nodes))
			}
		}
		add(a.LoadContext())
		if ca := cmd.Flags().Lookup("ca"); ca != nil && ca.Changed { // "renew" needs no other context.
			add(client.LoadContext(tree.ContextFile(tree.OfCA(ca.Value.String()))))
		}
		return addresses
	})
}

// Close ends what the invocation has started.
func (a *App) Close() {
	if a.tunnel != nil {
		a.tunnel.Close()
	}
}
