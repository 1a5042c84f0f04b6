package clustertest

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// renewals is a connection on which certificates are brought and fetched.
type renewals struct {
	tls    *tls.Conn
	frames *wire.FrameReader
}

func (c *cluster) renewals(node string, credentials *pki.Credentials) (*renewals, error) {
	config := credentials.ClientAnyDate(func(pki.Holder) error { return nil }, wire.RenewalALPN)
	conn, err := dialTLS(c.nodes[node].Client.Address, config)
	if err != nil {
		return nil, err
	}
	return &renewals{conn, wire.NewFrameReader(conn)}, nil
}

func (r *renewals) ask(m wire.Message) (wire.Message, error) {
	if _, err := r.tls.Write(wire.AppendFrame(nil, 1, m)); err != nil {
		return nil, err
	}
	typ, _, payload, err := r.frames.Next()
	if err != nil {
		return nil, err
	}
	return wire.Decode(typ, payload)
}

// hand gives the cluster a certificate, at whichever node takes it, and returns the code of the last answer.
func (c *cluster) hand(t *testing.T, signer *pki.Credentials, m *wire.CertificatePut) wire.Code {
	t.Helper()
	var code wire.Code
	eventually(t, "a node to answer "+m.Type().String(), func() bool {
		for _, node := range c.names {
			r, err := c.renewals(node, signer)
			if err != nil {
				continue
			}
			answer, err := r.ask(m)
			r.tls.Close()
			failure, refused := answer.(*wire.Failure)
			switch {
			case err != nil:
			case !refused:
				code = wire.CodeOK
				return true
			case failure.Code != wire.CodeNotLeader && failure.Code != wire.CodeUnavailable:
				code = failure.Code
				return true
			}
		}
		return false
	})
	return code
}

// All certificates of a cluster end on the same day. Its nodes go on with each other, also after a restart, and fetch
// what ends that as soon as somebody has signed it.
func TestClusterOutlivesItsCertificates(t *testing.T) {
	simulate(t, testClusterOutlivesItsCertificates)
}

func testClusterOutlivesItsCertificates(t *testing.T) {
	c := startCluster(t, 3, 1, func(o *broker.Options) { o.Testing.CertificatesLook = 100 * time.Millisecond })
	ca := local.CADir(c.dir)
	all, unread := local.Certificates(ca)
	if len(unread) > 0 {
		t.Fatal(unread)
	}
	for _, certificate := range all {
		r, err := certificate.Renew(ca, false, time.Second)
		if err == nil {
			err = r.Write(ca)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range c.names {
		eventually(t, name+" to have no good certificate", func() bool { return !c.node(name).Ready() })
	}
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	for _, name := range c.names {
		b, err := openNode(t.Context(), c.nodes[name])
		if err != nil {
			t.Fatal(err)
		}
		c.running[name] = b
	}
	signer, err := pki.Signer(ca)
	if err != nil {
		t.Fatal(err)
	}
	for _, certificate := range all {
		r, err := certificate.Renew(ca, false, 0)
		if err != nil {
			t.Fatal(err)
		}
		put := &wire.CertificatePut{Certificate: r.DER(), ReplacedMillis: certificate.Issued.UnixMilli()}
		if code := c.hand(t, signer, put); code != wire.CodeOK {
			t.Fatalf("%s: %s", certificate.Name, code)
		}
	}
	for _, name := range c.names {
		eventually(t, name+" to be ready", c.node(name).Ready)
	}
	for _, name := range c.names {
		o := c.nodes[name]
		eventually(t, "the files of "+name+" to be new, too", func() bool { return o.Check() == nil })
	}

	// Every node reports the certificates of its clients.
	for _, node := range c.names {
		service := strings.Repeat("s", 62) + node // the longest name makes the largest certificate
		c.dial(t, node, service)
		operator := c.dial(t, c.names[0], "operator/admin")
		eventually(t, "the cluster to keep the certificate that "+node+" has seen", func() bool {
			list := retry[*wire.PrincipalListReply](t, operator, &wire.PrincipalList{Only: service, Limit: 9})
			return len(list.Items) == 1 && list.Items[0].Kept == wire.KeptSeen
		})
	}
}

// A node that shows a key that the others have not seen needs a good certificate, and one that is newer than that for
// its last key: an older key may have been stolen.
func TestNewKeyOfANode(t *testing.T) { simulate(t, testNewKeyOfANode) }

func testNewKeyOfANode(t *testing.T) {
	testkit.NotInShortRace(t)
	c := startCluster(t, 3, 1, nil)
	a, err := pki.LoadAuthority(local.CADir(c.dir), pki.Peer)
	if err != nil {
		t.Fatal(err)
	}
	files := c.nodes["n3"].Peer.TLS
	old, err := a.IssueNode("n3", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(1100 * time.Millisecond) // certificates say to the second when they were issued
	ended, err := a.IssueNode("n3", nil, time.Nanosecond)
	if err != nil {
		t.Fatal(err)
	}
	renewed, err := a.IssueNode("n3", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		leaf pki.Leaf
		log  string
	}{
		{ended, "has not seen its key before"},
		{renewed, "peer presented a new key"},
		{old, "presented an older key than before"},
	} {
		if err := c.stop("n3"); err != nil {
			t.Fatal(err)
		}
		before := len(c.logs.String())
		write(t, files.Cert, tt.leaf.CertPEM)
		write(t, files.Key, tt.leaf.KeyPEM)
		b, err := openNode(t.Context(), c.nodes["n3"])
		if err != nil {
			t.Fatal(err)
		}
		c.mu.Lock()
		c.running["n3"] = b
		c.mu.Unlock()
		eventually(t, "the log to say: "+tt.log, func() bool {
			return strings.Contains(c.logs.String()[before:], tt.log)
		})
	}
}

// Only an operator brings certificates, only what an authority of the cluster has signed is taken, and nothing for
// somebody who is blocked.
func TestWhichRenewalsAreTaken(t *testing.T) { simulate(t, testWhichRenewalsAreTaken) }

func testWhichRenewalsAreTaken(t *testing.T) {
	c := startCluster(t, 1, 1, nil)
	ca := local.CADir(c.dir)
	signer, err := pki.Signer(ca)
	if err != nil {
		t.Fatal(err)
	}
	authority, err := pki.LoadAuthority(ca, pki.Client)
	if err != nil {
		t.Fatal(err)
	}
	service := func(name string, lifetime time.Duration) (*pki.Credentials, *local.Certificate) {
		t.Helper()
		files := pki.Files{
			Cert: tempDir(t) + "/crt", Key: tempDir(t) + "/key", CAs: []string{pki.CertFile(ca, pki.Client)},
		}
		leaf, err := authority.IssueService(name, lifetime)
		if err == nil {
			err = leaf.Save(files.Cert, files.Key)
		}
		credentials, err2 := pki.LoadCredentials(files)
		certificate, err3 := local.ReadCertificate(files.Cert)
		if err := errors.Join(err, err2, err3); err != nil {
			t.Fatal(err)
		}
		return credentials, &certificate
	}
	renewal := func(c *local.Certificate) *wire.CertificatePut {
		r, err := c.Renew(ca, false, 0)
		if err != nil {
			t.Fatal(err)
		}
		return &wire.CertificatePut{Certificate: r.DER(), ReplacedMillis: c.Issued.UnixMilli()}
	}
	// fetched returns what a service gets, which may have a certificate that has ended.
	fetched := func(as *pki.Credentials) string {
		r, err := c.renewals("n1", as)
		if err != nil {
			return err.Error()
		}
		defer r.tls.Close()
		answer, err := r.ask(&wire.CertificateGet{})
		if err != nil {
			return err.Error()
		}
		if f, ok := answer.(*wire.Failure); ok {
			return f.Code.String()
		}
		return fmt.Sprint(len(answer.(*wire.CertificateGetReply).Certificate) > 0)
	}

	shop, ended := service("shop", time.Nanosecond)
	hr, good := service("hr", 0)
	put := renewal(ended)
	if code := c.hand(t, hr, put); code != wire.CodePermissionDenied {
		t.Errorf("a service brings a certificate: %s", code)
	}
	stranger, err := pki.CreateAuthority(pki.Client, c.id)
	if err != nil {
		t.Fatal(err)
	}
	forged, err := stranger.IssueService("shop", 0)
	if err != nil {
		t.Fatal(err)
	}
	der, _ := pem.Decode(forged.CertPEM)
	if code := c.hand(t, signer, &wire.CertificatePut{Certificate: der.Bytes}); code != wire.CodeBadRequest {
		t.Errorf("a certificate of another authority: %s", code)
	}
	if got := fetched(shop); got != "false" {
		t.Errorf("before its renewal, shop gets %s", got)
	}
	if code := c.hand(t, signer, put); code != wire.CodeOK {
		t.Errorf("a certificate that has ended is renewed: %s", code)
	}
	if got := fetched(shop); got != "true" {
		t.Errorf("shop gets %s", got)
	}
	if got := fetched(hr); got != "false" {
		t.Errorf("hr gets %s", got)
	}

	admin := c.dial(t, "n1", "operator/admin")
	retry[*wire.BlockAddReply](t, admin, &wire.BlockAdd{Subject: "shop"})
	retry[*wire.BlockAddReply](t, admin, &wire.BlockAdd{Subject: "hr"})
	if got := fetched(shop); got != wire.CodeUnauthenticated.String() {
		t.Errorf("when it is blocked, shop gets %s", got)
	}
	if code := c.hand(t, signer, renewal(good)); code != wire.CodePreconditionFailed {
		t.Errorf("a renewal for hr, which is blocked: %s", code)
	}
	// On an ordinary connection there are no renewals.
	if f, ok := admin.call(&wire.CertificateGet{}).(*wire.Failure); !ok || f.Code != wire.CodeUnsupported {
		t.Errorf("a request for one: %+v", f)
	}
}
