package access

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
)

func (o *orgCommand) uploadCopy() *cobra.Command {
	c := &cobra.Command{
		Use: "upload", Short: "Upload names and titles that were signed offline", Args: cobra.NoArgs,
		Long: `Uploads the register to the cluster, and signs nothing. It needs only a copy of org.pem and
signed/, which contain no secret. Run it after every command that signs with --offline.`,
		Example: "  sealmq org upload --ca /media/usb",
	}
	return o.with(c, func(ctx context.Context, found *ca.Organisation, _ []string) error {
		valid, err := found.Statements()
		if err != nil {
			return err
		}
		valid = slices.DeleteFunc(valid, func(s *org.Statement) bool { return time.Now().After(s.Until) })
		if len(valid) == 0 {
			return fail.NotFound("run sealmq renew --offline where the key is, and copy signed/ again",
				"%s has no statement that is still valid", o.ca)
		}
		if err := o.uploadRegister(ctx, found, valid); err != nil {
			return err
		}
		return o.Out.Document(api.DoneOf("uploaded", fmt.Sprintf("%d statement(s)", len(valid))))
	})
}
