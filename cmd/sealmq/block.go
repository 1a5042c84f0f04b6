package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

const blockHelp = `Ends the access of a service at once, on all nodes, whatever it owns or was granted:
its connections end, what it has leased goes back, and its certificates from before
this moment are refused. Do this when a certificate or its key was stolen, or when a
service must stop. What it owns stays.

NAME is a service, operator/NAME or monitor/NAME. Its rightful owner goes on as before
with a new certificate: see "sealmq renew --new-keys NAME". To end a stolen certificate
of your own as an operator, renew it first, and then block your own name: that ends all
older ones.

"sealmq unblock NAME" gives the access back, with the old certificates.`

func newBlock(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "block NAME", Short: "End a service's access", Long: blockHelp, Args: cobra.ExactArgs(1),
		Example: `  sealmq --as admin block billing
  sealmq --as admin block ls`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				before, late, err := c.Block(ctx, args[0])
				if err != nil {
					return needsAdmin(c, err)
				}
				if len(late) > 0 {
					a.out.say("%s did not answer, and will serve nobody until they know of this",
						strings.Join(late, ", "))
				}
				return a.out.document(blockedDoc{Kind: "Blocked", Name: args[0], Before: stamp(before)})
			})
		},
	}
	c.AddCommand(newBlockList(a))
	return c
}

func newBlockList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List who is blocked", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				blocks, err := client.Collect(c.Blocks(ctx))
				if err != nil {
					return needsAdmin(c, err)
				}
				d := blockListDoc{Kind: "BlockList", Items: []blockItem{}}
				for _, b := range blocks {
					d.Items = append(d.Items, blockItem{b.Principal, stamp(b.Before), b.By, stamp(b.At)})
				}
				return a.out.document(d)
			})
		},
	}
}

func newUnblock(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "unblock NAME", Short: "Give a blocked service its access back", Args: cobra.ExactArgs(1),
		Long: `Gives a service its access back, with all its certificates. After a theft, let it have
a new certificate instead: the thief would get in again, too.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				late, err := c.Unblock(ctx, args[0])
				if err != nil {
					err = hintOn(client.CodeNotFound, err, "sealmq block ls lists who is blocked")
					return needsAdmin(c, err)
				}
				if len(late) > 0 {
					a.out.say("%s did not answer, and may refuse it for a while", strings.Join(late, ", "))
				}
				return a.out.document(doneDoc{Kind: "Done", What: "unblocked", Name: args[0]})
			})
		},
	}
}

// needsAdmin adds to a refusal who may do what was asked.
func needsAdmin(c *client.Client, err error) error {
	if strings.HasPrefix(c.Principal(), operatorPrefix) {
		return err
	}
	return hintOn(client.CodePermissionDenied, err, "an operator may do this: sealmq --as admin ...; or a service "+
		"with a grant for %s on '>'", wire.ActionAdmin)
}
