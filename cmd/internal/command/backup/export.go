package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	noderestore "github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/restore"
	"github.com/sealmq/sealmq/manage/undo"
	"github.com/sealmq/sealmq/wire"
)

// undoDays is for how long after a backup a mailbox can be brought back that was removed since.
const undoDays = int(backup.SecretsLife / (24 * time.Hour))

var exportHelp = fmt.Sprintf(
	`Extracts the messages of one mailbox from a backup into an export file. The mailbox's
owner reads the file with "sealmq import" or "sealmq unpack". The command needs only a
backup key, and changes nothing in the cluster or at the destination. The messages stay
encrypted end to end.

By default, it uses the newest backup that contains a mailbox with this name. If
messages were discarded or acknowledged by mistake, or if the mailbox was recreated,
select an earlier backup with --before or --backup.

A deleted mailbox can be exported for %d days after the last backup that contains it, or
for the --keep period of "backup prune" if that is shorter. Messages of a mailbox that
still exists can be exported for as long as their backup is retained.

An erased mailbox is exported only if you name its entry of "sealmq backup ledger" with
--omit, and confirm that. A later erasure does not affect the export file, so delete the
file after use. The file is signed with a one-time key, and the owner needs the
fingerprint of that key.`, undoDays)

// manyBackups is the length of a search from which the command advises a shorter one.
const manyBackups = 100

// exporter has the arguments of "backup export".
type exporter struct {
	*cli.App
	options            undo.Options
	keys               []string
	number, before, to string
	omit               restore.Omission
	omitted            []noderestore.LedgerItem
}

func newExport(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "export MAILBOX --key FILE --to FILE", Short: "Recover the messages of one mailbox from a backup",
		Long: exportHelp, Args: cobra.ExactArgs(1),
		Example: "  sealmq backup export orders --key ann.key --to orders.zst\n" +
			"  sealmq --context shop.creds import orders.zst --signer FINGERPRINT",
	}
	e := &exporter{App: a}
	c.Flags().StringArrayVar(&e.keys, "key", nil, "`FILE` with an operator's backup key, or - for stdin")
	c.Flags().StringVar(&e.to, "to", "", "`FILE` to create, or - for stdout")
	c.Flags().StringVar(&e.number, "backup", "", "use the backup with this `NUMBER`")
	c.Flags().StringVar(&e.before, "before", "", "use a backup from before this `TIME`, such as \"2027-01-31 18:00\"")
	c.Flags().StringVar(&e.options.Scratch, "scratch", "",
		"`DIR` for temporary files (default: the system's temporary directory)")
	addOmitFlag(c, &e.omit)
	addConfirmOmitFlag(c, &e.omit)
	read := readsBackups(a, c, true, e.run).RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if err := e.check(args[0]); err != nil {
			return err
		}
		if cmd.Flags().Changed("backup") {
			return read(cmd, []string{e.number})
		}
		return read(cmd, nil)
	}
	return c
}

func (e *exporter) check(mailbox string) (err error) {
	switch {
	case wire.CheckName(mailbox) != nil:
		return fail.Usage("%q is not the name of a single mailbox", mailbox)
	case e.number != "" && e.before != "":
		return fail.Usage("--backup and --before cannot be combined")
	case e.before != "":
		if e.options.Before, _, err = parse.Time(e.before); err != nil {
			return fail.Usage("--before: %v", err)
		}
	}
	e.options.Mailbox, e.options.Scratch = mailbox, cmp.Or(e.options.Scratch, os.TempDir())
	return e.CheckExportTo(e.to)
}

func (e *exporter) run(ctx context.Context, o *restore.Source) (err error) {
	u := &e.options
	u.Store, u.Series, u.Expect, u.Number = o.Store, o.Series, o.Expect, o.Number
	if u.Keys, err = readBackupKeys(e.App, e.keys); err != nil {
		return err
	}
	if o.IsLowerBound && !e.Yes {
		return fail.WithHint(fail.Usage("%s, which could hide an erasure", o.DescribeRollback()),
			"pass a recent head with --expect, or add --yes to export anyway")
	}
	if newer := o.DescribeNewerSigner(); newer != "" {
		e.Out.Line("warning: " + newer)
	}
	if o.Asked { // an erasure counts from when it was made, not from when it has reached the destination
		b, err := o.AskBackups(ctx, false)
		if err != nil {
			return err
		}
		u.Expect.Ledger = max(u.Expect.Ledger, b.LedgerEntries)
	}
	if e.omit.IsUsed() {
		u.Omit = e.chooseOmissions
	}
	searched := 0
	u.Progress = func(number, messages uint64) {
		if messages == 0 {
			searched++
		}
		if messages == 0 && searched == manyBackups {
			e.Out.Say("searching from the newest backup on. To skip some, pass the time of the deletion with --before")
		}
		e.Out.Step("backup %d: %s messages", number, human.Count(int64(messages)))
	}
	var r *undo.Result
	if err := e.WriteExport(e.to, func(w io.Writer) (err error) {
		r, err = undo.Export(ctx, w, *u)
		return err
	}); err != nil {
		if err = e.explain(err); errors.Is(err, backup.ErrDamaged) || errors.Is(err, backup.ErrMissing) {
			return o.Report(ctx, nil, err)
		}
		return err
	}
	d := api.BackupExported{
		Kind: "BackupExported", File: e.to, Signer: r.Signer, Number: r.Backup.Number, Time: api.Time(r.Backup.Time()),
		SecretsOf: r.SecretsOf, Mailbox: u.Mailbox, ID: hex.EncodeToString(r.ID[:]), Owner: r.Owner,
		CreatedAt: api.Time(r.Created), Keys: r.Keys, Messages: r.Messages, Delayed: r.Delayed, Dead: r.Dead,
		Retained: r.Retained,
		Expired:  r.Expired, LeftOut: r.LeftOut, Earlier: r.Earlier, Unsearched: r.Unsearched, UndoDays: undoDays,
		Omitted: restore.DescribeEntries(e.omitted),
	}
	if e.to != "-" {
		return e.Out.Document(d)
	}
	e.Out.Line(strings.TrimSuffix(api.Text(d), "\n")) // stdout has the file, which is of no use without the fingerprint
	return nil
}

func (e *exporter) chooseOmissions(all []noderestore.LedgerItem) (_ []noderestore.LedgerItem, err error) {
	if e.omitted, err = e.omit.ChooseEntries(newEnv(e.App), all); err != nil {
		return nil, err
	}
	return e.omitted, e.omit.ConfirmEntries(newEnv(e.App), e.omitted)
}

// explain gives an error its exit code and advice. It does not wrap it, or the advice for a restore would replace that.
func (e *exporter) explain(err error) error {
	window := fmt.Sprintf("a deleted mailbox can be exported for %d days after the last backup that contains it",
		undoDays)
	search := "check the name, and omit --backup to search all backups; " + window
	if e.number == "" {
		search = "check the name; " + window
	}
	for _, other := range e.options.Series.Others(nil) {
		search += fmt.Sprintf("\nfor the backups of another incarnation: --from DESTINATION --signer %s --expect HEAD",
			other)
	}
	for _, f := range []fail.Error{
		{Err: undo.ErrErased, Exit: fail.ExitNotFound, Code: "erased",
			Hint: "only if an attacker has erased it, see --omit in: sealmq backup export --help"},
		{Err: undo.ErrUnnamed, Exit: fail.ExitConflict, Code: "unnamed_erasure",
			Hint: "the erased mailbox may have had this name. The next backup resolves this: run sealmq backup " +
				"create and try again. If the cluster is lost, restore the backup"},
		{Err: undo.ErrNoMailbox, Exit: fail.ExitNotFound, Code: "not_found", Hint: search},
		{Err: undo.ErrNoSecret, Exit: fail.ExitNotFound, Code: "no_secret", Hint: window},
		{Err: undo.ErrScratch, Exit: fail.ExitUsage, Code: "usage", Hint: "choose a directory with --scratch DIR"},
		{Err: backup.ErrLedger, Exit: fail.ExitIntegrity, Code: "ledger", Hint: "the mailbox might have been erased. " +
			"sealmq backup create rewrites this cluster's ledger entries; the entries of another signer must be " +
			"restored from a copy of the destination"},
	} {
		if errors.Is(err, f.Err) {
			f.Message, f.Err = err.Error(), nil
			return &f
		}
	}
	return err
}
