package cluster

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/report"
)

const reportHelp = `Writes a report for auditors to DIR, as one HTML page and as JSON. It has the findings of
"doctor --security", the permissions, key ages, retention, backups, erasures and the
state of the audit log. A table maps controls of HIPAA, GDPR and SOC 2 to that evidence.

The file names contain the time, so earlier reports are kept. The report lists the
changes since the newest report in DIR, or since the one that --previous names. Its hash
is recorded in the audit log. If that fails, the files stay and the exit code is 9.

The command needs an operator or a viewer. Whatever it cannot read is marked as not
checked. Findings do not affect the exit code. To list certificates that were never used,
it reads the directory "issued" of the CAs, which has no private keys.`

const reportVerifyHelp = `Checks that the JSON file and the HTML page of a report are unchanged. The audit log has
the hash of the JSON file, which in turn has a hash of the page. PATH is either file, or a
directory, which stands for its newest report.

The exit code is 7 if a file was changed, or if the audit log lacks the report. It is 9
for a report that has no hash of its page.`

// NewReportCommand returns the command "sealmq report".
func NewReportCommand(a *cli.App) *cobra.Command {
	var out, previous, ca string
	c := &cobra.Command{
		Use: "create --out DIR", Short: "Write a security report as HTML and JSON", Long: reportHelp,
		Args: cobra.NoArgs, Example: `  sealmq --as admin report create --out reports`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if out == "" {
				return fail.Usage("name the directory for the report with --out DIR")
			}
			return createReport(cmd.Context(), a, report.Directory(out), previous, ca)
		},
	}
	c.Flags().StringVar(&out, "out", "", "write the report to the directory `DIR`")
	c.Flags().StringVar(&previous, "previous", "", "compare with the report in this JSON `FILE`")
	c.Flags().StringVar(&ca, "ca", "", "`DIR` that has the directory \"issued\" (default: ca next to the context file)")
	return cli.Group("report", "Create security reports for auditors", reportHelp, c, &cobra.Command{
		Use: "verify PATH", Short: "Check that both files of a report are unchanged", Long: reportVerifyHelp,
		Args: cobra.ExactArgs(1), Example: `  sealmq --as admin report verify reports`,
		RunE: func(cmd *cobra.Command, args []string) error { return verifyReport(cmd.Context(), a, args[0]) },
	})
}

func verifyReport(ctx context.Context, a *cli.App, path string) error {
	saved, err := report.Find(path)
	if err != nil {
		return err
	}
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		d, err := saved.Verify(ctx, a.Env(), c)
		if err != nil {
			return err
		}
		if err := a.Out.Document(d); err != nil || d.HTML != "" {
			return err
		}
		return &fail.Error{
			Exit: fail.ExitPartial, Code: "partial", Hint: "rely on the JSON file, or create a new report",
			Message: "the page cannot be checked, because the report is from version 0.3.0",
		}
	})
}

// readRegister returns [report.Files.Issued]. A missing register is an error only if the user has named its directory.
func readRegister(a *cli.App, named, cluster string) (map[string]time.Time, error) {
	caDir, err := a.CADir(named)
	if err != nil {
		return nil, nil
	}
	all, unread := ca.Certificates(caDir)
	if len(unread) > 0 {
		a.Out.Say("cannot read the register of certificates: %v", unread[0])
		return nil, nil
	}
	inRegister := func(c ca.Certificate) bool {
		return c.Copy != "" && hex.EncodeToString(c.Name.Cluster[:]) == cluster
	}
	if slices.ContainsFunc(all, inRegister) {
		expired := func(c ca.Certificate) bool { return time.Now().After(c.Until) }
		return cli.NewestIssued(slices.DeleteFunc(all, expired), cluster), nil
	}
	if named != "" {
		return nil, fail.Usage("--ca %s: it has no directory \"issued\" with certificates of this cluster", named)
	}
	return nil, nil
}

func createReport(ctx context.Context, a *cli.App, dir report.Directory, previousPath, ca string) error {
	newest, err := dir.Newest()
	var previous *report.Saved
	if path := cmp.Or(previousPath, newest); err == nil && path != "" {
		previous, err = report.Load(path)
	}
	if err != nil {
		return err
	}
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		issued, err := readRegister(a, ca, c.Cluster())
		if err != nil {
			return err
		}
		files := report.Files{Previous: previous, Issued: issued, SigningKeys: findSigningKeys(a, ca, c.Cluster())}
		r, err := report.Gather(ctx, a.Env(), c, files)
		if err != nil {
			return err
		}
		r.Complete(previous)
		saved, err := dir.Save(r)
		if err != nil {
			return err
		}
		ctx, cancel := a.Request(ctx)
		defer cancel()
		unrecorded := admin.New(c).NoteReport(ctx, saved.Hash)
		err = a.Out.Document(api.ReportCreated{
			Kind: "ReportCreated", HTML: saved.HTMLPath(), JSON: saved.Path, SHA256: hex.EncodeToString(saved.Hash[:]),
			Recorded: unrecorded == nil, Problems: saved.Count("problem"), Warnings: saved.Count("warning"),
			Failed: saved.Count("failed"), NotChecked: saved.Count("not_checked"),
		})
		if err != nil || unrecorded == nil {
			return err
		}
		return &fail.Error{
			Exit: fail.ExitPartial, Code: "partial",
			Message: "the report is written, but its hash may not be in the audit log: " + unrecorded.Error(),
			Hint:    "create another report when the cluster has a quorum",
		}
	})
}
