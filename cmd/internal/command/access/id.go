// Package access implements the commands for identities, trusted keys, grants, blocks, certificates and the audit log.
package access

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/passphrase"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/identity"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/service"
	"github.com/sealmq/sealmq/manage/tree"
)

// NewIDCommand returns the command "sealmq id".
func NewIDCommand(a *cli.App) *cobra.Command {
	i := &idCommand{App: a}
	c := cli.Group("id", "Create and show identities", idHelp, i.create(), i.show(), i.list(), newIDSign(a),
		i.passphrase(), newIDFetch(a), i.rekey(), i.pack())
	c.PersistentFlags().StringVar(&i.dir, "dir", "",
		"`DIR` with the identities (default: where the context's identity is)")
	return c
}

type idCommand struct {
	*cli.App
	dir string
	ca  string
}

// parent returns the directory that has the identities, and the context if there is one.
func (i *idCommand) parent() (string, *client.Context, error) {
	ctx, err := i.LoadContext()
	if i.dir != "" {
		if err != nil {
			ctx = nil
		}
		return i.dir, ctx, nil
	}
	if err != nil {
		return "", nil, fail.WithHint(err, "or pass the directory of the identities with --dir DIR")
	}
	if ctx.HasCredentials() {
		return "", nil, errNoDirectory
	}
	return filepath.Dir(ctx.IdentityDir("")), ctx, nil
}

const idHelp = `An identity is the name of a service together with two keys: an end-to-end key that
signs and seals messages, and a TLS key with its certificate. Each identity has a
directory next to the context file. Commands act as the context's identity, unless you
select another with --as. To create a service with one command and one file, see
"sealmq service add".`

const idNewHelp = `Creates an identity in a directory, such as an operator or a monitor. For a service, use
"sealmq service add". If a service has the name already, the command warns, and asks if it
runs on a terminal.

The command also issues the TLS certificate if the cluster's client certificate authority
(CA) is on this machine, in --ca DIR or next to the context file. The organisation's key
then signs the name: see "sealmq org".

Otherwise it prints a certificate signing request (CSR). Sign the request with
"sealmq id sign" on the host that has the CA, and save the certificate as client.crt in
the identity's directory.

If a service has lost its identity, create a new one with --replace. The new identity
takes over the mailboxes that belong to NAME. The command first says what they store and
who is connected, and asks if it runs on a terminal. The stored messages open again only
if the lost key is found: see "sealmq mailbox reclaim". Senders that do not enforce
signed names must accept the new key with "sealmq trust accept". If the old identity may
have been stolen, revoke it first with "sealmq block NAME".`

func (i *idCommand) create() *cobra.Command {
	var roles roleFlags
	var n identity.Creation
	c := &cobra.Command{Use: "new NAME", Short: "Create an identity", Long: idNewHelp, Args: cobra.ExactArgs(1)}
	c.Flags().StringVar(&i.ca, "ca", "", "`DIR` with the cluster's CAs")
	roles.addTo(c)
	c.Flags().BoolVar(&n.Replace, "replace", false, "take over the mailboxes of a lost identity with the same name")
	c.Flags().Var((*lifetime)(&n.Lifetime), "lifetime", lifetimeUsage)
	c.Flags().BoolVar(&n.Unattended, "unattended", false, unattendedUsage)
	c.RunE = func(cmd *cobra.Command, args []string) error {
		parent, ctx, err := i.parent()
		if err != nil {
			return err
		}
		n.Name, n.Dir, n.CA = args[0], filepath.Join(parent, args[0]), i.authorityDir(ctx)
		n.Role, err = roles.chosen()
		switch {
		case err != nil:
			return err
		case n.Replace && (ctx == nil || n.CA == "" || n.Role != pki.Service):
			return fail.Usage("--replace works only for services, and requires a context and the cluster's CAs")
		case n.Role != pki.Service && n.CA == "":
			return fail.Usage("--%s requires the cluster's CAs: add --ca DIR", n.Role)
		}
		n.AnnounceCA = n.CA != "" && i.ca == "" && i.dir != ""
		n.Say, n.Warn, n.Ask, n.AskAsNew = i.Out.Say, i.Out.Line, i.With, i.actAs(n.Name).With
		n.Renewal = withApp(&renewal.Renewal{CA: n.CA}, i.App)
		if !i.Yes && i.CanAsk() { // Scripts are not asked, because they rely on the exit code.
			n.Confirm = i.AskToContinue
		}
		d, err := n.Run(cmd.Context())
		if err != nil {
			return err
		}
		return i.Out.Document(d)
	}
	return c
}

// actAs returns a copy of this invocation that acts as the identity with a name.
func (i *idCommand) actAs(name string) *cli.App {
	a := *i.App
	a.As = name
	return &a
}

// lifetime is how long a certificate lasts, 0 for a year.
type lifetime time.Duration

const lifetimeUsage = "lifetime of the certificate, a `TIME` such as 30d (default: one year)"

func (l *lifetime) String() string { return "" }
func (l *lifetime) Type() string   { return "time" }

func (l *lifetime) Set(text string) error {
	d, err := parse.Span(text)
	if err == nil && d < time.Hour {
		err = errors.New("the lifetime must be at least one hour")
	}
	*l = lifetime(d)
	return err
}

// authorityDir returns the directory of the authorities, or "" if this machine does not have them.
func (i *idCommand) authorityDir(ctx *client.Context) string {
	if i.ca != "" || ctx == nil {
		return i.ca
	}
	beside := tree.CABeside(ctx.CAFile())
	if !ca.HasAuthorities(beside) {
		return ""
	}
	return beside
}

func (i *idCommand) show() *cobra.Command {
	var keyOnly bool
	c := &cobra.Command{
		Use:   "show [NAME]",
		Short: "Show an identity (default: the one that commands act as)",
		Args:  cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			dir, err := i.named(args)
			if err != nil {
				return err
			}
			d, err := i.describe(dir)
			if err != nil {
				return err
			}
			if keyOnly {
				return i.Out.Document(api.IdentityKey{Identity: d})
			}
			return i.Out.Document(d)
		},
	}
	c.Flags().BoolVar(&keyOnly, "key", false,
		"print only the public key, which other services pass to sealmq trust add")
	return c
}

// named returns the directory of the identity that an argument names, else of the one that commands act as. For a
// credentials file, it returns that file.
func (i *idCommand) named(args []string) (string, error) {
	name := i.As
	if len(args) == 1 {
		name = args[0]
	}
	if i.usesCredentials() {
		return i.CredentialsFile(), cli.CheckHolder(i.CredentialsFile(), name)
	}
	parent, ctx, err := i.parent()
	if err != nil {
		return "", err
	}
	if name == "" {
		if ctx == nil || i.dir != "" {
			return "", fail.Usage("missing NAME: there is no default identity with --dir")
		}
		name = filepath.Base(ctx.IdentityDir(""))
	}
	return filepath.Join(parent, name), nil
}

func (i *idCommand) list() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the identities on this machine", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if i.usesCredentials() {
				return i.listCredentials()
			}
			parent, _, err := i.parent()
			if err != nil {
				return err
			}
			items, err := provision.Identities(parent)
			if err != nil {
				return err
			}
			return i.Out.Document(api.IdentityList{Kind: "IdentityList", Items: items})
		},
	}
}

const idPassphraseHelp = `Encrypts the private keys of an identity with a passphrase: its end-to-end key, its
former keys and the keys of its mailboxes. A copy of the files then cannot open any
message without the passphrase. With --remove, the keys are stored unencrypted again.

Commands prompt for the passphrase. Services, and commands without a terminal, read it
from the file that $SEALMQ_PASSPHRASE_FILE names, such as a systemd credential.

With a passphrase, only this identity can read the mailbox keys in its keyring directory.
If you share that directory with a receiver that uses a different identity, that receiver
can no longer open messages with those keys.

The TLS key is not encrypted, because it cannot open messages. If you forget the
passphrase, the only way to recover is an earlier copy of the identity.`

func (i *idCommand) passphrase() *cobra.Command {
	var remove bool
	var file string
	c := &cobra.Command{
		Use: "passphrase [NAME]", Short: "Set, change or remove the passphrase of an identity's private keys",
		Long: idPassphraseHelp, Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, err := i.named(args)
			if err != nil {
				return err
			}
			before, err := i.describe(dir)
			if err != nil {
				return err
			}
			if remove && file != "" {
				return fail.Usage("--remove and --new cannot be combined")
			}
			var next []byte
			if !remove {
				if next, err = newPassphrase(file); err != nil {
					return err
				}
				if err := client.CheckPassphrase(next); err != nil {
					return err
				}
			}
			ask := cli.AskPassphraseOnce()
			if ask != nil && before.Passphrase { // The timeout must not run while a person types.
				if _, err := ask(); err != nil {
					return err
				}
			}
			ctx, stop := cli.UntilSignal(cmd.Context())
			defer stop()
			ctx, cancel := i.Request(ctx)
			defer cancel()
			if i.usesCredentials() {
				err = protectCredentials(dir, before.Passphrase, ask, next)
			} else if remove {
				err = client.RemovePassphraseContext(ctx, dir, ask)
			} else {
				err = client.SetPassphraseContext(ctx, dir, ask, next)
			}
			if err != nil {
				return err
			}
			d, err := i.describe(dir)
			if err != nil {
				return err
			}
			if d.Passphrase {
				i.Out.Say("services that act as %s need $%s the next time they start", d.Name, client.PassphraseFile)
			}
			return i.Out.Document(d)
		},
	}
	c.Flags().BoolVar(&remove, "remove", false, "store the private keys unencrypted")
	c.Flags().StringVar(&file, "new", "", "read the new passphrase from `FILE` instead of the terminal")
	return c
}

// newPassphrase reads a new passphrase from a file or, if there is none, from the terminal.
func newPassphrase(file string) ([]byte, error) {
	if file != "" {
		return client.ReadPassphrase(file)
	}
	typed, err := cli.AskSecret("new passphrase: ", true,
		"cannot prompt for a passphrase without a terminal: pass a passphrase file with --new FILE")
	if err != nil {
		return nil, err
	}
	text, err := passphrase.ParseNew(typed)
	if err != nil {
		return nil, fail.Usage("the new passphrase %v", err)
	}
	return text, nil
}

const idRekeyHelp = `Rotates the end-to-end key of an identity, for example because the old key may have been
stolen. The identity's mailboxes move to the new key, and their messages stay readable.

Afterwards, copy the identity.* files to all other hosts of the service, and restart its
programs on every host, including this one. They receive no messages until then. The old
key signs the new one, so other services update their pins automatically. Messages that
are sent with the old key during the next day are still delivered, marked as "former".

With a credentials file as the context, the command changes that file. Deploy it, and
running programs follow it without a restart.

A routine rekey of a credentials file needs no outage. Add the next key with --prepare,
and deploy the file everywhere. Then run --switch and "sealmq service update". Programs
with the prepared file follow by themselves.

Earlier backups and exports can be opened only with the old key, so it is saved as
identity.former-ID.key in the identity's directory. That file has no other use. Create a
new backup, then archive the file, or delete it once no backup or export needs it.

Anyone who has the old key can still open messages that were sealed earlier or are
sealed during the next day. If the certificate may also have been stolen, block NAME and
renew the certificate with --new-keys first. For a stolen credentials file, use
"sealmq service update --stolen" instead.`

func (i *idCommand) rekey() *cobra.Command {
	var prepare, switches bool
	c := &cobra.Command{
		Use: "rekey [NAME]", Short: "Rotate the end-to-end key of an identity", Long: idRekeyHelp,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, err := i.named(args)
			if err != nil {
				return err
			}
			old, err := i.describe(dir)
			if err != nil {
				return err
			}
			if old.Passphrase {
				return fail.Usage("cannot rekey an identity that has a passphrase. Remove the passphrase first, and " +
					"set it again afterwards: sealmq id passphrase --remove")
			}
			switch {
			case prepare && switches:
				return fail.Usage("deploy the file between --prepare and --switch")
			case (prepare || switches) && !i.usesCredentials():
				return fail.Usage("--prepare and --switch need a credentials file: write one with sealmq id pack")
			case prepare:
				return i.prepareRekey(dir, old)
			case switches:
				return i.switchKey(cmd.Context(), dir)
			case !i.Yes:
				return fail.Usage("every host of the service will need the new key: add --yes to confirm")
			case i.usesCredentials():
				return i.rekeyCredentials(cmd.Context(), dir)
			}
			r, err := i.rekeyDirectory(cmd.Context(), dir)
			if err != nil {
				return err
			}
			d := api.IdentityOf(old.Name, r.Identity.PublicKey())
			d.Reclaimed, d.FormerKeyFile = r.Mailboxes, r.FormerKeyFile
			i.signSuccessor(cmd.Context(), dir, r.Identity)
			i.Out.Say("earlier backups and exports can be opened only with the former key, %s, which is saved in %s",
				old.Fingerprint, d.FormerKeyFile)
			i.Out.Say("create a new backup (sealmq backup create), and keep that key file for as long as you need " +
				"the earlier backups and exports")
			return i.Out.Document(d)
		},
	}
	c.Flags().BoolVar(&prepare, "prepare", false, "only add the next key to the credentials file")
	c.Flags().BoolVar(&switches, "switch", false, "start using the key that --prepare has added")
	return c
}

// signSuccessor has the organisation sign the new key of the identity in dir, or says how to.
func (i *idCommand) signSuccessor(ctx context.Context, dir string, id *envelope.Identity) {
	a := i.actAs(filepath.Base(dir))
	caDir, _ := a.CADir("") // Without a context, there is no organisation here either.
	identity.Successor{
		Dir: dir, Identity: id, Signer: signerHere(a), Say: i.Out.Say, Ask: a.With,
		Renewal: withApp(&renewal.Renewal{CA: caDir}, i.App),
	}.Sign(ctx)
}

// rekeyDirectory replaces the key of the identity in dir.
func (i *idCommand) rekeyDirectory(ctx context.Context, dir string) (r rekey.Replaced, err error) {
	o, err := i.actAs(filepath.Base(dir)).ClientOptionsWithEvents()
	if err != nil {
		return r, err
	}
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	r, err = rekey.ReplaceIn(ctx, dir, o, i.RekeyOptions())
	return r, service.AdviseRepeat(err, "the old key remains in use until the rekey completes: run this command again")
}
