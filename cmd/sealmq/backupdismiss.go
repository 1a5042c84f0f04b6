package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/doctor"
)

const backupDismissHelp = `A restore cannot carry everything over: the destination of backups, and settings such as
operator.listen or root_key. "sealmq doctor" warns of each until it is set up again.
This command ends the warning for those that the restored cluster is not meant to have.`

func newBackupDismiss(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "dismiss NAME...", Short: "Do without something that a restore could not carry over",
		Long: backupDismissHelp, Args: cobra.MinimumNArgs(1), Example: "  sealmq backup dismiss zone operator.listen",
		RunE: func(cmd *cobra.Command, names []string) error {
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				b, err := c.Backups(ctx)
				if err != nil {
					return operatorsOnly(err)
				}
				names = slices.Compact(slices.Sorted(slices.Values(names)))
				for _, name := range names {
					if !slices.Contains(b.ToDo, name) {
						return notThere("sealmq doctor names what is left, as restore_unfinished",
							"no restore has left %s to set up", name)
					}
				}
				if _, err := c.NoteDone(ctx, names...); err != nil {
					return operatorsOnly(err)
				}
				return a.out.document(doneDoc{"Done", "dismissed", strings.Join(names, " ")})
			})
		},
	}
}

// leftToSetUp returns what a restore could not carry over, and nobody has set up again.
func leftToSetUp(ctx context.Context, c *client.Client, b *client.Backups) ([]unfinishedDoc, error) {
	left := []unfinishedDoc{}
	if len(b.ToDo) == 0 {
		return left, nil
	}
	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	for _, f := range doctor.Unfinished(b, s.Nodes) {
		left = append(left, unfinishedDoc{f.Subject, f.Evidence, f.Next})
	}
	return left, nil
}
