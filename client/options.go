package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/identity"
	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
)

// Names of the files in an identity's directory.
const (
	identityFile    = credentials.Identity
	certificateFile = credentials.Certificate
	keyFile         = credentials.TLSKey
	keyringDir      = identity.KeyringDir
	pinsFile        = credentials.Pins
)

// minSessionFor is the shortest life of a session. A session states its end in whole minutes, rounded down, so a
// shorter one could end as soon as it begins.
const minSessionFor = 2 * time.Minute

// firstSessionFor is how long the first session to a mailbox lasts. It is short because nodes store each session until
// it expires, even if its process has ended.
const firstSessionFor = 10 * time.Minute

// Options configures [Connect]. Most programs start with [FromContext], which loads the cluster's addresses and the
// client's credentials from files.
type Options struct {
	// Nodes maps node names to addresses (host:port). One reachable node is enough to discover the others.
	Nodes map[string]string
	// Address is a host:port that stands for the whole cluster, such as a DNS name with the addresses of all nodes, a
	// load balancer or a Kubernetes service. Any node of the cluster may respond there, so Cluster must be set. The
	// client uses it to discover the nodes, and then connects to them directly. You can set Address, Nodes or both.
	Address string
	// Cluster is the cluster ID as 32 hexadecimal digits. If it is empty, the client accepts any cluster whose node
	// certificates were issued by CA.
	Cluster string
	// CA holds the CA certificates that verify the nodes' certificates.
	CA *x509.CertPool
	// Certificate is the TLS certificate that authenticates the client to the nodes.
	Certificate *tls.Certificate
	// GetCertificate is an alternative to Certificate for certificates that are rotated at run time. It is called for
	// every new connection, possibly concurrently, and should return a cached value. If it fails after Connect, the
	// client keeps using the previous certificate.
	GetCertificate func() (*tls.Certificate, error)
	// Identity signs and seals messages. It is required for sending and receiving.
	Identity *envelope.Identity
	// Passphrase returns the passphrase of the identity's private keys, and is called only if they are encrypted. If it
	// is nil, the passphrase is read from the file in [PassphraseFile].
	Passphrase func() ([]byte, error)
	// FormerKeyFiles lists files with former keys of the identity, in addition to those in its directory (see
	// [SaveFormerKey]). They are used only to open keyrings that predate a rekey or a replacement.
	FormerKeyFiles []string
	// FollowIdentityFiles makes the client follow identity.key in its directory as it follows a credentials file, and
	// also take a key from "sealmq id new --replace". While a rekey is changing these files, calls wait for it.
	FollowIdentityFiles bool
	// KeyStore holds the private keys of the mailboxes that the client receives from. Only mailboxes with keys=local
	// need one. See [OpenKeyStore] and [KeyStoreIn].
	KeyStore *KeyStore
	// Pins records the trusted key of each identity. If neither this field nor a context file provides pins, the client
	// keeps them in memory only. See [OpenPins] and [PinsIn]. The pins in a credentials file count as well.
	Pins *Pins
	// FallbackPins takes the place of memory if a client with credentials has no Pins and no state directory.
	FallbackPins *Pins
	// KnownOnly makes the client also refuse the signed senders and mailbox owners that are not pinned; see [Pins.Add].
	KnownOnly bool
	// Organisations makes other organisations the authorities for their own names. If it is nil, a context supplies
	// those of "sealmq trust org add". The client's own organisation is in its certificate.
	Organisations []Organisation

	// SessionFor is the lifetime of a session, the symmetric key that seals messages to one mailbox. The range is 2
	// minutes to 24 hours. By default, the first session lasts 10 minutes and later sessions last an hour. Each session
	// costs one key agreement. The cluster stores a session's header until the session expires, so short-lived programs
	// that start often should set a short lifetime.
	SessionFor time.Duration

	// Lazy makes Connect return without waiting for a node, so that a service can start while the cluster is down. The
	// client connects in the background, and calls wait for the connection as they do during an outage. [Client.Health]
	// reports the connection state.
	Lazy bool
	// GiveUpRefused makes calls fail fast when the cluster is down, which suits interactive programs. After every node
	// has refused connections for this long, calls fail with [CodeUnreachable] instead of retrying until their context
	// is done. A node that is slow or has no leader does not count as refusing. Subscriptions keep retrying.
	GiveUpRefused time.Duration
	// AnyNodeVersion turns off the refusal of nodes that are too old for this client. It is for programs that inspect
	// or upgrade a cluster. Do not send, receive or import with it, because such nodes silently ignore some options.
	AnyNodeVersion bool
	// Dial opens connections to nodes, for example through a proxy. The default is plain TCP. The client adds TLS.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// OnEvent is called with each [Event], sequentially and asynchronously. It may use the client, but must not call
	// [Client.Close], because Close waits until all events have been delivered.
	OnEvent func(Event)
	// Propagate is called for each outgoing message with the context of the send. It can add headers, for example for
	// distributed tracing. Headers that do not fit or that the message already has are ignored, and so is a tracestate
	// whose traceparent is ignored.
	Propagate func(ctx context.Context, h Headers)
	// Trace starts the spans of sends, receives and handlers. For OpenTelemetry, package otelsealmq sets it together
	// with Propagate.
	Trace TraceFunc

	// Logger receives log records about connections, key renewals and refused messages. The records contain no mailbox
	// names, bodies or keys.
	Logger *slog.Logger
	// Quiet keeps the client from writing to standard error. If neither Logger nor OnEvent is set, workers otherwise
	// report panics, failed messages and outages there, and senders a new owner and messages that were not stored. Each
	// kind is printed at most once a minute, with its code or stack, but without a mailbox name, a panic value or the
	// text of an error.
	Quiet bool
	// Name is the name and version of the program, such as "billing/1.4.2". "sealmq connection ls" shows it after the
	// version of this package.
	Name string
	// Instance tells operators where the program runs. The default is $SEALMQ_INSTANCE, or else the host's name.
	Instance string

	contextPath  string
	readContext  func() (*Context, error) // in place of contextPath
	source       *identity.Source         // nil unless the context is that of credentials
	nodesFrom    string                   // the context file that Nodes are from, if any
	nodesLearned string                   // the path of nodesFile, if there is a place for it
	identityPath string                   // the identity.key that Identity is from, if any
	scopes       []names.Scope            // Organisations, converted
	as           string
	reporter     *reporter
	certificate  *transport.Certificate
	former       *identity.FormerKeys
	roots        func() *x509.CertPool // what CA is, or its file has, now
	lookEvery    time.Duration         // how often a connection looks for signs of life from its node
	firstFor     time.Duration         // how long the first session to a mailbox lasts
}

// FromContext returns options that make [Connect] load its configuration from a context file, such as
// sealmq-dev/context.toml, and from the identity directory that the file refers to. Fields that you set on the result
// take precedence over the files.
//
// path can also be a credentials file, which "sealmq service add" writes. If that file is replaced, the client uses its
// new certificate, CAs and identity key within a second.
func FromContext(path string) Options { return Options{contextPath: path} }

// As returns options that use the named identity instead of the context's identity. Both identity directories must have
// the same parent directory.
func (o Options) As(name string) Options {
	o.as = name
	return o
}

// load reads the context's files, applies the defaults and validates the result.
func (o Options) load() (Options, error) {
	o, err := o.fillDefaults()
	if err == nil {
		err = o.check()
	}
	return o, err
}

// fillDefaults sets the options that are not set yet, from the context's files and the defaults.
func (o Options) fillDefaults() (Options, error) {
	o.former = &identity.FormerKeys{Files: o.FormerKeyFiles, Passphrase: o.Passphrase}
	if path := o.contextPath; path != "" {
		o.readContext = func() (*Context, error) { return LoadContext(path) }
	}
	if o.readContext != nil {
		file, err := o.readContext()
		if err != nil {
			return o, err
		}
		if o, err = o.mergeContext(file); err != nil {
			return o, err
		}
	}
	o.scopes = scopesOf(o.Organisations)
	if err := cmp.Or(o.former.CheckFiles(o.Identity), names.CheckScopes(o.scopes)); err != nil {
		return o, err
	}
	if o.certificate == nil && o.Certificate != nil {
		o.certificate = transport.FixedCertificate(o.Certificate)
	}
	if o.GetCertificate != nil {
		if o.Certificate != nil {
			return o, fmt.Errorf("the options Certificate and GetCertificate are both set")
		}
		var err error
		if o.certificate, err = transport.CertificateFrom(o.GetCertificate); err != nil {
			return o, err
		}
	}
	if o.roots == nil {
		pool := o.CA
		o.roots = func() *x509.CertPool { return pool }
	}
	if o.KeyStore == nil {
		o.KeyStore = new(KeyStore)
		o.KeyStore.store.OpenNowhere()
	}
	if o.Identity != nil {
		o.KeyStore.store.BelongTo(o.Identity)
		o.KeyStore.store.OpenFormerWith(o.Identity, o.former.OpenerFor(o.Identity))
	}
	if o.Pins == nil {
		o.Pins = NewPins()
	}
	o.reporter = newReporter(&o)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.firstFor = o.SessionFor
	if o.SessionFor == 0 {
		o.firstFor, o.SessionFor = firstSessionFor, envelope.DefaultSessionLifetime
	}
	if o.lookEvery == 0 {
		o.lookEvery = transport.SuspectAfter / 2
	}
	return o, nil
}

func (o Options) check() error {
	if err := checkNodes(o.Nodes, o.Address); err != nil {
		return err
	}
	switch b, err := hex.DecodeString(o.Cluster); {
	case o.CA == nil:
		return fmt.Errorf("the option CA is not set")
	case o.certificate == nil:
		return fmt.Errorf("the option Certificate is not set")
	case o.Cluster != "" && (err != nil || len(b) != 16):
		return fmt.Errorf("the option Cluster must be an ID of 32 hexadecimal digits")
	case o.Cluster == "" && o.Address != "":
		return fmt.Errorf("the option Address requires the option Cluster")
	case o.SessionFor < minSessionFor || o.SessionFor > envelope.MaxSessionLifetime:
		return fmt.Errorf("the option SessionFor must be from %v to %v", minSessionFor, envelope.MaxSessionLifetime)
	}
	return nil
}

// mergeContext sets the options that are not set yet from the context.
func (o Options) mergeContext(file *Context) (Options, error) {
	if o.as != "" && (o.as != filepath.Base(o.as) || strings.HasPrefix(o.as, ".")) {
		return o, fmt.Errorf("%q is not a valid identity name", o.as)
	}
	if o.Nodes == nil {
		o.Nodes, o.nodesFrom = maps.Clone(file.Nodes), o.contextPath
		o.Address = cmp.Or(o.Address, file.Address)
		o.nodesLearned = filepath.Join(file.IdentityDir(o.as), nodesFile)
	}
	if o.Cluster == "" {
		o.Cluster = file.Cluster
	}
	if file.HasCredentials() {
		return o.mergeCredentials(file)
	}
	var err error
	if o.CA == nil {
		if o.roots, err = transport.RootsFromFile(file.CAFile()); err != nil {
			return o, fmt.Errorf("client CA: %w", err)
		}
		o.CA = o.roots()
	}
	dir := file.IdentityDir(o.as)
	o.former.Dir = dir
	if o.Certificate == nil && o.GetCertificate == nil {
		o.certificate, err = transport.CertificateFiles(filepath.Join(dir, certificateFile),
			filepath.Join(dir, keyFile))
		if err != nil {
			return o, err
		}
	}
	if o.Identity == nil {
		o.identityPath = filepath.Join(dir, identityFile)
		if o.Identity, err = identity.Read(o.identityPath, o.Passphrase); err != nil {
			return o, err
		}
	}
	if o.KeyStore == nil {
		if o.KeyStore, err = OpenKeyStore(filepath.Join(dir, keyringDir)); err != nil {
			return o, err
		}
	}
	if o.Organisations == nil {
		if o.Organisations, err = ReadOrganisations(dir); err != nil {
			return o, err
		}
	}
	if o.Pins == nil {
		if o.Pins, err = OpenPins(filepath.Join(dir, pinsFile)); err != nil {
			return o, err
		}
	}
	return o, nil
}
