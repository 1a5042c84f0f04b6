package backup

import (
	"context"
	"errors"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/fail"
)

// reportFailedDrill records in the audit log that a drill has ended with an error, so that security reports stop
// relying on an earlier drill. A mistyped command says nothing about the backup, and --from may be mistyped too.
func (o *offsite) reportFailedDrill(ctx context.Context, a *cli.App, outcome error, hasFrom bool) {
	exit := fail.Explain(backupFailure(outcome)).Exit
	mistyped := exit == fail.ExitUsage || o.number != 0 && errors.Is(outcome, backup.ErrNoBackup)
	if !o.tells(a) || o.signer == "" || mistyped || hasFrom && exit == fail.ExitUnreachable {
		return
	}
	err := a.With(ctx, func(ctx context.Context, c *client.Client) error {
		if b, err := admin.New(c).Backups(ctx); err != nil || b.Signer != o.signer {
			return err
		}
		return admin.New(c).NoteFailedDrill(ctx, o.number)
	})
	if err != nil {
		a.Out.Say("could not record the failed drill in the audit log: %v", err)
	}
}
