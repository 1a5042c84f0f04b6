package access

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodes"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/service"
)

const serviceHelp = `A service is an application that sends or receives. It needs one secret, its credentials
file. Pass the file as --context or to a client library, or its text in $SEALMQ_CREDENTIALS.`

const serviceAddHelp = `Creates a service's identity, grants and titles, and writes its credentials file. Run it as
an operator on the machine that has the certificate authorities (CAs).

Only the file has the private keys, so keep a backup of it. Run the command again with the
same file to finish after an interruption, or to add patterns. With any other file, a name
that is in use is an error. The command only adds, and says which other grants it keeps. To
take access away, see "sealmq service apply".

If --owns overlaps the title of another service, either could read the other's messages. The
command then exits with 6, unless you add --yes. If it cannot sign the name or a title, it
writes the file, prints how to sign, and exits with 9.

With --from, a service that moves from another cluster keeps its identity keys and pins.

With --request, the command signs the request of "sealmq service request". It then writes
an answer without private keys, for "sealmq service update --from".`

const serviceRequestHelp = `Creates the private keys of a service in FILE, and prints a certificate request. Run it on
the service's host, so that the keys never leave it. It needs no context.`

const serviceRemoveHelp = `Blocks a service, removes its grants and withdraws its titles. Its connections close at
once. No message is deleted: its mailboxes stay, and what it has sent can still be received.

The name stays in use. To bring the service back, run "sealmq unblock NAME", and then
"sealmq service add" with its file.`

// NewServiceCommand returns the command "sealmq service".
func NewServiceCommand(a *cli.App) *cobra.Command {
	s := &serviceCommand{App: a}
	return cli.Group("service", "Add and remove services, each with one credentials file", serviceHelp,
		s.add(), s.list(), s.show(), s.remove(), s.request(), newServiceUpdate(a), newServiceExport(a),
		newServiceApply(a))
}

type serviceCommand struct {
	*cli.App
	ca string
}

const caUsage = "`DIR` with the cluster's CAs (default: next to the context file)"

// asOperator completes a command that needs an operator's connection.
func (s *serviceCommand) asOperator(c *cobra.Command,
	do func(context.Context, service.Operator, []string) (api.Document, error)) *cobra.Command {
	c.Flags().StringVar(&s.ca, "ca", "", caUsage)
	c.RunE = s.Run(func(ctx context.Context, c *client.Client, args []string) error {
		o, err := s.newOperator(c)
		if err != nil {
			return err
		}
		d, err := do(ctx, o, args)
		if err != nil {
			return fail.Signing(err)
		}
		return s.Out.Document(d)
	})
	return c
}

func (s *serviceCommand) newOperator(c *client.Client) (o service.Operator, err error) {
	o = service.Operator{Client: c, Say: s.Out.Say}
	if o.Context, err = s.LoadContext(); err != nil {
		return o, err
	}
	if o.CA, err = s.CADir(s.ca); err == nil && s.ca != "" {
		_, err = o.LoadAuthority()
	}
	return o, err
}

func addOutputFlags(c *cobra.Command, out *service.Output) {
	c.Flags().StringVar(&out.Path, "out", "", "credentials `FILE` to write")
	c.Flags().StringVar(&out.Secret, "secret", "", "write the file as the manifest of the Kubernetes Secret `NAME`")
	c.Flags().StringVar(&out.Namespace, "namespace", "", "`NAMESPACE` of the Secret")
}

func addFromFlag(c *cobra.Command, from *string) {
	const usage = "take the identity from its credentials `FILE` for another cluster"
	c.Flags().Func("from", usage, func(path string) error {
		if path == "" {
			return fail.Usage("must be the path of a credentials file")
		}
		*from = path
		return nil
	})
}

// explainMove says what the new file of a service does not get from the old one.
func (s *serviceCommand) explainMove(from string, out service.Output) {
	s.Out.Say("the pins are copied only once, into a new file: run later sealmq trust commands for both files")
	mentionKeyring(s.App, credentials.StateDir(from), out)
}

func addAddressFlag(c *cobra.Command, address *string) {
	const usage = "store one `HOST:PORT` for the whole cluster, which outlasts its nodes"
	c.Flags().Func("address", usage, func(text string) error {
		if _, err := nodes.ParseNode("any=" + text); err != nil {
			return fail.Usage("must be HOST:PORT, with a DNS name or an IP address of the cluster")
		}
		*address = text
		return nil
	})
}

func (s *serviceCommand) add() *cobra.Command {
	var spec service.Spec
	var life lifetime
	var request string
	c := &cobra.Command{
		Use: "add NAME --out FILE", Short: "Create a service and its credentials file", Long: serviceAddHelp,
		Args: cobra.ExactArgs(1),
		Example: `  sealmq service add billing --owns 'billing.>' --out billing.creds
  sealmq service add shop --sends billing.orders --secret shop-sealmq --out shop.yaml`,
	}
	c.Flags().StringArrayVar(&spec.Owns, "owns", nil, "`PATTERN` of mailboxes that it may create and own (repeatable)")
	c.Flags().StringArrayVar(&spec.Sends, "sends", nil, "`PATTERN` of mailboxes that it may send to (repeatable)")
	c.Flags().StringVar(&request, "request", "", "sign the request in `FILE` instead of creating keys")
	c.Flags().BoolVar(&spec.Reissue, "reissue", false, "certify an existing identity whose name is in use")
	c.Flags().Var(&life, "lifetime", lifetimeUsage)
	addOutputFlags(c, &spec.Out)
	addFromFlag(c, &spec.From)
	addAddressFlag(c, &spec.Address)
	c.PreRunE = func(cmd *cobra.Command, args []string) error {
		spec.Name, spec.Lifetime = args[0], time.Duration(life)
		if cmd.Flags().Changed("request") {
			text, err := parse.SmallFile(request)
			if err != nil {
				return fail.Usage("--request %s: %s", request, fail.FileReason(err))
			}
			spec.Request = append([]byte{}, text...)
		}
		return spec.Check()
	}
	c.Flags().StringVar(&s.ca, "ca", "", caUsage)
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		return s.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			return s.addService(ctx, c, spec)
		})
	}
	return c
}

func (s *serviceCommand) addService(ctx context.Context, c *client.Client, spec service.Spec) error {
	o, err := s.newOperator(c)
	if err != nil {
		return err
	}
	proposal := access.Proposal{Subject: spec.Name, Creates: true, Owns: spec.Owns, Sends: spec.Sends}
	review, err := reviewProposal(ctx, s.App, c, s.ca, proposal)
	if err != nil {
		return err
	}
	if err := checkExclusive(ctx, s.App, c, s.ca, proposal); err != nil {
		return err
	}
	ctx, cancel := s.Request(ctx)
	defer cancel()
	if err := s.LeaveUnfinished(o.Add(ctx, spec)); err != nil {
		return fail.Signing(err)
	}
	for _, kept := range review.Kept {
		s.Out.Say("%s", kept)
	}
	if spec.From != "" {
		s.explainMove(spec.From, spec.Out)
	}
	return s.Out.Document(api.FilesOf(spec.Out.Path))
}

func (s *serviceCommand) list() *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List the services", Args: cobra.NoArgs}
	return s.asOperator(c, func(ctx context.Context, o service.Operator, _ []string) (api.Document, error) {
		return o.List(ctx)
	})
}

func (s *serviceCommand) show() *cobra.Command {
	c := &cobra.Command{Use: "show NAME", Short: "Show a service with its grants and titles", Args: cobra.ExactArgs(1)}
	return s.asOperator(c, func(ctx context.Context, o service.Operator, args []string) (api.Document, error) {
		return o.Show(ctx, args[0])
	})
}

func (s *serviceCommand) remove() *cobra.Command {
	c := &cobra.Command{
		Use: "rm NAME", Short: "End the access of a service", Long: serviceRemoveHelp, Args: cobra.ExactArgs(1),
	}
	return s.asOperator(c, func(ctx context.Context, o service.Operator, args []string) (api.Document, error) {
		shown, err := o.Show(ctx, args[0])
		switch {
		case err != nil:
			return nil, err
		case shown.Name == o.Client.Principal():
			return nil, fail.Usage("a service cannot remove itself: act as an operator")
		case !s.Yes:
			return nil, fail.Usage("%s will lose its access, its grants and its titles: add --yes to confirm", args[0])
		}
		err = block(ctx, s.App, o.Client, shown.Name, s.ca, func(api.Document) error { return nil })
		if err := s.LeaveUnfinished(err); err != nil {
			return nil, err
		}
		if err := o.RemoveRights(ctx, shown.Name); err != nil {
			return nil, fail.Advise(err, "the service is blocked. To remove its grants and titles, run this again")
		}
		if shown.Mailboxes > 0 {
			s.Out.Say("%d mailbox(es) of %s keep their messages until these expire. When nobody needs them, "+
				"delete each with: sealmq mailbox rm NAME. If you need a certified erasure, use sealmq mailbox "+
				"erase instead, because a deleted mailbox cannot be erased", shown.Mailboxes, shown.Name)
		}
		return api.DoneOf("removed", shown.Name), nil
	})
}

func (s *serviceCommand) request() *cobra.Command {
	var out service.Output
	var from string
	c := &cobra.Command{
		Use: "request NAME --out FILE", Short: "Create a service's keys on its own host", Long: serviceRequestHelp,
		Args: cobra.ExactArgs(1),
		Example: `  sealmq service request billing --out billing.creds > billing.csr
  sealmq service add billing --request billing.csr --out billing.answer   # with the CAs
  sealmq service update billing.creds --from billing.answer`,
		RunE: func(_ *cobra.Command, args []string) error {
			d, err := service.Request(args[0], from, out)
			if err != nil {
				return err
			}
			if from != "" {
				s.explainMove(from, out)
			}
			return s.Out.Document(d)
		},
	}
	addOutputFlags(c, &out)
	addFromFlag(c, &from)
	return c
}
