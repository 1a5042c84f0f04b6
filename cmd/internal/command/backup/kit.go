package backup

import (
	"context"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore"
)

const kitHelp = `Writes a recovery kit: one file with the destination, the signer, the head, and the
certificate authorities (CAs) with their keys. It includes org.key and web.key if they
are beside the CAs, and warns if the cluster needs one that is not.
Besides the kit, a restore needs only an operator's backup key and the storage
credentials. Run this command as an operator on the host that has the CAs.

Of a key in an HSM or KMS, the kit has only the name. A restore then also needs the
signing program.

The kit is encrypted with its own passphrase. Keep it off-site, and never on a node or
at the destination. The cluster records only a digest of the kit and its creation time.

A kit does not expire. It becomes outdated when the destination, the CAs or the
organisation's key change, and after a restore. "sealmq doctor --security" and
"sealmq backup drill --kit" report an outdated kit.
With --yes, the command replaces an existing kit in FILE, provided that it is for the
same cluster and has the same passphrase.

The signer, the destination and the nodes are what the cluster reports. To check them,
pass --signer, --to and --member. If they differ from those of a replaced kit, the
command warns, and keeps a copy of that kit beside FILE.`

type kitCommand struct {
	*cli.App
	writer         restore.KitWriter
	passphraseFile string
}

func newKit(a *cli.App) *cobra.Command {
	k := &kitCommand{App: a}
	c := &cobra.Command{
		Use: "kit --out FILE", Short: "Write a recovery kit for disaster recovery", Long: kitHelp,
		Args: cobra.NoArgs,
		Example: `  sealmq backup kit --out prod.kit --passphrase-file kit.pass
  sealmq backup drill --kit prod.kit --passphrase-file kit.pass --key ann.key`,
		RunE: func(cmd *cobra.Command, _ []string) error { return k.run(cmd.Context()) },
	}
	c.Flags().StringVar(&k.writer.File, "out", "", "`FILE` to create")
	c.Flags().StringVar(&k.passphraseFile, "passphrase-file", "", kitPassphraseFlag)
	c.Flags().StringVar(&k.writer.CA, "ca", "", "`DIR` with the cluster's CAs (default: next to the context file)")
	c.Flags().StringVar(&k.writer.StoreCA, "store-ca", "",
		"`FILE` with the S3 server's CA certificate (default: the destination's ca=)")
	c.Flags().StringVar(&k.writer.Signer, "signer", "", "fail unless the backups have this signer `KEY`")
	c.Flags().StringVar(&k.writer.Destination, "to", "", "fail unless the backups have this `DESTINATION`")
	c.Flags().StringArrayVar(&k.writer.Members, "member", nil, "fail unless these are the nodes, each `NAME=HOST:PORT`")
	return c
}

func (k *kitCommand) run(ctx context.Context) (err error) {
	w := &k.writer
	if w.File == "" {
		return fail.Usage("missing --out FILE: where to write the kit")
	}
	if w.Replaces, err = restore.CheckKitFile(w.File, k.Yes); err != nil {
		return err
	}
	if w.CA, err = k.CADir(w.CA); err != nil {
		return err
	}
	w.Env = newEnv(k.App)
	w.ReadPassphrase = func() (string, error) { return kitPassphrase(k.App, k.passphraseFile, true) }
	d, err := w.Write(ctx)
	if err != nil {
		return err
	}
	if err := k.Out.Document(d); err != nil {
		return err
	}
	k.Out.Say("\nKeep the kit off-site, separate from its passphrase.\n%s\n"+
		"next:  sealmq backup drill --kit %s --key FILE", restore.NeverInKit, shell.Quote(w.File))
	return nil
}

// provesKit is the annotation of a command whose success says that the kit is good.
const provesKit = "proves-kit"

// askAboutKit compares the kit with the running cluster, if the command proves kits and this machine has a context.
func askAboutKit(ctx context.Context, a *cli.App, cmd *cobra.Command, o *restore.Source) error {
	if cmd.Annotations[provesKit] == "" || !o.HasKitSigner() || cmd.Flags().Changed("ca") {
		return nil
	}
	named := a.ContextPath != "" || os.Getenv("SEALMQ_CONTEXT") != "" || a.CredentialsFile() != ""
	if _, err := a.ContextFile(); err != nil && !named {
		return nil
	}
	return o.CheckKitIsCurrent(ctx, a.LoadContext, named, cmd.Flags().Changed("expect"))
}

// takeKit opens the kit of --kit, if there is one, and lets it complete the source.
func takeKit(a *cli.App, cmd *cobra.Command, o *restore.Source, passphraseFile string) (err error) {
	keys, _ := cmd.Flags().GetStringArray("key")
	switch {
	case o.KitFile == "" && (passphraseFile != "" || cmd.Flags().Changed("kit")):
		return fail.Usage("missing --kit FILE: the file that sealmq backup kit created")
	case o.KitFile == "":
		return nil
	case passphraseFile == "-" && slices.Contains(keys, "-"):
		return fail.Usage("--key and --passphrase-file cannot both read stdin")
	}
	o.Kit, err = restore.ReadKit(o.KitFile, func() (string, error) { return kitPassphrase(a, passphraseFile, false) })
	if err != nil {
		return restore.ExplainFailure(err)
	}
	o.FollowKit()
	return nil
}
