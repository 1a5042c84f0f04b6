package access

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/service"
)

const serviceExportHelp = `Prints the services with their grants, titles and quotas as a TOML file for "sealmq service
apply". The file has no secrets, so you can keep it in Git. A viewer may run the command.

A service is listed as an owner only if the organisation's signature on its title is valid.`

const serviceApplyHelp = `Compares a file of "sealmq service export" with the cluster, adds what the cluster lacks, and
prints the difference. Run it again to finish after an interruption.

What the file lacks is kept. With --prune, such grants, titles, quotas and rate limits are
removed, after a confirmation that lists them. No mailbox or message is ever deleted.

A new owner needs the organisation's key, and without it nothing is changed. If its title
overlaps another service's, it also needs --yes, or the command exits with 6. The command
creates no keys: for a missing service, it prints the "sealmq service add" and exits with 9.

--check changes nothing, needs only a viewer, and exits with 11 if there is any difference.`

// accessFileCommand has what "service export" and "service apply" share.
type accessFileCommand struct {
	*cli.App
	ca  string
	key [32]byte
}

func (f *accessFileCommand) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&f.ca, "ca", "", "`DIR` of the organisation (default: the CAs next to the context file)")
	const usage = "verify titles with the organisation's public `KEY` (default: that in DIR or in a certificate)"
	c.Flags().Func("org-key", usage, func(text string) (err error) {
		if f.key, err = parseIdentityKey(text); err != nil {
			return fail.Usage("must be the 64 hexadecimal digits that sealmq org show --key prints")
		}
		return nil
	})
}

func (f *accessFileCommand) withCluster(ctx context.Context, do func(context.Context, access.Cluster) error) error {
	if f.ca != "" && !ca.HasAuthorities(f.ca) {
		if found, err := ca.OpenOrganisation(f.ca); found == nil {
			return cmp.Or(err, fail.NotFound("pass the directory that has org.pem", "there is no organisation in %s",
				f.ca))
		}
	}
	return f.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		cluster, err := describeCluster(f.App, c, f.ca)
		if err != nil {
			return err
		}
		cluster.Key = f.key
		return fail.Signing(do(ctx, cluster))
	})
}

func newServiceExport(a *cli.App) *cobra.Command {
	f := &accessFileCommand{App: a}
	c := &cobra.Command{
		Use: "export", Short: "Print the access of all services as a file", Long: serviceExportHelp, Args: cobra.NoArgs,
		Example: "  sealmq service export > access.toml",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.withCluster(cmd.Context(), func(ctx context.Context, cluster access.Cluster) error {
				d, err := cluster.Export(ctx)
				if err != nil {
					return err
				}
				return a.Out.Document(d)
			})
		},
	}
	f.addFlags(c)
	return c
}

type serviceApply struct {
	accessFileCommand
	check, prune bool
	path         string
	file         *access.File
}

// applyGarbagePercent keeps the heap close to what is in use, because reading the largest access files takes much.
const applyGarbagePercent = 20

func newServiceApply(a *cli.App) *cobra.Command {
	s := &serviceApply{accessFileCommand: accessFileCommand{App: a}}
	c := &cobra.Command{
		Use: "apply FILE", Short: "Make the access of all services match a file", Long: serviceApplyHelp,
		Args: cobra.ExactArgs(1),
		Example: `  sealmq service apply access.toml --check
  sealmq service apply access.toml`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			defer debug.SetGCPercent(debug.SetGCPercent(applyGarbagePercent))
			s.path = args[0]
			if s.file, err = access.ReadFile(s.path); err != nil {
				return err
			}
			if s.check {
				return s.withCluster(cmd.Context(), s.checkFile)
			}
			return s.withCluster(cmd.Context(), s.applyFile)
		},
	}
	c.Flags().BoolVar(&s.check, "check", false, "only print the difference, including what --prune removes")
	c.Flags().BoolVar(&s.prune, "prune", false, "also remove the grants, titles and limits that the file lacks")
	s.addFlags(c)
	return c
}

func (s *serviceApply) compare(ctx context.Context, cluster access.Cluster, mode access.Mode) (*access.Plan, error) {
	plan, err := cluster.Compare(ctx, s.file, mode)
	if err != nil {
		return nil, err
	}
	if s.file.MayBeCutOff {
		s.Out.Say("warning: %s may be cut off, because it does not end with this line: %s", s.path, api.AccessLastLine)
	}
	return plan, nil
}

func (s *serviceApply) checkFile(ctx context.Context, cluster access.Cluster) error {
	plan, err := s.compare(ctx, cluster, access.Check)
	if err != nil {
		return err
	}
	sayWarnings(s.App, plan.Warnings)
	d := plan.Describe()
	if err := s.Out.Changes(d); err != nil || len(d.Items) == 0 {
		return err
	}
	return &fail.Error{Exit: fail.ExitFindings, Code: "drift",
		Message: fmt.Sprintf("the cluster differs from %s in %d place(s)", s.path, len(d.Items)),
		Hint:    "correct the file, or have an operator apply it. Removals need --prune"}
}

func (s *serviceApply) applyFile(ctx context.Context, cluster access.Cluster) error {
	request, cancel := s.Request(ctx)
	defer cancel()
	if err := service.RefuseViewer(request, cluster.Client, "apply a file"); err != nil {
		return fail.HintOn(client.CodePermissionDenied, err, "add --check, or act as an operator")
	}
	mode := access.Add
	if s.prune {
		mode = access.Prune
	}
	plan, err := s.compare(ctx, cluster, mode)
	if err != nil {
		return err
	}
	if err := plan.CheckSigning(); err != nil {
		return err
	}
	if err := plan.CheckExclusive(s.Yes); err != nil {
		return err
	}
	sayWarnings(s.App, plan.Warnings)
	if err := s.confirmRemovals(ctx, plan.ListRemovals()); err != nil {
		return err
	}
	failed := plan.Apply(ctx)
	d := plan.Describe()
	if err := cmp.Or(failed, s.Out.Changes(d)); err != nil {
		return err
	}
	if kept := d.Count(api.AccessKept); kept > 0 {
		s.Out.Say("warning: kept %d thing(s) that the file lacks. To remove them, add --prune", kept)
	}
	if d.Count(api.AccessWaiting) > 0 {
		return &fail.Error{Exit: fail.ExitPartial, Code: "partial",
			Message: "the file has services that are missing or blocked, and they got nothing",
			Hint:    "run the commands in the output and apply the file again, or take those services out of it"}
	}
	return nil
}

// confirmRemovals does not accept --yes for a file that may be cut off, because a job always passes that flag.
func (s *serviceApply) confirmRemovals(ctx context.Context, removals api.AccessChanges) error {
	if len(removals.Items) == 0 || s.Yes && !s.file.MayBeCutOff {
		return nil
	}
	list := strings.TrimSuffix(api.Text(removals), "\n")
	if !s.CanAsk() {
		hint := "add --yes to confirm"
		if s.file.MayBeCutOff {
			hint = "the file is empty or may be cut off, so --yes is not enough. Confirm on a terminal. Or, if the " +
				"file is complete, end it with this line:\n" + api.AccessLastLine
		}
		return fail.WithHint(fail.Usage("nothing was changed, because these removals are not confirmed:\n%s", list),
			"%s", hint)
	}
	s.Out.Line(list)
	if !s.AskToContinue(ctx, "These %d removal(s) delete no message.", len(removals.Items)) {
		return fail.Usage("the change was not confirmed: nothing was changed")
	}
	return nil
}
