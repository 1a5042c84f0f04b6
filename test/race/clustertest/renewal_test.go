package clustertest

import (
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// All certificates of a cluster end on the same day. Its nodes go on with each other, also after a restart, and fetch
// what ends that as soon as somebody has signed it.
func TestClusterOutlivesItsCertificates(t *testing.T) {
	Simulate(t, testClusterOutlivesItsCertificates)
}

func testClusterOutlivesItsCertificates(t *testing.T) {
	c := StartCluster(t, 3, 1, func(o *broker.Options) { o.Testing.CertificatesLook = 100 * time.Millisecond })
	caDir := tree.CADir(c.Dir)
	all, unread := ca.Certificates(caDir)
	if len(unread) > 0 {
		t.Fatal(unread)
	}
	for _, certificate := range all {
		r, err := certificate.Renew(caDir, false, time.Second)
		if err == nil {
			err = r.Write(caDir)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range c.Names {
		Eventually(t, name+" to have no good certificate", func() bool { return !c.Node(name).Ready() })
	}
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	for _, name := range c.Names {
		b, err := OpenNode(t.Context(), c.Nodes[name])
		if err != nil {
			t.Fatal(err)
		}
		c.Running[name] = b
	}
	signer, err := pki.Signer(caDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, certificate := range all {
		r, err := certificate.Renew(caDir, false, 0)
		if err != nil {
			t.Fatal(err)
		}
		put := &wire.CertificatePut{Certificate: r.DER(), ReplacedMillis: certificate.Issued.UnixMilli()}
		if code := c.Hand(t, signer, put); code != wire.CodeOK {
			t.Fatalf("%s: %s", certificate.Name, code)
		}
	}
	for _, name := range c.Names {
		Eventually(t, name+" to be ready", c.Node(name).Ready)
	}
	for _, name := range c.Names {
		o := c.Nodes[name]
		Eventually(t, "the files of "+name+" to be new, too", func() bool { return o.Check() == nil })
	}

	// Every node reports the certificates of its clients.
	for _, node := range c.Names {
		service := strings.Repeat("s", 62) + node // the longest name makes the largest certificate
		c.Dial(t, node, service)
		operator := c.Dial(t, c.Names[0], "operator/admin")
		Eventually(t, "the cluster to keep the certificate that "+node+" has seen", func() bool {
			list := Retry[*wire.PrincipalListReply](t, operator, &wire.PrincipalList{Only: service, Limit: 9})
			return len(list.Items) == 1 && list.Items[0].Kept == wire.KeptSeen
		})
	}
}

// Only an operator brings certificates, only what an authority of the cluster has signed is taken, and nothing for
// somebody who is blocked.
func TestWhichRenewalsAreTaken(t *testing.T) { Simulate(t, testWhichRenewalsAreTaken) }

func testWhichRenewalsAreTaken(t *testing.T) {
	c := StartCluster(t, 1, 1, nil)
	caDir := tree.CADir(c.Dir)
	signer, err := pki.Signer(caDir)
	if err != nil {
		t.Fatal(err)
	}
	authority, err := pki.LoadAuthority(caDir, pki.Client)
	if err != nil {
		t.Fatal(err)
	}
	service := func(name string, lifetime time.Duration) (*pki.Credentials, *ca.Certificate) {
		t.Helper()
		files := pki.Files{
			Cert: TempDir(t) + "/crt", Key: TempDir(t) + "/key", CAs: []string{pki.CertFile(caDir, pki.Client)},
		}
		leaf, err := authority.IssueService(name, lifetime)
		if err == nil {
			err = leaf.Save(files.Cert, files.Key)
		}
		credentials, err2 := pki.LoadCredentials(files)
		certificate, err3 := ca.ReadCertificate(files.Cert)
		if err := errors.Join(err, err2, err3); err != nil {
			t.Fatal(err)
		}
		return credentials, &certificate
	}
	renewal := func(c *ca.Certificate) *wire.CertificatePut {
		r, err := c.Renew(caDir, false, 0)
		if err != nil {
			t.Fatal(err)
		}
		return &wire.CertificatePut{Certificate: r.DER(), ReplacedMillis: c.Issued.UnixMilli()}
	}
	// fetched returns what a service gets, which may have a certificate that has ended.
	fetched := func(as *pki.Credentials) string {
		r, err := c.Renewals("n1", as)
		if err != nil {
			return err.Error()
		}
		defer r.Tls.Close()
		answer, err := r.Ask(&wire.CertificateGet{})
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
	if code := c.Hand(t, hr, put); code != wire.CodePermissionDenied {
		t.Errorf("a service brings a certificate: %s", code)
	}
	stranger, err := pki.CreateAuthority(pki.Client, c.ID)
	if err != nil {
		t.Fatal(err)
	}
	forged, err := stranger.IssueService("shop", 0)
	if err != nil {
		t.Fatal(err)
	}
	der, _ := pem.Decode(forged.CertPEM)
	if code := c.Hand(t, signer, &wire.CertificatePut{Certificate: der.Bytes}); code != wire.CodeBadRequest {
		t.Errorf("a certificate of another authority: %s", code)
	}
	if got := fetched(shop); got != "false" {
		t.Errorf("before its renewal, shop gets %s", got)
	}
	if code := c.Hand(t, signer, put); code != wire.CodeOK {
		t.Errorf("a certificate that has ended is renewed: %s", code)
	}
	if got := fetched(shop); got != "true" {
		t.Errorf("shop gets %s", got)
	}
	if got := fetched(hr); got != "false" {
		t.Errorf("hr gets %s", got)
	}

	admin := c.Dial(t, "n1", "operator/admin")
	Retry[*wire.BlockAddReply](t, admin, &wire.BlockAdd{Subject: "shop"})
	Retry[*wire.BlockAddReply](t, admin, &wire.BlockAdd{Subject: "hr"})
	if got := fetched(shop); got != wire.CodeUnauthenticated.String() {
		t.Errorf("when it is blocked, shop gets %s", got)
	}
	if code := c.Hand(t, signer, renewal(good)); code != wire.CodePreconditionFailed {
		t.Errorf("a renewal for hr, which is blocked: %s", code)
	}
	// On an ordinary connection there are no renewals.
	if f, ok := admin.Call(&wire.CertificateGet{}).(*wire.Failure); !ok || f.Code != wire.CodeUnsupported {
		t.Errorf("a request for one: %+v", f)
	}
}
