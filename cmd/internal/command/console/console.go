// Package console implements the command "console".
package console

import (
	"context"
	"log/slog"
	"net"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/web/console"
)

const help = `Serves a web console for browsers on this machine, and prints a link to it. The console
acts as the context's identity, and offers what that identity may do. An operator sees the
cluster's health, mailboxes, access, backups and audit log, and can do the daily work.
The owner of a mailbox gets an inbox that opens, sends and answers messages.

The console listens on 127.0.0.1 only. Each link works once, and when it has been used,
the command prints another. Whoever has a link can act as the identity. Press Ctrl-C to
stop the console. To serve it to a team, use sealmq-web.`

// NewCommand returns the command "sealmq console".
func NewCommand(a *cli.App) *cobra.Command {
	var port uint16
	c := &cobra.Command{
		Use: "console", Short: "Open the cluster in a web browser", Long: help, Args: cobra.NoArgs,
		Example: `  sealmq --as admin console
  sealmq --context billing.creds console   # with the inbox of billing`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			listener, err := network.Listen("127.0.0.1:" + strconv.Itoa(int(port)))
			if err != nil {
				return &fail.Error{Exit: fail.ExitUsage, Code: "port_taken", Err: err, Message: err.Error(),
					Hint: "choose another --port, or omit it"}
			}
			defer listener.Close()
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return serve(ctx, a, c, listener)
			})
		},
	}
	c.Flags().Uint16Var(&port, "port", 0, "`PORT` to listen on, for example for an SSH tunnel (default: a free one)")
	return c
}

func serve(ctx context.Context, a *cli.App, c *client.Client, listener net.Listener) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	unprinted, again := make(chan error, 1), false
	local := &console.Local{Client: c, Log: cli.NewLogger(a.Out.Stderr, "auto", new(slog.LevelVar))}
	local.OnLink = func(link string) {
		err := a.Out.Document(api.Console{Kind: "Console", Principal: c.Principal(), Link: link, Again: again})
		if err != nil && !again { // Without the first link, nobody can use the console.
			unprinted <- err
			stop()
		}
		again = true
	}
	if a.ContextPath != "" {
		local.Flags = []string{"--context", a.ContextPath}
	}
	if a.As != "" {
		local.Flags = append(local.Flags, "--as", a.As)
	}
	if err := local.Serve(ctx, listener); err != nil || len(unprinted) == 0 {
		return err
	}
	return <-unprinted
}
