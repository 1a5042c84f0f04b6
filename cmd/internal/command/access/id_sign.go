package access

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

const idSignHelp = `Signs the certificate signing request in FILE, or from standard input. The requester
gets all permissions of the name in the request, so pass the name that you expect with
--name. Without --name, the command refuses a name that already has a certificate for
another key. If the organisation's key is beside the CAs, it signs the name too.

If the service has lost its identity, pass the new identity's public key to --replace.
"sealmq id show --key" prints that key. The service can then run
"sealmq mailbox reclaim".

With --out, the command signs a batch: all FILEs, and the .csr files in those that are
directories. It writes each certificate to DIR/NAME.crt. --names is then required. A
request that is refused does not stop the others, and it is safe to repeat the batch.`

// requestSigner is the command "sealmq id sign".
type requestSigner struct {
	*cli.App
	ca, name, replace, out, names string
	life                          lifetime

	authority    *pki.Authority
	organisation *ca.Organisation // may be nil
	issued       *ca.Register
	replacement  [32]byte
	batch        map[string]string // the TLS key of each name that this run has signed
}

func newIDSign(a *cli.App) *cobra.Command {
	s := &requestSigner{App: a, batch: map[string]string{}}
	c := &cobra.Command{
		Use: "sign [FILE...]", Short: "Sign certificate signing requests (CSRs)", Long: idSignHelp,
		Example: `  sealmq id sign billing.csr --name billing > client.crt
  sealmq id sign requests/ --names 'patients.*' --out certificates/`,
		RunE: func(_ *cobra.Command, args []string) error {
			switch {
			case s.out == "" && len(args) > 1:
				return fail.Usage("several requests need a directory for their certificates: add --out DIR")
			case s.out != "" && (len(args) == 0 || s.names == "" || s.name != "" || s.replace != ""):
				return fail.Usage("--out requires FILE and --names PATTERN, and cannot be combined with --name or " +
					"--replace")
			case s.names != "" && wire.CheckPattern(s.names) != nil:
				return fail.Usage("--names %q is not a pattern such as 'patients.*'", s.names)
			case s.out != "":
				return s.signBatch(args)
			}
			return s.signOne(args)
		},
	}
	c.Flags().StringVar(&s.ca, "ca", "", "`DIR` with the cluster's CAs (default: next to the context file)")
	c.Flags().StringVar(&s.replace, "replace", "",
		"allow the identity with this `KEY` to take over the service's mailboxes")
	c.Flags().StringVar(&s.name, "name", "", "refuse the request unless it is for the service `NAME`")
	c.Flags().StringVar(&s.names, "names", "", "refuse requests for names that do not match `PATTERN`")
	c.Flags().StringVar(&s.out, "out", "", "sign a batch, and write the certificates to `DIR`")
	c.Flags().Var(&s.life, "lifetime", lifetimeUsage)
	return c
}

func (s *requestSigner) open() (err error) {
	if s.ca, err = s.CADir(s.ca); err != nil {
		return err
	}
	s.authority, err = pki.LoadAuthority(s.ca, pki.Client)
	if err := ca.NoAuthority(s.ca, pki.Service, err); err != nil {
		return err
	}
	if s.replace != "" {
		if s.replacement, err = parseIdentityKey(s.replace); err != nil {
			return err
		}
		s.authority = s.authority.Replacing(pki.Replacement{Key: s.replacement, Millis: time.Now().UnixMilli()})
	}
	s.issued = ca.OpenRegister(s.ca)
	s.organisation, err = s.issued.PrepareIssue()
	return err
}

func (s *requestSigner) signOne(args []string) (err error) {
	var request []byte
	if len(args) == 1 {
		request, err = parse.SmallFile(args[0])
	} else {
		request, err = io.ReadAll(io.LimitReader(s.Stdin, 1<<20))
	}
	if err == nil {
		err = s.open()
	}
	if err != nil {
		return err
	}
	certificate, name, err := s.sign(request)
	if err != nil {
		return err
	}
	s.Out.Say("signed for the service %s", name)
	return s.Out.Document(api.Certificate{Kind: "Certificate", PEM: string(certificate)})
}

func (s *requestSigner) signBatch(args []string) error {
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
			certificate, name, err = s.sign(request)
		}
		file := filepath.Join(s.out, name+".crt")
		if err == nil {
			err = durable.Replace(file, certificate)
		}
		if err != nil && len(paths) == 1 {
			s.Out.Line("cannot sign " + path)
		}
		if results.Add(path, err); err == nil {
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

// sign issues the certificate for a request. It checks the request before the organisation signs anything.
func (s *requestSigner) sign(text []byte) (certificate []byte, name string, err error) {
	request, err := pki.ParseRequest(text)
	if err != nil {
		return nil, "", fail.Usage("%v", err)
	}
	name, tlsKey := request.Subject.CommonName, string(request.RawSubjectPublicKeyInfo)
	before := slices.DeleteFunc(slices.Clone(s.issued.Of(name)), func(c *ca.Certificate) bool { return c.Retired })
	sameKey := func(c *ca.Certificate) bool { return string(c.PublicKey()) == tlsKey }
	switch earlier, again := s.batch[name]; {
	case s.name != "" && s.name != name:
		return nil, "", fail.Usage("the request is for %q, not for %q: no certificate was issued", name, s.name)
	case s.names != "" && (wire.CheckName(name) != nil || !wire.Matches(s.names, name)):
		return nil, "", fail.Usage("the request is for %q, which does not match --names", name)
	case s.name == "" && (len(before) > 0 && !slices.ContainsFunc(before, sameKey) || again && earlier != tlsKey):
		return nil, "", fail.Usage("the request is for %q, which already has a certificate for another key. If the "+
			"request really comes from that service, add --name %[1]s", name)
	}
	key, _ := org.RequestedKey(request)
	if s.replace != "" {
		key = s.replacement
	}
	authority, err := s.organisation.PrepareAuthority(s.authority, name, key, s.replace != "", time.Duration(s.life))
	if err != nil {
		return nil, "", orgError(err)
	}
	if certificate, _, err = authority.IssueRequest(text, time.Duration(s.life)); err != nil {
		return nil, "", fail.Usage("%v", err)
	}
	s.batch[name] = tlsKey
	warnUnsigned(s.App, s.organisation, name, key)
	return certificate, name, ca.KeepIssued(s.ca, certificate)
}

// warnUnsigned says so if an organisation, which may be nil, has not signed the key of a service. key may be zero.
func warnUnsigned(a *cli.App, o *ca.Organisation, name string, key [32]byte) {
	if o == nil {
		return
	}
	switch signed, err := o.Name(name); {
	case err != nil, signed != nil && (signed.Key == key || key == [32]byte{}):
	case key == [32]byte{}:
		a.Out.Say("the request has no identity key, so the organisation has not signed %s. Get KEY with sealmq id "+
			"show --key, and sign it in place of any other key: sealmq org sign %[1]s KEY", name)
	case signed != nil:
		a.Out.Say("the organisation has signed another key for %s. Signing this one replaces it, and senders then "+
			"refuse the mailboxes of the other key. Only if that key is lost, run: sealmq org sign %[1]s %x", name, key)
	default:
		a.Out.Say("to sign the name with this key in place of any other, run this where the organisation's key is: "+
			"sealmq org sign %s %x", name, key)
	}
}
