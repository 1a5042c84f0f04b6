package access

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
)

const renewHelp = `Renews TLS certificates, which expire after a year by default. Run it at least twice a
year, manually or from a timer, on the host that has the cluster's certificate
authorities (CAs). The CAs are read from --ca DIR, or from next to the context file.

Without arguments, the command renews every certificate from these CAs that has used a
third of its lifetime. An argument is the name of a service, a node or operator/NAME, or
a certificate or credentials file from another host. Private keys are not changed or moved.

The command also downloads the certificates that clients have connected with, verifies
them against the CAs, and saves copies in ca/issued/found. A downloaded certificate is
listed as "unconfirmed", and is not renewed, in any of these cases:

  - It does not belong to a service.
  - It has expired.
  - A former CA issued it.
  - Another certificate has the same name but a different key.
  - Its files were deleted from this machine.

If you recognize such a certificate, confirm it by running "sealmq renew FILE" once with
its saved copy. The exit code is 9 while any certificate is unconfirmed, or while a node
or a name with mailboxes has none here. A name that has only grants causes a warning.
So does a signed name or title that only the cluster has, and once it is due, the exit code
is 9. Confirm it with "sealmq org adopt".

The exit code is also 9 if a name or a title in use has less than 60 days left and the
organisation's key is not here, or if a name is due whose key was replaced by a rekey that
nobody has signed. Such a key is never extended.

A certificate keeps its lifetime unless you set --lifetime. A service or operator
certificate with a lifetime of less than a year is temporary. It is renewed only if you
pass it as an argument, or if it has not expired and --lifetime equals its lifetime.
If one is due that may not have been meant to be temporary, the exit code is 9 until you
renew or retire it.

The new certificates are uploaded to the cluster, and their holders fetch them. A node
does so within a minute, a service within a day, an operator with the next command, and a
monitor with "sealmq id fetch". Blocked certificates are not renewed.

Nodes and services can fetch a renewal after their certificate has expired. All others
can do so only with the mark --unattended, which later renewals keep. A job with read-only
files needs that mark, and new monitors and verifiers have it. --unattended=false removes it.

--retire stops the renewals and expiry warnings for a certificate, which keeps working
until it expires. To undo this, renew the certificate by passing its file.

--host replaces the DNS names and IP addresses in the certificates of one node. Only
Prometheus and curl verify them. "sealmq node move" does this for a node that has moved.

--offline only writes local files and needs no running cluster. Copy the certificates to
their hosts yourself, and give the cluster the renewed titles with "sealmq org upload". An
offline run uses the list of blocks from an earlier run, so it restores the access of
anyone who has been blocked since then.

If the keys are in an HSM or KMS, a run without arguments first signs once with each, and
fails if it cannot.

After a theft, first revoke the stolen certificate with "sealmq block". Then use
--new-keys, which also generates a new private key and retires the old one.`

// NewRenewCommand returns the command "sealmq renew".
func NewRenewCommand(a *cli.App) *cobra.Command {
	r := new(renewal.Renewal)
	var unattended bool
	c := &cobra.Command{
		Use: "renew [NAME|FILE ...]", Short: "Renew TLS certificates", Long: renewHelp,
		Example: `  sealmq renew --ca cluster/ca
  sealmq renew --new-keys billing
  sealmq renew n3 --host 10.0.0.9 --host n3.example.com
  sealmq renew --retire legacy`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cmd.Flags().Changed("unattended") {
				r.Unattended = &unattended
			}
			switch {
			case r.Unattended != nil && (r.Retire || len(args) == 0):
				return fail.Usage("--unattended requires a NAME or FILE, and cannot be combined with --retire")
			case r.NewKeys && len(args) == 0:
				return fail.Usage("--new-keys requires a NAME")
			case r.Retire && len(args) == 0:
				return fail.Usage("--retire requires a NAME or FILE")
			case r.Retire && (r.NewKeys || r.Life != 0):
				return fail.Usage("--retire cannot be combined with --new-keys or --lifetime")
			case len(r.Hosts) > 0 && (r.Retire || len(args) == 0):
				return fail.Usage("--host requires the NAME of a node, and cannot be combined with --retire")
			}
			for _, host := range r.Hosts {
				if err := pki.CheckHost(host); err != nil {
					return fail.Usage("--host: %v", err)
				}
			}
			if r.CA, err = a.CADir(r.CA); err != nil {
				return err
			}
			d, err := provision.Renew(cmd.Context(), withApp(r, a), args)
			if d != nil && len(args) > 0 && !r.Retire {
				a.Leave(checkNotBlocked(d.Items))
			}
			if d != nil {
				return cmp.Or(a.Out.Document(d), err)
			}
			return err
		},
	}
	c.Flags().StringVar(&r.CA, "ca", "", "`DIR` with the cluster's CAs (default: next to the context file)")
	c.Flags().Var((*lifetime)(&r.Life), "lifetime",
		"lifetime of the certificates, a `TIME` such as 30d (default: unchanged)")
	c.Flags().StringArrayVar(&r.Hosts, "host", nil,
		"`HOST` name or IP address that a node's certificates should name (repeatable)")
	c.Flags().BoolVar(&r.NewKeys, "new-keys", false, "also generate new private keys")
	c.Flags().BoolVar(&r.Offline, "offline", false, "only write local files; do not contact the cluster")
	c.Flags().BoolVar(&unattended, "unattended", false, unattendedUsage)
	c.Flags().BoolVar(&r.Retire, "retire", false, "stop renewing the named certificates")
	return c
}

// checkNotBlocked returns an error for each name whose renewal was asked for, if all its certificates are blocked.
func checkNotBlocked(items []api.CertificateItem) error {
	var blocked []error
	for i, item := range items {
		outweighs := func(other api.CertificateItem) bool { return other.Name == item.Name && !other.Blocked }
		if item.Blocked && !slices.ContainsFunc(items, outweighs) && (i == 0 || items[i-1].Name != item.Name) {
			blocked = append(blocked, fail.Unfinished("after a theft, replace its key with sealmq renew --new-keys "+
				item.Name+", or sealmq service update FILE --new-key. Otherwise first run: sealmq unblock "+item.Name,
				"%s is blocked, so it was not renewed", item.Name))
		}
	}
	return fail.JoinUnfinished(blocked...)
}

const unattendedUsage = "let a job or a monitor fetch renewals even after its certificate has expired"

// withApp gives a renewal the timeout, the output and the context of this invocation, and returns it.
func withApp(r *renewal.Renewal, a *cli.App) *renewal.Renewal {
	env := a.Env()
	r.Timeout, r.Say = env.Timeout, env.Say
	r.LoadContext = func() (*client.Context, error) {
		c, err := a.LoadContext()
		return c, fail.WithHint(err,
			"a context is required to find the nodes. To write local files only, add --offline")
	}
	r.ConnectOperator = func(ctx context.Context) (*client.Client, error) {
		path := tree.ContextFile(tree.OfCA(r.CA))
		if _, err := os.Stat(path); err != nil || a.As != "" {
			return a.Connect(ctx)
		}
		return client.Connect(ctx, client.FromContext(path))
	}
	return r
}

const authorityHelp = `The certificate authorities (CAs) of a cluster issue its TLS certificates and are valid
for ten years. Rotate them before they expire, or if a CA key was stolen. The cluster
keeps running during these steps:

  sealmq authority new       Creates new CAs. Copy ca/KIND.crt over every KIND-ca.crt on the
                             nodes and next to the context of every service and operator.
  sealmq authority switch    Signs with the new CAs. Run it once all hosts have the files.
  sealmq renew               Renews every certificate. Services fetch theirs on connecting.
  sealmq authority finish    Stops trusting the old CAs. Copy ca/*.crt to all hosts again.

Nodes load new files within a minute, and services load them when they next connect.
The last step refuses, and names them, while services still use old certificates.
Blocked and retired certificates are not renewed and do not delay it.

"authority new --external-keys NAME" moves the CAs into an HSM or KMS, which the program in
$SEALMQ_SIGNER reaches. See docs/operating/hsm.md.

Each step makes the recovery kit and every other copy of ca/ outdated. Replace them.`

// NewAuthorityCommand returns the command "sealmq authority". restore is its subcommand that reads a recovery kit.
func NewAuthorityCommand(a *cli.App, restore *cobra.Command) *cobra.Command {
	s := &succession{App: a}
	finish := s.step("finish", "Stop trusting the old CAs",
		"after this step, nodes and clients that have not fetched their renewed certificate cannot connect", s.finish)
	finish.Flags().BoolVar(&s.offline, "offline", false,
		"do not check that the nodes have their new certificates")
	finish.Flags().BoolVar(&s.force, "force", false, "finish even if services still use certificates from the old CAs")
	var keys ca.KeyChoice
	create := s.step("new", "Create new CAs, without signing with them yet", "",
		func(caDir string) error { return keys.AddAuthorities(caDir) })
	cli.AddSuccessorKeyFlags(create, &keys, "NAME-client, -peer and -operator")
	c := cli.Group("authority", "Rotate the certificate authorities (CAs) of a cluster", authorityHelp, s.list(),
		create,
		s.step("switch", "Start signing certificates with the new CAs",
			"after this step, nodes and clients that do not have the new certificate files from ca/ cannot connect",
			ca.SwitchAuthorities),
		finish, restore)
	c.PersistentFlags().StringVar(&s.ca, "ca", "",
		"`DIR` with the cluster's CAs (default: next to the context file)")
	return c
}

type succession struct {
	*cli.App
	ca      string
	offline bool
	force   bool
}

func (s *succession) list() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the CAs with their state and expiry date", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			ca, err := s.CADir(s.ca)
			if err != nil {
				return err
			}
			return s.show(ca)
		},
	}
}

func (s *succession) show(caDir string) error {
	d := api.AuthorityList{Kind: "AuthorityList", Items: []api.AuthorityItem{}}
	for _, kind := range []pki.Kind{pki.Client, pki.Peer, pki.Operator} {
		all, err := pki.AuthoritiesIn(caDir, kind)
		if err != nil {
			return ca.NoAuthority(caDir, pki.Service, err)
		}
		for _, a := range all {
			d.Items = append(d.Items, api.AuthorityItem{
				Authority: string(a.Kind), State: string(a.State), Until: api.Time(a.Until), ExternalKey: a.ExternalKey,
			})
		}
	}
	return s.Out.Document(d)
}

func (s *succession) finish(ca string) error {
	r := &renewal.Renewal{CA: ca, Offline: s.offline, Force: s.force}
	return withApp(r, s.App).RetireAuthorities(context.Background())
}

// step returns a command for one step of the succession. If it has a risk, it asks to confirm that.
func (s *succession) step(use, short, risk string, do func(caDir string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			caDir, err := s.CADir(s.ca)
			if err != nil {
				return err
			}
			if risk != "" && !s.Yes {
				return fail.Usage("%s: add --yes to confirm", risk)
			}
			if _, err := os.Stat(pki.KeyFile(caDir, pki.Client)); err != nil {
				return ca.NoAuthority(caDir, pki.Service, err)
			}
			err = do(caDir)
			if errors.As(err, new(*pki.FileError)) { // it is not the time for this step
				return fail.Usage("%v", err)
			}
			if err != nil {
				return err
			}
			s.Out.Say("the recovery kit and every off-site copy of ca/ are outdated now. Replace them: "+
				"sealmq backup kit --ca %s --out FILE", shell.Quote(caDir))
			return s.show(caDir)
		},
	}
}
