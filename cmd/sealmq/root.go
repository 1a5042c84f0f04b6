package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/command/access"
	"github.com/sealmq/sealmq/cmd/internal/command/backup"
	"github.com/sealmq/sealmq/cmd/internal/command/bench"
	"github.com/sealmq/sealmq/cmd/internal/command/cluster"
	"github.com/sealmq/sealmq/cmd/internal/command/console"
	"github.com/sealmq/sealmq/cmd/internal/command/dev"
	"github.com/sealmq/sealmq/cmd/internal/command/finish"
	"github.com/sealmq/sealmq/cmd/internal/command/kubernetes"
	"github.com/sealmq/sealmq/cmd/internal/command/mailbox"
	"github.com/sealmq/sealmq/cmd/internal/command/message"
	"github.com/sealmq/sealmq/cmd/internal/command/node"
	"github.com/sealmq/sealmq/cmd/internal/command/outbox"
	"github.com/sealmq/sealmq/cmd/internal/command/sidecar"
	"github.com/sealmq/sealmq/manage/api"
)

const rootHelp = `SealMQ is an end-to-end encrypted message queue. Services seal (encrypt) messages and send
them to queues called mailboxes. Only the owner of a mailbox can decrypt its messages.
Every message is replicated across three or more nodes.

Try it:
  sealmq dev                          start a cluster on this machine
  sealmq send echo "hello" --reply    in another terminal: send it a message

Commands find a cluster through --context or $SEALMQ_CONTEXT. A service passes the credentials
file that "sealmq service add" writes. "sealmq dev" and "sealmq init" create the operator's context.`

func newRoot(a *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use:           "sealmq",
		Short:         "An encrypted store-and-forward message queue",
		Long:          rootHelp,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cli.OnlyCommands,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			return a.Begin(cmd)
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	flags := root.PersistentFlags()
	flags.StringVar(&a.ContextPath, "context", "",
		"context or credentials `FILE` (default $SEALMQ_CONTEXT, then ~/.config/sealmq/context.toml)")
	flags.StringVar(&a.As, "as", "", "use the identity `NAME` instead of the context's default identity")
	flags.StringVarP(&a.Format, "output", "o", "table", "print results as `FORMAT`: table or json")
	flags.DurationVar(&a.Timeout, "timeout", 30*time.Second,
		"timeout for each request; if given, also for connecting to the cluster")
	flags.BoolVar(&a.Yes, "yes", false, "confirm an action that cannot be undone")
	flags.BoolVarP(&a.Out.Quiet, "quiet", "q", false, "print results and errors only")
	flags.BoolVarP(&a.Out.Verbose, "verbose", "v", false, "print more details")
	root.AddGroup(
		&cobra.Group{ID: "everyday", Title: "Everyday commands:"},
		&cobra.Group{ID: "use", Title: "More on messages:"},
		&cobra.Group{ID: "run", Title: "Run a cluster:"},
		&cobra.Group{ID: "access", Title: "Identities and permissions:"},
		&cobra.Group{ID: "repair", Title: "Back up and repair:"},
		&cobra.Group{ID: "measure", Title: "Demonstrate and measure:"},
		&cobra.Group{ID: "other", Title: "Other:"},
	)
	root.SetHelpCommandGroupID("other")
	root.SetCompletionCommandGroupID("other")
	root.SetOut(a.Out.Stdout)
	root.SetErr(a.Out.Stderr)
	// Help and docs/reference/cli.md show the commands in this order, in which a user comes to need them.
	cobra.EnableCommandSorting = false
	addCommands(root, "everyday", dev.NewCommand(a), access.NewServiceCommand(a), mailbox.NewCommand(a),
		message.NewSendCommand(a), message.NewPublishCommand(a), message.NewWorkCommand(a), sidecar.NewCommand(a),
		message.NewPeekCommand(a), mailbox.NewDeadCommand(a), cluster.NewStatusCommand(a), cluster.NewDoctorCommand(a))
	addCommands(root, "use", message.NewRecvCommand(a), message.NewAckCommand(a), message.NewNackCommand(a),
		message.NewExtendCommand(a), message.NewReplayCommand(a), message.NewDeleteCommand(a),
		outbox.NewCommand(a), mailbox.NewScheduledCommand(a),
		mailbox.NewUploadCommand(a), mailbox.NewExportCommand(a), mailbox.NewImportCommand(a),
		mailbox.NewUnpackCommand(a), mailbox.NewErasureCommand(a), message.NewReceiptCommand(a))
	addCommands(root, "run", dev.NewInitCommand(a), node.NewConfigCommand(a),
		node.NewServerCommand(a), console.NewCommand(a), cluster.NewUpgradeCommand(a),
		cluster.NewClockCommand(a), cluster.NewNodeCommand(a), cluster.NewClusterCommand(a), cluster.NewJobCommand(a),
		cluster.NewConnectionCommand(a), kubernetes.NewCommand(a))
	addCommands(root, "access", access.NewIDCommand(a), access.NewContextCommand(a), access.NewGrantCommand(a),
		access.NewBlockCommand(a), access.NewUnblockCommand(a), access.NewAddressCommand(a),
		access.NewAccountCommand(a), access.NewOrgCommand(a), access.NewQuotaCommand(a), access.NewMetadataCommand(a),
		access.NewIssuerCommand(a), access.NewLoginCommand(a),
		access.NewRenewCommand(a), access.NewAuthorityCommand(a, backup.NewAuthorityRestore(a)),
		access.NewTrustCommand(a), cluster.NewKeyCommand(a), access.NewAuditCommand(a), cluster.NewReportCommand(a))
	addCommands(root, "repair", cluster.NewCapacityCommand(a), backup.NewCommand(a, finish.NewCommand(a)),
		node.NewReseedCommand(a), node.NewRecoverCommand(a), node.NewDebugCommand(a))
	addCommands(root, "measure", dev.NewDemoCommand(a), bench.NewCommand(a))
	addCommands(root, "other", newVersion(a))
	root.AddCommand(topics()...)
	root.InitDefaultCompletionCmd()
	if completion, _, err := root.Find([]string{"completion"}); err == nil {
		completion.Short = "Generate a shell completion script"
		completion.Args, completion.RunE = cli.OnlyCommands, root.RunE
	}
	root.AddCommand(newMan(), message.NewWorkGuardCommand(a), sidecar.NewExecCommand())
	addVersionFlag(a, root)
	refuseUnknownHelp(root)
	root.SetFlagErrorFunc(cli.SuggestFlag)
	a.CompleteNames(root)
	return root
}

// refuseUnknownHelp makes help on a command that does not exist an error, as the command itself is.
func refuseUnknownHelp(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"})
	help.Args = func(_ *cobra.Command, args []string) error {
		found, rest, err := root.Find(args)
		if err != nil || !found.HasSubCommands() {
			return err
		}
		return cli.OnlyCommands(found, rest)
	}
}

func addCommands(root *cobra.Command, group string, commands ...*cobra.Command) {
	for _, c := range commands {
		c.GroupID = group
		root.AddCommand(c)
	}
}

func newVersion(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of this program",
		Args:  cobra.NoArgs,
		RunE:  func(*cobra.Command, []string) error { return a.Out.Document(api.BuildVersion()) },
	}
}

// addVersionFlag makes "sealmq --version" the same as "sealmq version".
func addVersionFlag(a *cli.App, root *cobra.Command) {
	asked, otherwise := root.Flags().Bool("version", false, "print the version of this program"), root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *asked {
			return a.Out.Document(api.BuildVersion())
		}
		return otherwise(cmd, args)
	}
}
