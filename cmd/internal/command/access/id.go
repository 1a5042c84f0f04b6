// Package access implements the commands for identities, trusted keys, grants, blocks, certificates and the audit log.
package access

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/passphrase"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/identity"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/provision"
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
"sealmq service add". If a service has the name already, the command exits with 6, unless
you add --yes.

The command also issues the TLS certificate if the cluster's client certificate authority
(CA) is on this machine, in --ca DIR or next to the context file. The organisation's key
then signs the name: see "sealmq org". If it cannot, the exit code is 9.

Otherwise it prints a certificate signing request (CSR). Sign the request with
"sealmq id sign" on the host that has the CA, and save the certificate as client.crt in
the identity's directory.

If a service has lost its identity, create a new one with --replace. The command first says
what the mailboxes of NAME store and who is connected, and needs a confirmation or --yes.
It saves the new identity, revokes the keys of the lost one permanently, and takes over the
mailboxes. If it cannot finish, as without the cluster, it exits with 9: run it again. The
stored messages open again only if the lost key is found: see "sealmq mailbox reclaim".`

func (i *idCommand) create() *cobra.Command {
	var roles roleFlags
	var n identity.Creation
	c := &cobra.Command{Use: "new NAME", Short: "Create an identity", Long: idNewHelp, Args: cobra.ExactArgs(1)}
	c.Flags().StringVar(&i.ca, "ca", "", "`DIR` with the cluster's CAs")
	roles.addTo(c)
	c.Flags().BoolVar(&n.Replace, "replace", false, "take over the mailboxes of a lost identity with the same name")
	c.Flags().Var((*lifetime)(&n.Lifetime), "lifetime", lifetimeUsage)
	c.Flags().BoolVar(&n.Unattended, "unattended", false, unattendedUsage+"\n(default for --monitor and --verifier)")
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
		if !cmd.Flags().Changed("unattended") {
			n.Unattended = n.Role == pki.Monitor || n.Role == pki.Verifier // Only programs have these roles.
		}
		n.AnnounceCA = n.CA != "" && i.ca == "" && i.dir != ""
		n.Say, n.Warn, n.Leave, n.Ask = i.Out.Say, i.Out.Line, i.Leave, i.With
		n.AskAsNew, n.Renewal, n.Confirmed = i.askAsDirectory(ctx, n.Dir, n.CA), NewRenewal(i.App, n.CA), i.Yes
		if i.CanAsk() {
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

// askAsDirectory returns the function that connects to a context's cluster as the identity in dir.
func (i *idCommand) askAsDirectory(cluster *client.Context, dir, caDir string) identity.Ask {
	if i.dir == "" {
		return i.actAs(filepath.Base(dir)).With
	}
	return func(ctx context.Context, request func(context.Context, *client.Client) error) error {
		own := client.Context{
			Name: cluster.Name, Cluster: cluster.Cluster, Address: cluster.Address, Nodes: cluster.Nodes,
		}
		scratch, err := os.MkdirTemp("", "sealmq-context-") // A context reaches only the directories beside its own.
		if err != nil {
			return err
		}
		defer os.RemoveAll(scratch)
		if own.Identity, err = filepath.Abs(dir); err != nil {
			return err
		}
		if own.CA, err = filepath.Abs(pki.CertFile(caDir, pki.Client)); err != nil {
			return err
		}
		a := i.actAs("")
		a.ContextPath = tree.ContextFile(scratch)
		if err := own.Save(a.ContextPath); err != nil {
			return err
		}
		return a.With(ctx, request)
	}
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
