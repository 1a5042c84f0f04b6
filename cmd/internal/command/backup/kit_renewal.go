package backup

import (
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore"
)

// KitFlags are the flags of a command that replaces a recovery kit after a drill.
type KitFlags struct {
	renewal        restore.KitRenewal
	passphraseFile string
	keyFiles       []string
}

// Add adds the flags to a command.
func (k *KitFlags) Add(c *cobra.Command) {
	c.Flags().StringVar(&k.renewal.File, "kit", "", "recovery kit `FILE` to replace, or to create")
	c.Flags().StringVar(&k.passphraseFile, "passphrase-file", "", kitPassphraseFlag)
	c.Flags().StringArrayVar(&k.keyFiles, "key", nil, "`FILE` with a backup key for the drill, or - for stdin")
	c.Flags().StringVar(&k.renewal.Scratch, "scratch", "",
		"`DIR` for the drill's files (default: the system's temporary directory)")
	c.Flags().StringVar(&k.renewal.StoreCA, "store-ca", "",
		"`FILE` with the S3 server's CA certificate (default: the one in the old kit)")
}

// Open reads the files that the flags name. It asks for all secrets now, so that no later step waits for the operator.
func (k *KitFlags) Open(a *cli.App) (_ *restore.KitRenewal, err error) {
	r := &k.renewal
	r.Env = newEnv(a)
	r.Say = a.Out.Detail // The notes of a kit and a drill advise on the commands that the caller replaces.
	switch {
	case r.File == "" && (k.passphraseFile+r.Scratch+r.StoreCA != "" || k.keyFiles != nil):
		return nil, fail.Usage("missing --kit FILE: the recovery kit to replace, or a name for a new one")
	case r.File == "":
		return r, nil
	case k.passphraseFile == "-" && slices.Contains(k.keyFiles, "-"):
		return nil, fail.Usage("--key and --passphrase-file cannot both read stdin")
	}
	if r.Keys, err = readBackupKeys(a, k.keyFiles); err != nil {
		return nil, err
	}
	if r.Replaces, err = restore.CheckKitFile(r.File, true); err != nil {
		return nil, err
	}
	r.ReadPassphrase = sync.OnceValues(func() (string, error) {
		return kitPassphrase(a, k.passphraseFile, !r.Replaces)
	})
	if r.Replaces {
		r.Former, err = restore.ReadKit(r.File, r.ReadPassphrase)
	} else if a.Yes || k.passphraseFile != "" {
		_, err = r.ReadPassphrase()
	}
	return r, restore.ExplainFailure(err)
}
