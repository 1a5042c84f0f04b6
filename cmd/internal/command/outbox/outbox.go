// Package outbox implements the commands under "sealmq outbox".
package outbox

import (
	"cmp"
	"context"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/outbox"
)

const help = `An application sends a message in its own transaction by inserting a row into a table of
PostgreSQL. A relay delivers the rows, keeps them, and sends them again after a restore
of the cluster.

The database's address is in --database, or else in SEALMQ_DATABASE. The variables of
libpq, such as PGPASSWORD, complete it. Only the relay needs the cluster.`

const databaseVariable = "SEALMQ_DATABASE"

// command has the flags that all commands of the group share.
type command struct {
	*cli.App
	address, schema string
}

// NewCommand returns the command "sealmq outbox".
func NewCommand(a *cli.App) *cobra.Command {
	o := &command{App: a}
	group := cli.Group("outbox", "Send messages in a transaction of PostgreSQL", help, o.newInit(), o.newRelay(),
		o.newStatus(), o.newRetry(), o.newDrop(), o.newResend(), o.newAccept())
	for _, c := range group.Commands() {
		c.Args = refuseArguments
		c.Flags().StringVar(&o.address, "database", "", "the `URL` of PostgreSQL; other users can see a password here")
		c.Flags().StringVar(&o.schema, "schema", outbox.DefaultSchema, "the `NAME` of the schema with the tables")
	}
	return group
}

// refuseArguments does not repeat an argument, which is most likely an address with its password.
func refuseArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fail.Usage("%s takes no argument: put the database's address into %s", cmd.CommandPath(),
			databaseVariable)
	}
	return nil
}

// withDatabase returns the function of a command that uses the database.
func (o *command) withDatabase(do func(context.Context, *outbox.Database) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("database") && o.address == "" { // An unset shell variable must not choose another one.
			return fail.Usage("--database is empty")
		}
		address := cmp.Or(o.address, os.Getenv(databaseVariable))
		if cmp.Or(address, os.Getenv("PGHOST"), os.Getenv("PGDATABASE"), os.Getenv("PGSERVICE")) == "" {
			return fail.Usage("no database: set %s or --database to postgres://USER@HOST/DATABASE", databaseVariable)
		}
		db, err := outbox.Open(address, o.schema)
		if err != nil {
			return err
		}
		defer db.Close()
		ctx, stop := cli.UntilSignal(cmd.Context())
		defer stop()
		if cmd.Flags().Changed("timeout") && cmd.Name() != "relay" { // Otherwise a large table may take its time.
			ctx, stop = o.Request(ctx)
			defer stop()
		}
		return o.completeError(do(ctx, db))
	}
}

func (o *command) newInit() *cobra.Command {
	var roles outbox.Roles
	var onlyPrint bool
	create := o.withDatabase(func(ctx context.Context, db *outbox.Database) error {
		waiting := time.AfterFunc(5*time.Second, func() {
			o.Out.Say("waiting for transactions that use the outbox")
		})
		done, err := db.Init(ctx, roles)
		waiting.Stop()
		if err != nil {
			return err
		}
		return o.Out.Document(clidoc.OutboxInit{
			Kind: "OutboxInit", Schema: o.schema, Created: done.Created, Upgraded: done.Upgraded,
		})
	})
	c := &cobra.Command{
		Use: "init", Short: "Create or upgrade the tables of the outbox and the inbox, or print their SQL",
		Long: `Creates the tables in one transaction, and grants access to the roles that you name. Whoever
can insert into the outbox can send as the relay's service.

If the tables have an earlier version, it upgrades them, and the grants of their roles. Each
attempt holds up the application's inserts for at most a second. The printed SQL does the same.`,
		Example: `  sealmq outbox init
  sealmq outbox init --print --app-role shop --relay-role shop_relay > 0042_outbox.sql`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !onlyPrint {
				return create(cmd, args)
			}
			sql, err := outbox.FormatSQL(o.schema, roles)
			if err != nil {
				return err
			}
			return o.Out.Document(clidoc.OutboxInit{Kind: "OutboxInit", Schema: o.schema, SQL: sql})
		},
	}
	c.Flags().BoolVar(&onlyPrint, "print", false, "print the SQL for a migration tool, and do not connect")
	c.Flags().StringVar(&roles.Application, "app-role", "", "let this `ROLE` insert into the outbox and use the inbox")
	c.Flags().StringVar(&roles.Relay, "relay-role", "", "let this `ROLE` run the relay and the other outbox commands")
	return c
}
