// Package issuer is the side of sealmq-web that faces the cluster. It has the issuer's own connection, and signs the
// short-lived certificates of people.
package issuer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// maxReads is how many accounts are read at once. Strangers can cause reads, and must not crowd the nodes.
const maxReads = 8

// patience is how long a request waits for the cluster. It is long enough for an election.
const patience = 10 * time.Second

// probeWithin is how long an address has to show that it leads to the cluster.
const probeWithin = 3 * time.Second

// ErrKey means that a public key is not one that an issuer certifies.
var ErrKey = errors.New("the key is not an ECDSA key on the curve P-256")

// Issuer is one issuer. It follows its files when [Issuer.Reload] is called, and writes none.
type Issuer struct {
	*Files
	software string
	reads    chan struct{}
	link     atomic.Pointer[link]
	nextLook atomic.Int64 // when to ask for a renewal, in Unix seconds
}

// link is how the cluster is reached. It is never changed.
type link struct {
	context *client.Context
	ca      []byte
	roots   *x509.CertPool
	nodes   map[string]string // those that the cluster has reported, or else those of the context
	own     *client.Client
}

// Open returns the issuer of some files. It does not wait for the cluster.
func Open(files *Files, software string) (*Issuer, error) {
	i := &Issuer{Files: files, software: software, reads: make(chan struct{}, maxReads)}
	if err := i.Reload(); err != nil {
		return nil, err
	}
	return i, i.checkExpiry()
}

// Reload reads the files again, and connects anew if the context or the CAs have changed. After an error, what was read
// before stays in use.
func (i *Issuer) Reload() error {
	if err := i.credentials.Reload(); err != nil {
		return err
	}
	next, err := readLink(i.contextFile)
	if err != nil {
		return err
	}
	old := i.link.Load()
	if old != nil && old.context.Address == next.context.Address && maps.Equal(old.context.Nodes, next.context.Nodes) {
		if bytes.Equal(old.ca, next.ca) {
			return nil
		}
		next.nodes = old.nodes
	}
	o := i.options(next)
	o.Lazy, o.GetCertificate = true, i.getCertificate
	if next.own, err = client.Connect(context.Background(), o); err != nil {
		return err
	}
	if i.link.Store(next); old != nil {
		old.own.Close()
	}
	return nil
}

func (i *Issuer) options(l *link) client.Options {
	return client.Options{
		Nodes: l.nodes, Address: l.context.Address, Cluster: l.context.Cluster, CA: l.roots, Name: i.software,
	}
}

// LearnNodes asks which nodes the cluster has, so that people can connect after those of the context are replaced.
func (i *Issuer) LearnNodes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	old := i.link.Load()
	status, err := admin.New(old.own).Status(ctx)
	if err != nil || len(status.Nodes) == 0 {
		return err
	}
	addresses := make([]string, len(status.Nodes))
	var probes sync.WaitGroup
	for at, n := range status.Nodes {
		probes.Go(func() { addresses[at] = i.chooseAddress(ctx, old, n.Node, n.Address) })
	}
	probes.Wait()
	l := *old
	l.nodes = map[string]string{}
	for at, n := range status.Nodes {
		l.nodes[n.Node] = addresses[at]
	}
	i.link.CompareAndSwap(old, &l)
	return nil
}

// chooseAddress prefers the known addresses of a node while they work. The reported one can be outdated just after a
// move, or lie behind a load balancer.
func (i *Issuer) chooseAddress(ctx context.Context, l *link, node, reported string) string {
	inUse := cmp.Or(l.nodes[node], reported)
	candidates := slices.Compact([]string{cmp.Or(l.context.Nodes[node], inUse), inUse, reported})
	if len(candidates) == 1 {
		return inUse
	}
	for _, address := range candidates {
		if i.canConnect(ctx, l, node, address) {
			return address
		}
	}
	return inUse
}

// canConnect reports whether a client reaches the cluster if it knows only one address.
func (i *Issuer) canConnect(ctx context.Context, l *link, node, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	o := i.options(l)
	o.Nodes, o.Address = map[string]string{node: address}, ""
	o.GetCertificate, o.GiveUpRefused = i.getCertificate, time.Millisecond
	c, err := client.Connect(ctx, o)
	if err == nil {
		c.Close()
	}
	return err == nil
}

func (i *Issuer) getCertificate() (*tls.Certificate, error) { return i.signer.Certificate(), nil }

// Close closes the issuer's own connection.
func (i *Issuer) Close() { i.Client().Close() }

// Client returns the issuer's own client, which may read status. [Issuer.Reload] may close and replace it.
func (i *Issuer) Client() *client.Client { return i.link.Load().own }

// Principal returns "issuer/" and the issuer's name.
func (i *Issuer) Principal() string { return i.credentials.Name().Principal() }

// Ends returns when the issuer's certificate expires, and whether it is due for renewal.
func (i *Issuer) Ends() (at time.Time, soon bool) { return i.Client().CertificateEnds() }

// Accounts calls [admin.Issuer.Accounts].
func (i *Issuer) Accounts(ctx context.Context, m *wire.AccountList) (*wire.AccountListReply, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case i.reads <- struct{}{}:
		defer func() { <-i.reads }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return admin.New(i.Client()).Issuer().Accounts(ctx, m)
}

// Store calls [admin.Issuer.Store].
func (i *Issuer) Store(ctx context.Context, m *wire.AccountStore) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return admin.New(i.Client()).Issuer().Store(ctx, m)
}

// Note calls [admin.Issuer.Note].
func (i *Issuer) Note(ctx context.Context, m *wire.IssuerNote) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return admin.New(i.Client()).Issuer().Note(ctx, m)
}

// Connect connects as a person, with a key that never leaves memory.
func (i *Issuer) Connect(ctx context.Context, who pki.SignIn, life time.Duration) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	chain, err := i.signer.Issue(who, &key.PublicKey, life)
	if err != nil {
		return nil, err
	}
	o := i.options(i.link.Load())
	o.Certificate = &tls.Certificate{Certificate: chain, PrivateKey: key}
	return client.Connect(ctx, o)
}

// Grant certifies the public key of a person's command line, which is in DER form. It leaves the role empty.
func (i *Issuer) Grant(who pki.SignIn, publicKey []byte, life time.Duration) (*login.Grant, error) {
	parsed, _ := x509.ParsePKIXPublicKey(publicKey)
	key, ok := parsed.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, ErrKey
	}
	chain, err := i.signer.Issue(who, key, life)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(chain[0])
	if err != nil {
		return nil, err
	}
	l := i.link.Load()
	g := &login.Grant{
		Name: who.Name, Until: leaf.NotAfter, Cluster: l.context.Cluster, CA: string(l.ca), Address: l.context.Address,
	}
	if g.Address == "" {
		g.Nodes = l.nodes
	}
	for _, der := range chain {
		g.Chain += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	return g, nil
}
