package access

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
)

func (o *orgCommand) uploadCopy() *cobra.Command {
	c := &cobra.Command{
		Use: "upload", Short: "Upload names and titles that were signed offline", Args: cobra.NoArgs,
		Long: `Uploads the register to the cluster, and signs nothing. It needs only a copy of org.pem and
signed/, which contain no secret. Run it after every command that signs with --offline.`,
		Example: "  sealmq org upload --ca /media/usb",
	}
	return o.with(c, func(ctx context.Context, found *ca.Organisation, _ []string) error {
		uploaded, err := o.operator.Upload(ctx, found)
		if err != nil {
			return err
		}
		return o.Out.Document(api.DoneOf("uploaded", fmt.Sprintf("%d statement(s)", uploaded)))
	})
}
