package main

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/durable"
)

const idRekeyHelp = `Gives an identity a new key, because somebody else may have the old one. Its mailboxes go
over to the new key, and what waits in them stays readable.

Then copy the files identity.* to all other hosts of the service, and start
its programs again, here too: until then, they receive nothing. The old key signs the new
one, so others move their pins by themselves; older programs need "sealmq trust accept".
What is sent under the old key within the next day is still shown, as "former".

Backups and exports from before open only with the old key, so it is saved in the
identity's directory as identity.former-ID.key. It is used for nothing else. Have a new
backup made, then put the file away, or delete it when no backup or export needs it.

Whoever has the old key can still open what was sealed before, and what is sealed within
the next day. If the certificate may be in other hands, too, block NAME, and renew it with
--new-keys.`

// nextIdentity is the file with the new key until all mailboxes have gone over to it.
const nextIdentity = "identity.next"

func (i *idCommand) rekey() *cobra.Command {
	return &cobra.Command{
		Use: "rekey [NAME]", Short: "Give an identity a new key", Long: idRekeyHelp, Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, err := i.named(args)
			if err != nil {
				return err
			}
			old, err := readIdentity(dir)
			if err != nil {
				return err
			}
			if old.Passphrase {
				return usage("first remove the passphrase, and set it again afterwards: sealmq id passphrase --remove")
			}
			if !i.yes {
				return usage("every host of the service will need the new key: add --yes to confirm")
			}
			path := filepath.Join(dir, nextIdentity)
			id, err := client.ReadIdentity(path) // from an attempt that was interrupted
			if errors.Is(err, fs.ErrNotExist) {
				if id, err = envelope.NewIdentity(old.Name); err == nil {
					err = client.WriteIdentity(path, id)
				}
			}
			if err != nil {
				return err
			}
			d := identityOf(old.Name, id.PublicKey())
			if d.Reclaimed, err = i.handOver(cmd.Context(), filepath.Base(dir), id); err != nil {
				return withHint(err, "the old key stays until this is done: call it again")
			}
			if err := client.WriteFormer(dir, id); err != nil {
				return err
			}
			if d.FormerKeyFile, err = client.SaveFormerKey(dir); err != nil {
				return err
			}
			if err := durable.Rename(path, filepath.Join(dir, "identity.key")); err != nil {
				return err
			}
			i.out.say("earlier backups and exports open only with the former key, %s, which is saved in %s",
				old.Fingerprint, d.FormerKeyFile)
			i.out.say("have a new backup made (sealmq backup create), and keep that file for as long as you need those")
			return i.out.document(d)
		},
	}
}

// formerKeyFlag adds --former-key to a command that opens what was sealed before a change of key.
func (a *app) formerKeyFlag(c *cobra.Command) {
	c.Flags().StringArrayVar(&a.formerKeys, "former-key", nil,
		"`FILE` with a former key of the identity, if that is not in its directory")
}

// handOver gives the mailboxes of an identity to its next key.
func (i *idCommand) handOver(ctx context.Context, name string, next *envelope.Identity) (names []string, err error) {
	a := *i.app
	a.as = name
	file, err := a.contextFile()
	if err != nil {
		return nil, err
	}
	err = a.with(ctx, func(ctx context.Context, c *client.Client) error {
		o := client.FromContext(file).As(name)
		o.Identity = next
		to, err := client.Connect(ctx, o)
		if err != nil {
			return err
		}
		defer to.Close()
		names, err = c.HandOver(ctx, to)
		return err
	})
	return names, err
}
