package backup

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore"
	"github.com/sealmq/sealmq/manage/tree"
)

const authorityRestoreHelp = `Replaces a lost CA machine while the cluster keeps running. The command creates DIR with
the CAs and keys of a recovery kit, a new operator "admin", and a context. It contacts
neither the nodes nor the backups.

A kit has no nodes, and nothing that was signed later. Continue with "sealmq node adopt"
and "sealmq org adopt", as in docs/operating/ca-machine.md. "sealmq renew" exits with
code 9 until then.

If the keys were in an HSM or KMS that is lost too, --external-keys or --file-keys creates
new CAs, which sign at once. The kit's CAs stay trusted. Nodes accept the new "admin" only
after you have given them the new ca/*.crt.`

// NewAuthorityRestore returns the command "sealmq authority restore".
func NewAuthorityRestore(a *cli.App) *cobra.Command {
	var file, passphraseFile, dir string
	var members []string
	var successors ca.KeyChoice
	c := &cobra.Command{
		Use: "restore --kit FILE --out DIR", Short: "Restore the CAs of a running cluster from a recovery kit",
		Long: authorityRestoreHelp, Args: cobra.NoArgs,
	}
	c.Flags().StringVar(&file, "kit", "", "the recovery kit `FILE`")
	c.Flags().StringVar(&passphraseFile, "passphrase-file", "", kitPassphraseFlag)
	c.Flags().StringVar(&dir, "out", "", "`DIR` to create")
	c.Flags().StringArrayVar(&members, "member", nil, "the present nodes, each `NAME=HOST:PORT` (default: the kit's)")
	cli.AddSuccessorKeyFlags(c, &successors, "NAME-client, -peer and -operator")
	c.RunE = func(*cobra.Command, []string) error {
		if file == "" || dir == "" || c.Flags().Changed("ca") {
			return fail.Usage("this command takes --kit FILE and --out DIR, and no --ca")
		}
		if _, err := os.Lstat(dir); err == nil {
			return fail.Exists(dir+" already exists", "name a new directory")
		}
		kit, err := restore.ReadKit(file, func() (string, error) { return kitPassphrase(a, passphraseFile, false) })
		if err != nil {
			return err
		}
		if members != nil {
			kit.Members = members
		}
		if err := restore.UnpackKit(kit, filepath.Clean(dir), successors); err != nil {
			return err
		}
		next := "sealmq node adopt --help"
		if successors != (ca.KeyChoice{}) {
			next = "docs/operating/ca-machine.md#if-the-hsm-is-lost-too"
		}
		a.Out.Say("the kit was created at %s. Next, see: %s", api.Time(kit.Made), next)
		return a.Out.Document(api.FilesOf(tree.CADir(dir), tree.ContextFile(dir)))
	}
	return c
}
