package access

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/service"
)

const serviceUpdateHelp = `Updates a credentials file, or the manifest of its Secret. Deploy the file afterwards:
running programs follow it. Routine renewals need no update.

On the machine with the CAs, the file gets the present CAs, its newest certificate and the
present nodes, and the organisation signs the key of a rekey. Elsewhere, it gets the
certificate and the nodes from the cluster, and keeps its CAs. While the key of a rekey
stays unsigned, the exit code is 9.

With --from, the file gets only what that file has: the answer of "sealmq service add
--request", or the CAs in a copy of client-ca.crt.

After --new-key, the earlier file still works, unless it is blocked. A key that is replaced
under a block is revoked permanently.

If a copy of the file was stolen, use --stolen. It blocks the service, replaces both keys,
revokes the earlier ones and takes the mailboxes back, even if the thief has rekeyed. The
service has no access until the file is deployed.`

type serviceUpdate struct {
	*cli.App
	update          service.Update
	ca, from        string
	offline, newKey bool
	stolen          bool
	copies          []string
}

func newServiceUpdate(a *cli.App) *cobra.Command {
	s := &serviceUpdate{App: a}
	c := &cobra.Command{
		Use: "update FILE", Short: "Update a credentials file after a change of CAs, keys or nodes",
		Long: serviceUpdateHelp, Args: cobra.ExactArgs(1),
	}
	c.Flags().StringVar(&s.ca, "ca", "", caUsage)
	c.Flags().StringVar(&s.from, "from", "", "`FILE` with the answer to a request, or with the client CAs")
	c.Flags().BoolVar(&s.offline, "offline", false, "use only the CAs on this machine, and not the cluster")
	c.Flags().BoolVar(&s.newKey, "new-key", false, "replace the TLS key, as after sealmq block")
	c.Flags().BoolVar(&s.stolen, "stolen", false, "replace all keys, and revoke the earlier ones at once")
	c.Flags().StringArrayVar(&s.copies, "former-key", nil, "keep the identity keys of another copy of the `FILE` too")
	addAddressFlag(c, &s.update.Address)
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if s.stolen && (s.offline || cmd.Flags().Changed("from")) {
			return fail.Usage("--stolen cannot be combined with --offline or --from")
		}
		if s.update.File, err = service.Open(args[0]); err != nil {
			return err
		}
		defer s.update.Close()
		if err := s.update.AddFormerKeys(s.copies); err != nil {
			return err
		}
		s.update.Confirmed = s.Yes
		s.update.Say = s.Out.Say
		if cmd.Flags().Changed("from") {
			err = s.takeFile(cmd.Context())
		} else {
			err = s.refresh(cmd.Context())
		}
		if err := s.LeaveUnfinished(err); err != nil {
			return err
		}
		return s.Out.Document(api.FilesOf(args[0]))
	}
	return c
}

func (s *serviceUpdate) takeFile(ctx context.Context) error {
	if s.ca != "" || s.newKey {
		return fail.Usage("--from cannot be combined with --ca or --new-key")
	}
	text, err := parse.SmallFile(s.from)
	if err != nil {
		return fail.Usage("--from %s: %s", s.from, fail.FileReason(err))
	}
	return s.update.FromText(ctx, append([]byte{}, text...))
}

func (s *serviceUpdate) replaceStolen(ctx context.Context, ca string) error {
	s.update.Transfer = s.RekeyOptions()
	err := s.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		connect := func(o client.Options) (*client.Client, error) {
			ctx, cancel := s.Request(ctx)
			defer cancel()
			return client.Connect(ctx, o)
		}
		return s.update.ReplaceStolen(ctx, ca, c, connect)
	})
	if err == nil {
		s.Out.Say("every earlier copy of the file is refused. Deploy this one, and continue with " +
			"docs/operating/service-keys.md#a-stolen-credentials-file")
	}
	return err
}

func (s *serviceUpdate) refresh(ctx context.Context) error {
	if err := s.update.Parts.CheckComplete(); err != nil {
		return fail.Usage("%v", err)
	}
	caDir, err := s.CADir(s.ca)
	switch here := err == nil && ca.HasAuthorities(caDir); {
	case err != nil && s.ContextPath != "":
		return err
	case here && s.stolen:
		return s.replaceStolen(ctx, caDir)
	case here && s.offline:
		return s.update.FromCA(ctx, caDir, nil, s.newKey)
	case here:
		return s.With(ctx, func(ctx context.Context, c *client.Client) error {
			return s.update.FromCA(ctx, caDir, c, s.newKey)
		})
	case s.ca != "" || s.offline || s.newKey || s.stolen:
		return fail.NotFound("run this where the CAs are, or pass their directory with --ca DIR", "found no CAs")
	}
	s.Out.Say("the CAs are not on this machine, so the file keeps its own. To change them, pass --from client-ca.crt")
	ctx, cancel := s.Request(ctx)
	defer cancel()
	return s.update.FromCluster(ctx, func(o client.Options) (*client.Client, error) {
		o.Passphrase = cli.AskPassphrase()
		return client.Connect(ctx, o)
	})
}
