package cluster

import (
	"cmp"
	"context"
	"encoding/hex"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/report"
)

const reportHelp = `Writes a report for auditors to DIR, as one HTML page and as JSON. It has the findings of
"doctor --security", the permissions, key ages, retention, backups, erasures and the
state of the audit log. A table maps controls of HIPAA, GDPR and SOC 2 to that evidence.

The file names contain the time, so earlier reports are kept. The report lists the
changes since the newest report in DIR, or since the one that --previous names. Its hash
is recorded in the audit log. If that fails, the files stay and the exit code is 9.

The command needs an operator. Whatever it cannot read is marked as not checked. Findings
do not affect the exit code.`

// NewReportCommand returns the command "sealmq report".
func NewReportCommand(a *cli.App) *cobra.Command {
	var out, previous string
	c := &cobra.Command{
		Use: "create --out DIR", Short: "Write a security report as HTML and JSON", Long: reportHelp,
		Args: cobra.NoArgs, Example: `  sealmq --as admin report create --out reports`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if out == "" {
				return fail.Usage("name the directory for the report with --out DIR")
			}
			return createReport(cmd.Context(), a, report.Directory(out), previous)
		},
	}
	c.Flags().StringVar(&out, "out", "", "write the report to the directory `DIR`")
	c.Flags().StringVar(&previous, "previous", "", "compare with the report in this JSON `FILE`")
	return cli.Group("report", "Create security reports for auditors", reportHelp, c)
}

func createReport(ctx context.Context, a *cli.App, dir report.Directory, previousPath string) error {
	newest, err := dir.Newest()
	var previous *report.Saved
	if path := cmp.Or(previousPath, newest); err == nil && path != "" {
		previous, err = report.Load(path)
	}
	if err != nil {
		return err
	}
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		r, err := report.Gather(ctx, a.Env(), c, previous)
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
			Hint:    "create another report when the cluster has a quorum and its upgrade is finished",
		}
	})
}
