package backup

import (
	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/manage/restore"
)

// addOmitFlag adds --omit, which chooses the ledger entries that a command does not apply.
func addOmitFlag(c *cobra.Command, o *restore.Omission) {
	c.Flags().StringSliceVar(&o.Selectors, "omit", nil,
		"do not apply these ledger `ENTRIES`: each is NAME, FIRST..LAST or by=PRINCIPAL")
}

// addConfirmOmitFlag adds --confirm-omit to a command in which an omission has a lasting effect.
func addConfirmOmitFlag(c *cobra.Command, o *restore.Omission) {
	c.Flags().StringVar(&o.Code, "confirm-omit", "", "`CODE` that is printed with the list of entries to omit")
}
