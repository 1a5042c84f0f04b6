package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// completeWithin is how long a shell waits for names, unless --timeout says otherwise.
const completeWithin = 2 * time.Second

// completeNames makes shells offer identities for --as, and mailboxes to the commands whose first argument is one.
func (a *app) completeNames(c *cobra.Command) {
	if !c.HasParent() {
		c.RegisterFlagCompletionFunc("as", a.completeIdentity)
	}
	for _, sub := range c.Commands() {
		_, args, _ := strings.Cut(sub.Use, " ")
		if strings.HasPrefix(strings.TrimPrefix(args, "["), "MAILBOX") ||
			c.Name() == "mailbox" && sub.Name() != "create" && strings.HasPrefix(args, "NAME") {
			sub.ValidArgsFunction = a.completeMailbox
		}
		a.completeNames(sub)
	}
}

func (a *app) completeIdentity(_ *cobra.Command, _ []string, begun string) ([]string, cobra.ShellCompDirective) {
	var names []string
	if c, err := a.loadContext(); err == nil {
		entries, _ := os.ReadDir(filepath.Dir(c.IdentityDir("")))
		for _, e := range entries {
			if !e.Type().IsRegular() && e.Name()[0] != '.' && strings.HasPrefix(e.Name(), begun) {
				names = append(names, e.Name())
			}
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// completeMailbox offers nothing if anything fails, and never asks for a passphrase.
func (a *app) completeMailbox(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
	path, err := a.contextFile()
	if err != nil || len(args) > 0 && !strings.Contains(cmd.Use, "MAILBOX...") {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	if !cmd.Flags().Changed("timeout") {
		a.timeout = completeWithin
	}
	ctx, cancel := a.request(context.Background())
	defer cancel()
	var names []string
	if c, err := client.Connect(ctx, client.FromContext(path).As(a.as)); err == nil {
		defer c.Close()
		found, _, _ := pageOf(c.Mailboxes(ctx, client.MailboxFilter{Prefix: begun}), wire.PageItems)
		for _, m := range found {
			names = append(names, m.Name)
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
