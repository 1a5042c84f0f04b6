package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/local"
	"github.com/sealmq/sealmq/internal/pki"
)

func newID(a *app) *cobra.Command {
	i := &idCommand{app: a}
	c := group("id", "Create and show identities", i.create(), i.show(), i.list(), i.sign(), i.passphrase(),
		i.rekey())
	c.Long = idHelp
	c.PersistentFlags().StringVar(&i.dir, "dir", "",
		"`DIR` with the identities (else the one of the context's identity)")
	return c
}

type idCommand struct {
	*app
	dir string
	ca  string
}

// parent returns the directory that has the identities, and the context if there is one.
func (i *idCommand) parent() (string, *client.Context, error) {
	ctx, err := i.loadContext()
	if i.dir != "" {
		if err != nil {
			ctx = nil
		}
		return i.dir, ctx, nil
	}
	if err != nil {
		return "", nil, withHint(err, "or name the directory of the identities with --dir DIR")
	}
	return filepath.Dir(ctx.IdentityDir("")), ctx, nil
}

const idHelp = `An identity is the name of a service with its keys: one that signs and seals messages,
and one with a certificate for connections. Each identity has a directory beside the
context. Commands act as the context's own identity, or as another one with --as.`

const idNewHelp = `Creates an identity, with a certificate if the client authority of the cluster is on
this machine: in --ca DIR, or beside the context.

Otherwise it prints a certificate request. Have that signed where the authority is,
with "sealmq id sign", and save the certificate as client.crt in the directory of the
identity.

When the identity of a service is lost, make a new one with --replace: it takes over the
mailboxes that belong to NAME. Nobody can open any more what waits in them: see
"sealmq mailbox discard". Senders have to accept the new identity: "sealmq trust accept".
If the old one may be in other hands, block NAME first: "sealmq block".`

func (i *idCommand) create() *cobra.Command {
	var operator, monitor, replace bool
	var life lifetime
	c := &cobra.Command{Use: "new NAME", Short: "Create an identity", Long: idNewHelp, Args: cobra.ExactArgs(1)}
	c.Flags().StringVar(&i.ca, "ca", "", "`DIR` with the authorities of the cluster")
	c.Flags().BoolVar(&operator, "operator", false,
		"create an operator: it may make grants and manage mailboxes, but not send or receive")
	c.Flags().BoolVar(&monitor, "monitor", false, "create a monitor: it may read the nodes' metrics, and nothing else")
	c.Flags().BoolVar(&replace, "replace", false, "take over the mailboxes of a lost identity of this name")
	c.Flags().Var(&life, "lifetime", lifetimeUsage)
	c.RunE = func(cmd *cobra.Command, args []string) error {
		name := args[0]
		parent, ctx, err := i.parent()
		if err != nil {
			return err
		}
		ca := i.authorityDir(ctx)
		if replace && (ctx == nil || ca == "" || operator || monitor) {
			return usage("--replace is for services, and needs a context and the authorities of the cluster")
		}
		role := local.Service
		switch {
		case operator && monitor:
			return usage("--operator and --monitor cannot be combined")
		case operator:
			role = local.Operator
		case monitor:
			role = local.Monitor
		}
		if role != local.Service && ca == "" {
			return usage("--%s needs the authorities of the cluster: add --ca DIR", role)
		}
		dir := filepath.Join(parent, name)
		var before local.Copies
		if replace {
			if before, err = local.IssuedFor(ca, role, name); err != nil {
				return err
			}
		}
		var request []byte
		id, err := makeIdentity(dir, name, func(dir string) (err error) {
			if ca != "" {
				var r pki.Replacement
				if replace {
					r.Millis = time.Now().UnixMilli()
					if _, r.Key, _, err = client.PublicIdentity(filepath.Join(dir, identityFile)); err != nil {
						return err
					}
				}
				return noAuthority(ca, role, local.IssueReplacing(ca, dir, name, role, time.Duration(life), r))
			}
			var key []byte
			if request, key, err = pki.NewRequest(name); err != nil {
				return err
			}
			return pki.Leaf{KeyPEM: key}.Save("", filepath.Join(dir, clientKey))
		})
		if err != nil {
			return err
		}
		d := identityOf(name, id.PublicKey())
		d.Request = string(request)
		if ca != "" && i.ca == "" && i.dir != "" {
			i.out.say("signed by the authority in %s, which lies beside the context; --ca names another", ca)
		}
		if request != nil {
			i.out.say("have this request signed with `sealmq id sign`, and save the certificate as %s",
				filepath.Join(dir, "client.crt"))
		}
		if replace {
			if err := before.Retire(ca); err != nil {
				return err
			}
			if d.Reclaimed, err = i.reclaim(cmd.Context(), name); err != nil {
				return withHint(err, "the identity is there. When the cluster runs: "+
					"sealmq --as %s mailbox reclaim --yes", name)
			}
		}
		return i.out.document(d)
	}
	return c
}

// reclaim takes over the mailboxes that belong to a name.
func (i *idCommand) reclaim(ctx context.Context, name string) (names []string, err error) {
	a := *i.app
	a.as = name
	err = a.with(ctx, func(ctx context.Context, c *client.Client) error {
		names, err = c.ReclaimMailboxes(ctx)
		return err
	})
	return names, err
}

// lifetime is how long a certificate lasts, 0 for a year.
type lifetime time.Duration

const lifetimeUsage = "let the certificate end after `TIME`, such as 30d (else a year)"

func (l *lifetime) String() string { return "" }
func (l *lifetime) Type() string   { return "time" }

func (l *lifetime) Set(text string) error {
	d, err := parseDays(text)
	if err == nil && d < time.Hour {
		err = errors.New("a certificate lasts an hour at least")
	}
	*l = lifetime(d)
	return err
}

// noAuthority names the authority that is missing, if err means that one is.
func noAuthority(ca string, role local.Role, err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	kind := pki.Client
	if role != local.Service {
		kind = pki.Operator
	}
	return notThere("name the directory that `sealmq init` made for the authorities: --ca DIR", "no %s authority in %s",
		kind, ca)
}

// authorityDir returns the directory of the authorities, or "" if this machine does not have them.
func (i *idCommand) authorityDir(ctx *client.Context) string {
	if i.ca != "" || ctx == nil {
		return i.ca
	}
	beside := local.CABeside(ctx.CAFile())
	if _, err := os.Stat(pki.KeyFile(beside, pki.Client)); err != nil {
		return ""
	}
	return beside
}

func (i *idCommand) show() *cobra.Command {
	var keyOnly bool
	c := &cobra.Command{
		Use:   "show [NAME]",
		Short: "Show an identity; without NAME, the one that commands act as",
		Args:  cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			dir, err := i.named(args)
			if err != nil {
				return err
			}
			d, err := readIdentity(dir)
			if err != nil {
				return err
			}
			if keyOnly {
				return i.out.document(identityKey{d})
			}
			return i.out.document(d)
		},
	}
	c.Flags().BoolVar(&keyOnly, "key", false, "print only its public key, which others give to sealmq trust add")
	return c
}

// identityKey is an identity of which the text shows only the key.
type identityKey struct{ identityDoc }

func (d identityKey) render(p *page) { p.line("%s", d.Key) }

// named returns the directory of the identity that an argument names, else of the one that commands act as.
func (i *idCommand) named(args []string) (string, error) {
	parent, ctx, err := i.parent()
	if err != nil {
		return "", err
	}
	name := i.as
	if len(args) == 1 {
		name = args[0]
	}
	if name == "" {
		if ctx == nil || i.dir != "" {
			return "", usage("missing NAME: with --dir there is no identity to act as")
		}
		name = filepath.Base(ctx.IdentityDir(""))
	}
	return filepath.Join(parent, name), nil
}

func (i *idCommand) list() *cobra.Command {
	return &cobra.Command{
		Use:   "ls",
		Short: "List the identities on this machine",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			parent, _, err := i.parent()
			if err != nil {
				return err
			}
			items, err := identities(parent)
			if err != nil {
				return err
			}
			return i.out.document(identityListDoc{Kind: "IdentityList", Items: items})
		},
	}
}

func (i *idCommand) sign() *cobra.Command {
	var ca, name, replace string
	var life lifetime
	c := &cobra.Command{
		Use:   "sign [FILE]",
		Short: "Sign a certificate request: FILE, or standard input",
		Long: `Signs the certificate request in FILE, or from standard input. Whoever sent it gets the
rights of the name that it asks for: name the one that you expect with --name. Without
it, a name that has a certificate for another key is refused.

If the service has lost its identity, give --replace what "sealmq id show --key" prints
for the new one. It can then run "sealmq mailbox reclaim".`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			var request []byte
			var err error
			if len(args) == 1 {
				request, err = readSmallFile(args[0])
			} else {
				request, err = io.ReadAll(io.LimitReader(i.stdin, 1<<20))
			}
			if err != nil {
				return err
			}
			if ca, err = i.caDir(ca); err != nil {
				return err
			}
			authority, err := pki.LoadAuthority(ca, pki.Client)
			if err := noAuthority(ca, local.Service, err); err != nil {
				return err
			}
			if replace != "" {
				key, err := parseIdentityKey(replace)
				if err != nil {
					return err
				}
				authority = authority.Replacing(pki.Replacement{Key: key, Millis: time.Now().UnixMilli()})
			}
			certificate, signed, err := authority.IssueRequest(request, time.Duration(life))
			if err != nil {
				return usage("%v", err)
			}
			if name != "" && name != signed {
				return usage("the request is for %q, not for %q: nothing was signed for it", signed, name)
			}
			if before, err := local.IssuedFor(ca, local.Service, signed); err != nil {
				return err
			} else if name == "" && before.Lack(certificate) {
				return usage("the request is for %q, which has a certificate for another key: if it is from that "+
					"service, add --name %[1]s", signed)
			}
			if err := local.KeepIssued(ca, certificate); err != nil {
				return err
			}
			i.out.say("signed for the service %s", signed)
			return i.out.document(certificateDoc{Kind: "Certificate", PEM: string(certificate)})
		},
	}
	c.Flags().StringVar(&ca, "ca", "", "`DIR` with the authorities of the cluster (else beside the context)")
	c.Flags().StringVar(&replace, "replace", "", "let the identity with this `KEY` take over the mailboxes of its name")
	c.Flags().StringVar(&name, "name", "", "refuse a request for another service than `NAME`")
	c.Flags().Var(&life, "lifetime", lifetimeUsage)
	return c
}

type certificateDoc struct {
	Kind string `json:"kind"`
	PEM  string `json:"pem"`
}

func (d certificateDoc) render(p *page) { p.b.WriteString(d.PEM) }
