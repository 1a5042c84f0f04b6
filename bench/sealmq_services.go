package bench

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
)

// services is a [Target] in which every mailbox belongs to a service with its own certificate, identity, grant
// and client. It is also the only [Sender]: a message to a mailbox is sent by that mailbox's service.
type services struct {
	nodes    *Nodes
	operator *client.Client
	keys     string // see SealMQ.Keys
	gate     gate

	clients []*client.Client
	senders []*client.Sender

	counting atomic.Bool
	heard    atomic.Int64 // services that have received a message while counting was set
}

// servicesAtOnce is how many services are set up at the same time.
const servicesAtOnce = 32

func serviceName(number int) string    { return fmt.Sprint("service-", number) }
func serviceMailbox(number int) string { return serviceName(number) + ".inbox" }

// Open creates the services and their mailboxes.
func (s *services) Open(ctx context.Context, mailboxes int) error {
	cluster := s.nodes.Cluster
	authority, err := pki.LoadAuthority(tree.CADir(cluster.Dir), pki.Client)
	if err != nil {
		return err
	}
	organisation, err := ca.OpenOrganisation(tree.CADir(cluster.Dir))
	if err != nil {
		return err
	}
	// A service sends only to its own mailbox, and so needs no signed name.
	membership := org.Membership{Signer: organisation.Signer, Enforced: organisation.Enforced}
	authority = authority.WithUnit(membership.Unit())
	status, err := admin.New(s.operator).Status(ctx)
	if err != nil {
		return err
	}
	// The services start at a node that they will need anyway. Otherwise this process would need twice the sockets.
	first, err := cluster.Node(status.Groups[len(status.Groups)-1].Leader)
	if err != nil {
		return err
	}
	shared := client.Options{
		Nodes:   map[string]string{first.Name: first.Options.Client.Address},
		Cluster: hex.EncodeToString(first.Options.Cluster[:]), CA: x509.NewCertPool(), Dial: s.gate.dial,
	}
	roots, err := os.ReadFile(pki.CertFile(tree.CADir(cluster.Dir), pki.Client))
	if err != nil {
		return err
	}
	shared.CA.AppendCertsFromPEM(roots)
	s.clients, s.senders = make([]*client.Client, mailboxes), make([]*client.Sender, mailboxes)
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(servicesAtOnce)
	for i := 0; i < mailboxes && ctx.Err() == nil; i++ {
		all.Go(func() error {
			if err := s.add(ctx, i, authority, shared); err != nil {
				return fmt.Errorf("service %d of %d: %w", i+1, mailboxes, err)
			}
			return nil
		})
	}
	return all.Wait()
}

func (s *services) add(ctx context.Context, number int, authority *pki.Authority, o client.Options) error {
	name, mailbox := serviceName(number), serviceMailbox(number)
	grant := admin.GrantSpec{Subject: name, Actions: "manage", Resource: name + ".>"}
	if _, _, err := admin.New(s.operator).EnsureGrant(ctx, grant); err != nil {
		return err
	}
	leaf, err := authority.IssueService(name, 30*24*time.Hour)
	if err != nil {
		return err
	}
	certificate, err := tls.X509KeyPair(leaf.CertPEM, leaf.KeyPEM)
	if err != nil {
		return err
	}
	o.Certificate = &certificate
	if o.Identity, err = envelope.NewIdentity(name); err != nil {
		return err
	}
	if o.KeyStore, err = client.OpenKeyStore(filepath.Join(s.keys, name)); err != nil {
		return err
	}
	c, err := client.Connect(ctx, o)
	if err != nil {
		return err
	}
	s.clients[number], s.senders[number] = c, c.Sender(mailbox)
	if _, err := c.EnsureMailboxes(ctx, client.MailboxSpec{Name: mailbox}); err != nil {
		return err
	}
	// A first message opens both ends of the session.
	if _, err := s.senders[number].Send(ctx, nil).Wait(ctx); err != nil {
		return err
	}
	first, err := c.Receive(ctx, mailbox)
	return cmp.Or(err, cmp.Or(c.AckAll(ctx, first...)...))
}

func (s *services) Sender(context.Context) (Sender, error) { return s, nil }

func (s *services) Send(ctx context.Context, mailbox int, body []byte, _ string, done func(error)) {
	s.senders[mailbox].Send(ctx, body, client.Then(func(_ client.Sent, err error) { done(err) }))
}

// Receiver subscribes to a mailbox. It then makes a request, so that subscriptions start at the pace of the node.
func (s *services) Receiver(ctx context.Context, mailbox int) (Receiver, error) {
	c, name := s.clients[mailbox], serviceMailbox(mailbox)
	r := &serviceReceiver{Receiver: subscribe(ctx, c, name), all: s}
	_, err := c.ShowMailbox(ctx, name)
	return r, err
}

type serviceReceiver struct {
	Receiver
	all   *services
	heard bool
}

func (r *serviceReceiver) Receive(ctx context.Context, most int) ([]Received, error) {
	got, err := r.Receiver.Receive(ctx, most)
	if len(got) > 0 && !r.heard && r.all.counting.Load() {
		r.heard = true
		r.all.heard.Add(1)
	}
	return got, err
}

func (s *services) Close() error {
	for _, c := range s.clients {
		c.Close()
	}
	return nil
}

// gate limits the handshakes that this process has under way. Real services compute theirs on their own hosts. Here
// they share a few CPUs, on which thousands of attempts at once would all run into their deadlines.
type gate chan struct{}

// gateWait leaves a dial that passes the gate enough of the client's time for a handshake.
const gateWait = 3 * time.Second

// dial is [client.Options.Dial].
func (g gate) dial(ctx context.Context, address string) (net.Conn, error) {
	select {
	case g <- struct{}{}:
	case <-time.After(gateWait):
		return nil, os.ErrDeadlineExceeded
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	c, err := network.Dial(ctx, address)
	if err != nil {
		<-g
		return nil, err
	}
	return &gatedConn{Conn: c, leave: sync.OnceFunc(func() { <-g })}, nil
}

// gatedConn leaves the gate with its second write, which completes the client's part of a TLS 1.3 handshake.
type gatedConn struct {
	net.Conn
	writes atomic.Int64
	leave  func()
}

func (c *gatedConn) Write(b []byte) (int, error) {
	if c.writes.Add(1) == 2 {
		c.leave()
	}
	return c.Conn.Write(b)
}

func (c *gatedConn) Close() error {
	c.leave()
	return c.Conn.Close()
}
