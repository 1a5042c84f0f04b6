package access

import (
	"context"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/service"
)

const idPackHelp = `Writes a credentials file for an identity that has a directory, whether it is a service or
an operator. The file has its keys, its certificate and its pins, and the context's
addresses and CAs. The command needs no cluster, and leaves the directory as it is.`

func (i *idCommand) pack() *cobra.Command {
	var out service.Output
	var address string
	c := &cobra.Command{
		Use: "pack [NAME] --out FILE", Short: "Write an identity's directory as one credentials file", Long: idPackHelp,
		Args: cobra.MaximumNArgs(1),
	}
	addOutputFlags(c, &out)
	addAddressFlag(c, &address)
	c.RunE = func(_ *cobra.Command, args []string) error {
		if err := out.Check(); err != nil {
			return err
		}
		if i.usesCredentials() {
			return errNoDirectory
		}
		cluster, err := i.LoadContext()
		if err != nil {
			return err
		}
		if address != "" {
			cluster.Address, cluster.Nodes = address, nil
		}
		dir, err := i.named(args)
		if err != nil {
			return err
		}
		parts, err := service.Pack(cluster, dir)
		if err != nil {
			return err
		}
		if err := out.Write(parts); err != nil {
			return err
		}
		mentionKeyring(i.App, dir, out)
		return i.Out.Document(api.FilesOf(out.Path))
	}
	return c
}

var errNoDirectory = fail.Usage("a credentials file has no directory of identities: pass --dir DIR, or use " +
	"sealmq service add")

// usesCredentials reports whether the command concerns the identity in a credentials file.
func (i *idCommand) usesCredentials() bool { return i.dir == "" && i.CredentialsFile() != "" }

// describe describes the identity at a result of [idCommand.named].
func (i *idCommand) describe(place string) (api.Identity, error) {
	if !i.usesCredentials() {
		return provision.ReadIdentity(place)
	}
	parts, _, err := credentials.Read(place)
	if err != nil {
		return api.Identity{}, fail.Usage("%v", err)
	}
	return service.Identity(parts)
}

func (i *idCommand) listCredentials() error {
	d, err := i.describe(i.CredentialsFile())
	if err != nil {
		return err
	}
	d.Kind = ""
	return i.Out.Document(api.IdentityList{Kind: "IdentityList", Items: []api.Identity{d}})
}

// protectCredentials sets the passphrase of a credentials file, or removes it if next is nil.
func protectCredentials(path string, sealed bool, ask func() ([]byte, error), next []byte) (err error) {
	var present []byte
	switch file := os.Getenv(client.PassphraseFile); {
	case !sealed:
	case ask != nil:
		present, err = ask()
	case file != "":
		present, err = client.ReadPassphrase(file)
	default:
		err = fail.Usage("the identity is encrypted with a passphrase: set $%s", client.PassphraseFile)
	}
	if err != nil {
		return err
	}
	f, err := service.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.SetPassphrase(present, next)
}

// changeKey runs a change of the key in a credentials file, and describes the result.
func (i *idCommand) changeKey(ctx context.Context, path string,
	change func(*service.File, context.Context, client.Options) ([]string, error),
) (d api.Identity, err error) {
	o, err := i.ClientOptionsWithEvents()
	if err != nil {
		return d, err
	}
	f, err := service.Open(path)
	if err != nil {
		return d, err
	}
	defer f.Close()
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	f.Transfer = i.RekeyOptions()
	mailboxes, err := change(f, ctx, o)
	if err != nil {
		return d, err
	}
	d, err = service.Identity(f.Parts)
	d.Reclaimed, d.FormerKeyFile = mailboxes, path
	return d, err
}

func (i *idCommand) rekeyCredentials(ctx context.Context, path string) error {
	d, err := i.changeKey(ctx, path, (*service.File).Rekey)
	if err != nil {
		return err
	}
	i.Out.Say("deploy %s to all hosts of the service, and create a new backup. The file keeps the former key", path)
	i.Out.Say("the old key stays signed until you replace it, where the organisation's key is: sealmq org sign %s %s",
		d.Name, d.Key)
	return i.Out.Document(d)
}

func (i *idCommand) prepareRekey(path string, present api.Identity) error {
	f, err := service.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.PrepareRekey(); err != nil {
		return err
	}
	i.Out.Say("deploy %s to all hosts of the service, and then replace the key: sealmq --context %s id rekey "+
		"--switch --yes", path, shell.Quote(path))
	return i.Out.Document(present)
}

func (i *idCommand) switchKey(ctx context.Context, path string) error {
	if !i.Yes {
		return fail.Usage("hosts without the prepared file will stop receiving: add --yes to confirm")
	}
	d, err := i.changeKey(ctx, path, (*service.File).SwitchKey)
	if err != nil {
		return err
	}
	i.Out.Say("now have the new key signed in place of the old one, on the CA machine: sealmq service update %s, or "+
		"sealmq org sign %s %s --routine", shell.Quote(path), d.Name, d.Key)
	i.Out.Say("after that, deploy the file at any time, and create a new backup. The prepared file keeps working")
	return i.Out.Document(d)
}

// withTrustFiles calls edit with a directory that has the identity's pins, or else its trusted organisations. For a
// credentials file, it stores a change in that file.
func withTrustFiles(a *cli.App, pins bool, edit func(dir string) error) error {
	dir, err := a.IdentityDir()
	if err != nil {
		return err
	}
	path, names := a.CredentialsFile(), []string{credentials.Organisations}
	if path == "" {
		return edit(dir)
	}
	if pins {
		names = credentials.PinParts
	}
	changed, err := service.EditParts(path, names, edit)
	switch {
	case changed && err == nil:
		a.Out.Say("changed %s: deploy it to the service's other hosts", path)
	case changed && pins && credentials.HasState(path):
		a.Out.Say("the change applies only to this host, and lifts no block, pin or mode in the file: %v", err)
		return nil
	}
	return err
}

// mentionKeyring says that new credentials lack the keys of mailboxes, if the directory of their source has any.
func mentionKeyring(a *cli.App, dir string, out service.Output) {
	keyring := filepath.Join(dir, "keyring")
	if entries, _ := os.ReadDir(keyring); len(entries) > 0 {
		a.Out.Say("mailboxes with keys=local also need a copy of %s in %s", keyring, credentials.StateDir(out.Path))
	}
}
