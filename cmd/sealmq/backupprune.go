package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"
)

const backupPruneHelp = `Deletes the backups that are older than --keep, but never the two newest, then all that
no backup needs any more, then secrets that are older than 6 days. Run it every day,
with credentials that may delete: those of the nodes need not. It can run beside a
backup. Files under an object lock stay, and are counted.`

func newBackupPrune(a *app) *cobra.Command {
	var keepText string
	var dry bool
	c := &cobra.Command{Use: "prune", Short: "Delete old backups", Long: backupPruneHelp, Args: cobra.NoArgs}
	c.Flags().StringVar(&keepText, "keep", "15d", "keep the backups of this `TIME`")
	c.Flags().BoolVar(&dry, "dry-run", false, "only say what would be deleted")
	return a.readsBackups(c, false, func(ctx context.Context, o *offsite) error {
		keep, err := parseDays(keepText)
		if err != nil || keep <= 0 {
			return usage("--keep %s: give a time such as 15d or 48h", keepText)
		}
		if !dry && !a.yes {
			return usage("deleted backups cannot be brought back: add --yes to confirm, or --dry-run to look first")
		}
		if _, err := o.checkClock(ctx, time.Time{}); err != nil {
			return err
		}
		p, err := o.series.Prune(ctx, keep, time.Now(), dry)
		if err != nil {
			return err
		}
		return a.out.document(backupPrunedDoc{"BackupPruned", dry, p.Kept, p.Backups, p.Files, p.Bytes, p.Refused})
	})
}

type backupPrunedDoc struct {
	Kind    string `json:"kind"`
	DryRun  bool   `json:"dry_run"`
	Kept    int    `json:"kept"`
	Backups int    `json:"backups"`
	Files   int    `json:"files"`
	Bytes   int64  `json:"bytes"`
	Refused int    `json:"refused"`
}

func (d backupPrunedDoc) render(p *page) {
	verb := "deleted"
	if d.DryRun {
		verb = "would delete"
	}
	p.line("%s %d backup(s): %d files, %s; %d backup(s) stay", verb, d.Backups, d.Files, humanBytes(d.Bytes), d.Kept)
	if d.Refused > 0 {
		p.line("%d files stay: they are locked, or these credentials may not delete", d.Refused)
	}
}
