package mailbox

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/wire"
)

const uploadHelp = `A body above 1 MiB is sent in pieces, like a multipart upload. Until the message is
stored, its pieces are an unfinished upload. Receivers do not see them, but they count
toward max-bytes.

An upload expires one hour after its last piece, or one day after it with --dedup-key.
After five minutes without a new piece, it can be deleted to free space for another send.`

// NewUploadCommand returns the command "sealmq upload".
func NewUploadCommand(a *cli.App) *cobra.Command {
	return cli.Group("upload", "List or delete unfinished uploads of large messages", uploadHelp, newUploadList(a),
		newUploadDiscard(a))
}

func newUploadList(a *cli.App) *cobra.Command {
	var after uint64
	var limit int
	c := &cobra.Command{
		Use: "ls MAILBOX", Short: "List the unfinished uploads of a mailbox", Args: cobra.ExactArgs(1),
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			all, more, err := ops.Page(c.UnfinishedUploads(ctx,
				client.UploadFilter{Mailbox: args[0], After: after}), limit)
			if err != nil {
				return fail.Needs(wire.ActionStat, args[0], c, err)
			}
			d := api.UploadList{Kind: "UploadList", Mailbox: args[0], Items: []api.UploadItem{}}
			for _, u := range all {
				d.Items = append(d.Items,
					api.UploadItem{Seq: api.Uint64(u.Seq), Pieces: u.Pieces, Bytes: u.Bytes,
						LastPieceAt: api.Time(u.LastPiece), ExpiresAt: api.Time(u.Expires)})
			}
			if more {
				d.Next = d.Items[limit-1].Seq
			}
			return a.Out.Page(d, more, d.Next)
		}),
	}
	c.Flags().Uint64Var(&after, "after", 0, cli.AfterUsage("upload"))
	cli.LimitFlag(c, &limit)
	return c
}

const uploadDiscardHelp = `Deletes unfinished uploads. Give their numbers, or use --all. A send that is still running
fails and stores nothing. A send that is resumed later uploads all pieces again.`

func newUploadDiscard(a *cli.App) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "discard MAILBOX [NUMBER...]", Short: "Delete unfinished uploads", Long: uploadDiscardHelp,
		Args: cobra.MinimumNArgs(1), Example: "  sealmq upload discard backups 17 --yes",
	}
	c.Flags().BoolVar(&all, "all", false, "select all unfinished uploads of the mailbox, including those in progress")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		mailbox := args[0]
		var seqs []uint64
		for _, text := range args[1:] {
			seq, err := strconv.ParseUint(text, 10, 64)
			if err != nil || seq == 0 {
				return fail.Usage("%q is not an upload number; sealmq upload ls lists the numbers", text)
			}
			seqs = append(seqs, seq)
		}
		switch {
		case all == (len(seqs) > 0):
			return fail.Usage("give either upload numbers or --all")
		case !a.Yes:
			return fail.Usage("this removes the pieces permanently: add --yes to confirm")
		}
		return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			if all {
				for u, err := range c.UnfinishedUploads(ctx, client.UploadFilter{Mailbox: mailbox}) {
					if err != nil {
						return fail.Needs(wire.ActionStat, mailbox, c, err)
					}
					seqs = append(seqs, u.Seq)
				}
			}
			n, err := c.DiscardUploads(ctx, mailbox, seqs...)
			if err != nil {
				return fail.Needs(wire.ActionManage, mailbox, c, err)
			}
			return a.Out.Document(api.UploadsDiscarded{Kind: "UploadsDiscarded", Mailbox: mailbox, Uploads: n,
				Missing: len(seqs) - n})
		})
	}
	return c
}
