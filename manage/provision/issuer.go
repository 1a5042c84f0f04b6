package provision

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
)

// Files in the directory of an issuer. It also has a context, with the certificates and the key that this refers to.
const (
	WebConfigFile = "web.toml"
	WebKeyFile    = "web.key"
)

// Issuer describes a new issuer for people.
type Issuer struct {
	Name    string
	CA      string          // the directory of the cluster's CAs
	Context *client.Context // says where the cluster is
	Out     string          // the directory for its files
	URL     string          // at which people reach sealmq-web
	Listen  string          // by default the port of URL, and only on loopback if URL has no TLS
}

const webConfig = `# The configuration of sealmq-web. Paths are relative to this file.

# Where people open the console. Passkeys work only at the host name for which they were made.
url = %q
listen = %q
%s
# Before a purge or a change of access, a provider must prove that it has just asked who the person is.
require_auth_time = true

# To let people sign in through an OpenID Connect provider, register this redirect URI with it:
# %[1]s/oidc/callback
# [provider]
# name = "Example"
# issuer = "https://login.example.com"
# client_id = "sealmq"
# client_secret_file = "provider.secret"
# require_amr = ["mfa"]
`

const webTLSConfig = `
# A certificate for that host name that browsers trust. If a proxy ends TLS, replace these two settings
# with proxies = ["ADDRESS"] and proxy_header = "X-Forwarded-For".
tls_cert = "tls.crt"
tls_key = "tls.key"
`

// NewIssuer writes all that sealmq-web needs into a directory, and returns the paths. It keeps a web.key that is there
// already, so that a new issuer can open the accounts of a former one. It does not contact the cluster.
func NewIssuer(i Issuer) (paths []string, err error) {
	config, err := i.config()
	if err != nil {
		return nil, err
	}
	if err := i.checkAuthority(); err != nil {
		return nil, err
	}
	trusted, err := textfile.ReadFile(pki.CertFile(i.CA, pki.Client), textfile.MaxBytes)
	if err != nil {
		return nil, ca.NoAuthority(i.CA, pki.Service, err)
	}
	in := func(name string) string { return filepath.Join(i.Out, name) }
	paths = []string{
		in(WebConfigFile), tree.ContextFile(i.Out), tree.TrustFile(i.Out, pki.Client),
		in("client.crt"), in(ClientKeyFile),
	}
	for _, path := range paths {
		if _, err := os.Lstat(path); err == nil {
			return nil, fail.Exists(path+" already exists",
				"choose another directory. To renew the certificate of an issuer, run: sealmq renew "+
					shell.Quote(in("client.crt")))
		}
	}
	if err := durable.MkdirAll(i.Out, 0o700); err != nil {
		return nil, fail.Usage("cannot create the directory %s: %s", i.Out, fail.FileReason(err))
	}
	contents := map[string][]byte{WebConfigFile: config, tree.TrustFile("", pki.Client): trusted}
	if _, err := os.Lstat(in(WebKeyFile)); errors.Is(err, fs.ErrNotExist) {
		key := make([]byte, 32)
		rand.Read(key)
		contents[WebKeyFile], paths = []byte(hex.EncodeToString(key)+"\n"), append(paths, in(WebKeyFile))
	}
	context := &client.Context{
		Name: i.Context.Name, Cluster: i.Context.Cluster, Address: i.Context.Address, Nodes: i.Context.Nodes,
		CA: tree.TrustFile("", pki.Client), Identity: ".",
	}
	if err = errors.Join(durable.CreateAll(i.Out, contents), context.Save(tree.ContextFile(i.Out))); err == nil {
		err = ca.IssueUnattended(i.CA, i.Out, i.Name, pki.Issuing, 0)
	}
	if err != nil {
		for _, path := range paths {
			os.Remove(path)
		}
		return nil, err
	}
	return paths, nil
}

// config checks the name and the addresses, and returns the text of web.toml.
func (i Issuer) config() ([]byte, error) {
	if err := pki.CheckID(i.Name); err != nil {
		return nil, fail.Usage("the name of the issuer %v", err)
	}
	site, err := login.ParseURL(i.URL)
	if err != nil {
		return nil, fail.Usage("--url %v", err)
	}
	listen, tls := ":"+cmp.Or(site.Port(), "443"), webTLSConfig
	if site.Scheme == "http" {
		listen, tls = "127.0.0.1:"+cmp.Or(site.Port(), "80"), ""
	}
	listen = cmp.Or(i.Listen, listen)
	if _, _, err := net.SplitHostPort(listen); err != nil {
		return nil, fail.Usage("--listen must be an address and a port, such as :8443")
	}
	return fmt.Appendf(nil, webConfig, site.String(), listen, tls), nil
}

// checkAuthority returns an error unless the directory has the operator CA of the context's cluster.
func (i Issuer) checkAuthority() error {
	authority, err := pki.LoadAuthority(i.CA, pki.Operator)
	if err != nil {
		return ca.NoAuthority(i.CA, pki.Issuing, err)
	}
	if err := authority.ProbeKey(); err != nil {
		return err
	}
	names, err := pki.Authorities(pki.CertFile(i.CA, pki.Operator))
	if err == nil && hex.EncodeToString(names[0].Cluster[:]) != i.Context.Cluster {
		return fail.Usage("the CAs in %s belong to another cluster than the context %s", i.CA, i.Context.Path())
	}
	return err
}
