package access

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/credentials"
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
