package access

import (
	"context"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/identity"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

const idSignHelp = `Signs the certificate signing request in FILE, or from standard input. The requester
gets all permissions of the name in the request, so pass the name that you expect with
--name. Without --name, the command refuses a name that already has a certificate for
another key. If the organisation's key is beside the CAs, it signs the name too. If the
name stays unsigned, the certificate is issued, and the exit code is 9.

If the service has lost its identity, pass the new identity's public key to --replace.
"sealmq id show --key" prints that key. The command revokes the lost identity's keys, or
exits with 9 if it cannot reach the cluster. The service can then run
"sealmq mailbox reclaim".

With --out, the command signs a batch: all FILEs, and the .csr files in those that are
directories. It writes each certificate to DIR/NAME.crt. --names is then required. A
request that is refused does not stop the others, and it is safe to repeat the batch.`

// signCommand is the command "sealmq id sign".
type signCommand struct {
	*cli.App
	signer       identity.RequestSigner
	replace, out string
}

func newIDSign(a *cli.App) *cobra.Command {
	s := &signCommand{App: a}
	c := &cobra.Command{
		Use: "sign [FILE...]", Short: "Sign certificate signing requests (CSRs)", Long: idSignHelp,
		Example: `  sealmq id sign billing.csr --name billing > client.crt
  sealmq id sign requests/ --names 'patients.*' --out certificates/`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case s.out == "" && len(args) > 1:
				return fail.Usage("several requests need a directory for their certificates: add --out DIR")
			case s.out != "" && (len(args) == 0 || s.signer.Names == "" || s.signer.Name != "" || s.replace != ""):
				return fail.Usage("--out requires FILE and --names PATTERN, and cannot be combined with --name or " +
					"--replace")
			case s.signer.Names != "" && wire.CheckPattern(s.signer.Names) != nil:
				return fail.Usage("--names %q is not a pattern such as 'patients.*'", s.signer.Names)
			case s.out != "":
				return s.signBatch(args)
			}
			return s.signOne(cmd.Context(), args)
		},
	}
	c.Flags().StringVar(&s.signer.CA, "ca", "", "`DIR` with the cluster's CAs (default: next to the context file)")
	c.Flags().StringVar(&s.replace, "replace", "",
		"allow the identity with this `KEY` to take over the service's mailboxes")
	c.Flags().StringVar(&s.signer.Name, "name", "", "refuse the request unless it is for the service `NAME`")
	c.Flags().StringVar(&s.signer.Names, "names", "", "refuse requests for names that do not match `PATTERN`")
	c.Flags().StringVar(&s.out, "out", "", "sign a batch, and write the certificates to `DIR`")
	c.Flags().Var((*lifetime)(&s.signer.Lifetime), "lifetime", lifetimeUsage)
	return c
}

// open prepares the signer for the flags.
func (s *signCommand) open() (err error) {
	s.signer.Say, s.signer.Leave = s.Out.Say, s.Leave
	if s.signer.CA, err = s.CADir(s.signer.CA); err != nil {
		return err
	}
	if s.replace == "" {
		return s.signer.Open()
	}
	key, err := parseIdentityKey(s.replace) // A mistyped key is refused before Open changes anything.
	if err != nil {
		return err
	}
	if err := s.signer.Open(); err != nil {
		return err
	}
	s.signer.AllowReplacement(key)
	return nil
}

func (s *signCommand) signOne(ctx context.Context, args []string) (err error) {
	var request []byte
	if len(args) == 1 {
		request, err = parse.SmallFile(args[0])
	} else {
		request, err = textfile.Read("stdin", s.Stdin, textfile.MaxBytes)
		err = fail.OfText(err)
	}
	if err == nil {
		err = s.open()
	}
	if err != nil {
		return err
	}
	certificate, name, err := s.signer.Sign(request)
	if err != nil {
		return err
	}
	s.Out.Say("signed for the service %s", name)
	if err := s.Out.Document(api.Certificate{Kind: "Certificate", PEM: string(certificate)}); err != nil {
		return err
	}
	s.signer.RevokeLost(ctx, NewRenewal(s.App, s.signer.CA), name)
	return nil
}

func (s *signCommand) signBatch(args []string) error {
	paths, err := requestFiles(args)
	if err == nil {
		err = s.open()
	}
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(s.out, 0o700); err != nil {
		return fail.Usage("--out %s: %s", s.out, fail.FileReason(err))
	}
	d := api.SignedRequests{Kind: "SignedRequestList", Items: []api.SignedRequest{}}
	var results fail.Tally
	for _, path := range paths {
		var certificate []byte
		var name string
		request, err := parse.SmallFile(path)
		if err == nil {
			certificate, name, err = s.signer.Sign(request)
		}
		file := filepath.Join(s.out, name+".crt")
		if err == nil {
			err = durable.Replace(file, certificate)
		}
		if err != nil && len(paths) == 1 {
			s.Out.Line("cannot sign " + path)
		}
		results.Add(path, err)
		if err == nil {
			d.Items = append(d.Items, api.SignedRequest{Name: name, File: file})
		}
	}
	if err := s.Out.Document(d); err != nil {
		return err
	}
	return results.Err()
}

// requestFiles replaces each directory by its .csr files.
func requestFiles(args []string) (paths []string, err error) {
	for _, arg := range args {
		entries, err := os.ReadDir(arg)
		if err != nil {
			paths = append(paths, arg)
		}
		for _, e := range entries {
			if filepath.Ext(e.Name()) == ".csr" && e.Name()[0] != '.' {
				paths = append(paths, filepath.Join(arg, e.Name()))
			}
		}
	}
	if len(paths) == 0 {
		return nil, fail.Usage("there is no .csr file in %s", args[0])
	}
	return paths, nil
}
