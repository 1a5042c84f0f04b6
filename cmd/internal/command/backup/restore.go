package backup

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore"
)

// restorer has the flags that drill and restore share.
type restorer struct {
	*cli.App
	job       restore.Job
	keyFiles  []string
	hasGroups func() bool
	began     time.Time
}

func newRestorer(a *cli.App, c *cobra.Command) *restorer {
	r := &restorer{App: a}
	c.Flags().StringArrayVar(&r.keyFiles, "key", nil, "`FILE` with an operator's backup key, or - for stdin")
	c.Flags().StringVar(&r.job.CA, "ca", "", "`DIR` with the cluster's CAs and their keys (default: from the kit)")
	c.Flags().StringVar(&r.job.Scratch, "scratch", "",
		"`DIR` for temporary files (default: the system's temporary directory)")
	c.Flags().BoolVar(&r.job.DespiteLedger, "despite-ledger", false,
		"continue even if ledger entries are missing or damaged")
	c.Flags().StringArrayVar(&r.job.IgnoredSigners, "ignore-signer", nil,
		"do not apply the ledger of the other signer `KEY`")
	c.Flags().IntVar(&r.job.Groups, "groups", 0,
		"number of mail groups, a multiple of the backup's (default: as in the backup)")
	addOmitFlag(c, &r.job.Omit)
	r.hasGroups = func() bool { return c.Flags().Changed("groups") }
	return r
}

// prepareJob gives the job its source, and reads the backup keys.
func (r *restorer) prepareJob(o *restore.Source) (err error) {
	if r.hasGroups() && r.job.Groups < 1 {
		return cli.FewGroups(r.job.Groups)
	}
	r.began, r.job.Source = time.Now(), o
	r.job.Keys, err = readBackupKeys(r.App, r.keyFiles)
	return err
}

const drillHelp = `Tests disaster recovery by restoring a backup (default: the newest) into a temporary
directory, which is then deleted. Every object is decrypted with one operator's key, and
all rows and bodies are checked against their digests. The command prints the recovery
point and the duration. It opens no port and writes nothing to the destination, so it
can run on a machine that has no access to the cluster.

With --kit, the drill also tests the recovery kit: its CAs must be the ones that the
nodes trusted. If this machine has a context for the cluster, the drill also compares
the kit with the running cluster and reports the result to the cluster. The exit code is
7 if the kit is outdated. The drill names each key that the kit lacks.`

func newDrill(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "drill [NUMBER] --key FILE", Short: "Test that a backup can be restored", Long: drillHelp,
		Args: cobra.MaximumNArgs(1), Annotations: map[string]string{provesKit: "yes"},
	}
	r := newRestorer(a, c)
	return readsBackups(a, c, true, func(ctx context.Context, o *restore.Source) error {
		if err := r.prepareJob(o); err != nil {
			return err
		}
		return r.job.Drill(ctx, func(result *restore.Result) error {
			return a.Out.Document(describeResult("BackupDrill", result, r.began))
		})
	})
}

const restoreHelp = `Restores a backup (default: the newest) for disaster recovery. The command creates all
files of a cluster in DIR, as "sealmq init" does for a new cluster. The number, names
and addresses of the nodes may differ from the old cluster. The first node gets the
data, and the others copy it when they start. Start the nodes, then run
"sealmq backup open" and "sealmq backup finish".

Messages that were acknowledged after the backup are redelivered. Messages that were
sent after the backup are lost. Erasures and all losses of access stay in
effect. Use --dry-run to preview the result.

To undo an attacker's erasures or blocks, choose a backup from before them, and name their
entries of "sealmq backup ledger" with --omit. The command lists them, and prints a code
for --confirm-omit. The restored cluster audits them, and its backups omit them too.

With --kit, the destination, the signer and the keys come from the recovery kit, and the
nodes are those at the time of the backup, unless other flags override them. The head in
a kit is only a lower bound and cannot rule out a rollback of the destination. The restore
therefore requires either --expect with a recent head, or --yes.

With --groups, each mail group is divided into several, so that the cluster can grow to
more nodes.

Without --one-pass, nothing is written until the entire backup has been verified. To
resume an interrupted restore, run the same command again.`

func newRestore(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "restore [NUMBER] --kit FILE --key FILE --out DIR", Short: "Restore a cluster from a backup",
		Long: restoreHelp, Args: cobra.MaximumNArgs(1),
	}
	r := newRestorer(a, c)
	var tree cli.TreeFlags
	var dry, onePass bool
	tree.Add(c)
	addConfirmOmitFlag(c, &r.job.Omit)
	c.Flags().BoolVar(&dry, "dry-run", false, "only list what would be restored")
	c.Flags().BoolVar(&r.job.NewCA, "new-ca", false,
		"create new CAs if the old ones are lost; services need new certificates")
	c.Flags().BoolVar(&onePass, "one-pass", false,
		"verify objects during the restore instead of first, to read them only once")
	c.PreRunE = func(*cobra.Command, []string) error {
		if tree.Keys.External != "" && !r.job.NewCA {
			return fail.Usage("--external-keys requires --new-ca. The old CAs keep their keys where they are")
		}
		if dry {
			return nil
		}
		hasCA, hasKit := r.job.CA != "", c.Flag("kit").Value.String() != ""
		if hasCA && r.job.NewCA || !hasCA && !r.job.NewCA && !hasKit {
			return fail.Usage("pass --kit FILE, or exactly one of --ca DIR (the old cluster's ca/ directory) and " +
				"--new-ca (if that directory is lost)")
		}
		return tree.Check(c)
	}
	cli.AddKeyFlags(c, &tree.Keys)
	return readsBackups(a, c, true, func(ctx context.Context, o *restore.Source) error {
		if err := r.prepareJob(o); err != nil {
			return err
		}
		if dry {
			result, err := r.job.Preview(ctx)
			if err != nil {
				return err
			}
			return a.Out.Document(describeResult("BackupRestore", result, r.began))
		}
		result, err := r.job.Restore(ctx, restore.Target{
			Options: tree.Options, Confirmed: a.Yes, OnePass: onePass, SignerChosen: c.Flags().Changed("signer"),
			NodesChosen: tree.Members != nil || c.Flags().Changed("nodes") || c.Flags().Changed("port"),
		})
		if err != nil {
			return err
		}
		return a.Out.Document(describeRestore(result, r.began, tree.OperatorListener))
	})
}
