package broker

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// identities are the certificates that a node presents on its listeners, and the authorities that each listener trusts.
type identities struct {
	client, peer, operator *identity // operator is nil if its listener is off
}

// identity is the certificate of one listener, with the authorities whose certificates the listener accepts.
type identity struct {
	*pki.Credentials
	section string // its section of the configuration
	files   pki.Files
	trusts  []pki.Kind // the kind of each authority in files.CAs
	want    pki.Name
}

// loadIdentities loads and checks the certificates of all enabled listeners. Its error covers every listener that
// fails.
func loadIdentities(o *Options) (*identities, error) {
	load := func(section string, t TLSFiles, kind pki.Kind) (*identity, error) {
		id := &identity{
			section: section, files: pki.Files{Cert: t.Cert, Key: t.Key, CAs: []string{t.CA}}, trusts: []pki.Kind{kind},
			want: pki.Name{Kind: kind, Cluster: o.Cluster, Role: pki.Node, ID: o.Node},
		}
		if t.OperatorCA != "" {
			id.files.CAs, id.trusts = append(id.files.CAs, t.OperatorCA), append(id.trusts, pki.Operator)
		}
		var err error
		id.Credentials, err = id.loadCredentials()
		return id, err
	}
	// Report all errors together, so that an operator can fix all certificates in one go.
	var ids identities
	var errs [3]error
	ids.client, errs[0] = load("client", o.Client.TLS, pki.Client)
	ids.peer, errs[1] = load("peer", o.Peer.TLS, pki.Peer)
	if o.Operator.Address != "" || o.OperatorListener != nil {
		ids.operator, errs[2] = load("operator", o.Operator.TLS, pki.Operator)
	}
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	if o.ClassicalClients {
		ids.client.AllowClassical()
	}
	if ids.operator != nil && !o.HybridOperators {
		ids.operator.AllowClassical()
	}
	return &ids, nil
}

// loadCredentials reads the files, and checks that the certificate names this node and that the authorities belong to
// its cluster.
func (id *identity) loadCredentials() (*pki.Credentials, error) {
	c, err := pki.LoadCredentials(id.files)
	if err != nil {
		return nil, &ConfigError{Option: id.optionForError(err), Reason: err.Error()}
	}
	if c.Name() != id.want {
		return nil, &ConfigError{Option: id.section + ".cert", Reason: fmt.Sprintf("the certificate is for %s, but "+
			"this node is %s",
			c.Name(), id.want)}
	}
	return c, id.checkAuthorities()
}

// checkAuthorities refuses an authority of the wrong kind or of another cluster. With it the listener would run, but
// turn everybody away.
func (id *identity) checkAuthorities() error {
	for i, path := range id.files.CAs {
		all, err := pki.Authorities(path)
		for _, a := range all {
			if a.Kind != id.trusts[i] || a.Cluster != id.want.Cluster {
				err = fmt.Errorf("%s: contains the %s CA of cluster %x, but the %s CA of cluster %x is required",
					path, a.Kind, a.Cluster,
					id.trusts[i], id.want.Cluster)
			}
		}
		if err != nil {
			return &ConfigError{Option: id.authorityOption(i), Reason: err.Error()}
		}
	}
	return nil
}

// optionForError returns the setting that names the file that an error is about.
func (id *identity) optionForError(err error) string {
	var file *pki.FileError
	var system *fs.PathError
	path := ""
	if errors.As(err, &file) {
		path = file.Path
	} else if errors.As(err, &system) {
		path = system.Path
	}
	if path == id.files.Key {
		return id.section + ".key"
	}
	if i := slices.Index(id.files.CAs, path); i >= 0 {
		return id.authorityOption(i)
	}
	return id.section + ".cert"
}

// authorityOption returns the name of the setting for the identity's CA file with index i, such as "client.ca".
func (id *identity) authorityOption(i int) string { return string(id.trusts[i]) + ".ca" }

// checkValidity returns an error for each certificate that has expired or is not valid yet.
func (ids *identities) checkValidity() error {
	var errs []error
	for _, id := range ids.all() {
		if err := id.OutOfDate(); err != nil {
			errs = append(errs, &ConfigError{Option: id.section + ".cert", Reason: err.Error()})
		}
	}
	return errors.Join(errs...)
}

// clientTLS returns the configuration of the client listener. It also serves clients that come only to bring or fetch
// renewed certificates.
func (ids *identities) clientTLS(o *Options) *tls.Config {
	admit := admitClient(o)
	clients := ids.client.Server(admit, wire.ALPN)
	renewals := ids.client.ServerAnyDate(func(h pki.Holder) error {
		if h.Role == pki.Monitor {
			return admitOperator(o)(h.Name)
		}
		return admit(h.Name)
	}, wire.RenewalALPN)
	people := ids.client.ServerForPeople(o.Cluster, wire.ALPN)
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if slices.Equal(hello.SupportedProtos, []string{wire.RenewalALPN}) {
				return renewals.GetConfigForClient(hello)
			}
			if slices.Contains(hello.SupportedProtos, wire.IssuedALPN) {
				return people.GetConfigForClient(hello)
			}
			return clients.GetConfigForClient(hello)
		},
	}
}

// checkRenewal parses a renewed certificate. It fails unless the certificate is valid now, and a CA that this node
// trusts has signed it.
func (ids *identities) checkRenewal(der []byte) (renewed *pki.Certificate, err error) {
	for _, id := range ids.all() {
		renewed, err = id.CheckRenewal(der)
		if err == nil {
			return renewed, nil
		}
	}
	return nil, err
}

// reload reads all certificates again. The error names each one that does not load or belongs to another node; its
// listener goes on with the old one.
func (ids *identities) reload() error {
	var errs []error
	for _, id := range ids.all() {
		errs = append(errs, id.reload())
	}
	return errors.Join(errs...)
}

// reload checks the identity's files and then switches to them. After an error, the previous certificate stays in use.
func (id *identity) reload() error {
	if _, err := id.loadCredentials(); err != nil {
		return err
	}
	return id.Reload()
}

// strangerError refuses a certificate that may not use a listener.
type strangerError struct {
	name     pki.Name
	listener string
	withName bool // whether the error may name the holder
}

func (e *strangerError) Error() string {
	who := fmt.Sprintf("a %s certificate for the role %s", e.name.Kind, e.name.Role)
	if e.withName {
		who = e.name.String()
	}
	return fmt.Sprintf("%s may not use the %s listener of this cluster", who, e.listener)
}

// admitClient returns the check for the client listener, which admits services, operators, viewers and issuers of this
// cluster.
func admitClient(o *Options) func(pki.Name) error {
	return func(n pki.Name) error {
		service := n.Kind == pki.Client && n.Role == pki.Service
		operator := n.Kind == pki.Operator && (n.Role == pki.Human || n.Role == pki.Viewer || n.Role == pki.Issuing)
		if n.Cluster != o.Cluster || !service && !operator {
			return &strangerError{n, "client", o.LogNames}
		}
		return nil
	}
}

// admitOperator returns the check for the operator listener, which admits operators and monitors of this cluster.
func admitOperator(o *Options) func(pki.Name) error {
	return func(n pki.Name) error {
		if n.Cluster != o.Cluster || n.Kind != pki.Operator || n.Role != pki.Human && n.Role != pki.Monitor {
			return &strangerError{n, "operator", o.LogNames}
		}
		return nil
	}
}
