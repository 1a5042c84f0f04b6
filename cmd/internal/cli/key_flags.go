package cli

import (
	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
)

// AddKeyFlags adds the flags that say where the keys of a new cluster are kept. Call it after setting c.PreRunE.
func AddKeyFlags(c *cobra.Command, keys *ca.KeyChoice) {
	addExternalKeysFlag(c, keys, "NAME-client, -peer, -operator and -org")
	c.Flags().BoolVar(&keys.OrgKeyFile, "file-org-key", false,
		"with --external-keys, keep the organisation's key in a file, as for a KMS without Ed25519")
}

// AddSuccessorKeyFlags is like [AddKeyFlags] for a command that replaces keys. names lists those of the external keys.
func AddSuccessorKeyFlags(c *cobra.Command, keys *ca.KeyChoice, names string) {
	addExternalKeysFlag(c, keys, names)
	c.Flags().BoolVar(&keys.Files, "file-keys", false, "create key files, although the present keys are external")
}

func addExternalKeysFlag(c *cobra.Command, keys *ca.KeyChoice, names string) {
	const flag = "external-keys"
	c.Flags().StringVar(&keys.External, flag, "", "`NAME` of keys in an HSM or KMS: $SEALMQ_SIGNER signs with "+names)
	checkOthers := c.PreRunE
	c.PreRunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed(flag) && keys.External == "" { // An unset shell variable must not create files.
			return fail.Usage("--%s requires a NAME", flag)
		}
		if err := keys.Check(); err != nil {
			return fail.Usage("%v", err)
		}
		if checkOthers == nil {
			return nil
		}
		return checkOthers(cmd, args)
	}
}
