package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/backup"
)

const backupVerifyHelp = `Reads the ledger and every object of a backup, else of the newest, and checks them
against the signer's signatures. It needs no key, and writes nothing to the destination.
The exit code is 7 if something is damaged or missing, and 5 if it could not be read now.

Without --signer it asks the cluster for signer and head, and tells it the result.`

func newBackupVerify(a *app) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "verify [NUMBER]", Short: "Prove that a backup is whole", Long: backupVerifyHelp,
		Args: cobra.MaximumNArgs(1),
	}
	c.Flags().BoolVar(&all, "all", false, "verify all other backups, too")
	return a.readsBackups(c, true, func(ctx context.Context, o *offsite) error {
		l, err := o.series.Backup(ctx, o.number, o.expect)
		if err != nil {
			return err
		}
		var progress backup.Progress
		stop := a.showProgress("verifying", &progress)
		v, err := o.series.Verify(ctx, l, o.expect, all, &progress)
		if stop(); err != nil {
			return err
		}
		d := backupVerifiedDoc{
			Kind: "BackupVerified", OK: len(v.Faults) == 0, Number: l.Number, Time: stamp(l.Time()),
			Head:    v.Head.String(),
			Objects: v.Objects, Bytes: v.Bytes, Faults: []backupFault{}, Extra: append([]string{}, v.Extra...),
		}
		var worst *backup.Fault
		for _, f := range v.Faults {
			d.Faults = append(d.Faults, backupFault{f.Name, explain(backupFailure(f)).code})
			if worst == nil || worst.State == backup.ErrUnread {
				worst = f
			}
		}
		if err := a.out.document(d); err != nil {
			return err
		}
		if worst != nil {
			return worst
		}
		o.noteVerified(ctx, a, l)
		return nil
	})
}

// noteVerified tells the cluster that has named the signer.
func (o *offsite) noteVerified(ctx context.Context, a *app, l *backup.List) {
	if !o.asked {
		return
	}
	err := a.with(ctx, func(ctx context.Context, c *client.Client) error {
		_, err := c.NoteVerified(ctx, client.Backup{Number: l.Number, Time: l.Time()})
		return err
	})
	if err != nil {
		a.out.say("the cluster does not know that this backup is verified: %v", err)
	}
}

type backupVerifiedDoc struct {
	Kind    string        `json:"kind"`
	OK      bool          `json:"ok"`
	Number  uint64        `json:"number,string"`
	Time    stamp         `json:"time"`
	Head    string        `json:"head"`
	Objects int           `json:"objects"`
	Bytes   int64         `json:"bytes"`
	Faults  []backupFault `json:"faults"`
	Extra   []string      `json:"extra"`
}

type backupFault struct {
	Name  string `json:"name"`
	State string `json:"state"` // damaged, missing or unread
}

func (d backupVerifiedDoc) render(p *page) {
	var rows [][]string
	for _, f := range d.Faults {
		rows = append(rows, []string{f.State, f.Name})
	}
	for _, name := range d.Extra {
		rows = append(rows, []string{"in no backup", fmt.Sprintf("%q", name)})
	}
	if p.table(nil, rows); d.OK {
		p.line("backup %d of %s is whole: %d objects, %s; head %s", d.Number, d.Time, d.Objects, humanBytes(d.Bytes),
			d.Head)
	}
}
