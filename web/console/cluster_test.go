package console

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testCluster has the operator admin, and the service shop, which may do everything and owns the mailbox shop.
type testCluster struct {
	*provision.RunningCluster
	t           testing.TB
	admin, shop *client.Client
}

// startCluster runs the nodes in this process, unless binary is set.
func startCluster(t testing.TB, o local.Options, binary string) *testCluster {
	o.Dir = filepath.Join(t.TempDir(), "cluster")
	nodes, err := local.Provision(o)
	check(t, err)
	t.Cleanup(nodes.Close)
	nodes.Binary, nodes.Logger = binary, func(string) *slog.Logger { return slog.New(slog.DiscardHandler) }
	c := &testCluster{t: t}
	c.RunningCluster, err = provision.StartCluster(t.Context(), nodes, "test", []provision.Service{{Name: "shop",
		Role: pki.Service, Mailbox: true, Grants: []provision.Permission{{Actions: "send,admin", Resource: ">"}}}})
	check(t, err)
	c.admin, c.shop = c.connectAs("admin"), c.connectAs("shop")
	return c
}

func (c *testCluster) connectAs(name string) *client.Client {
	return c.connect(client.FromContext(c.Context).As(name))
}

func (c *testCluster) connect(o client.Options) *client.Client {
	return harness.Connect(c.t, o)
}

// person returns the session of a new account, as sealmq-web would make it.
func (c *testCluster) person(name string, role Role) *Session {
	t, ctx, dir, caDir := c.t, c.t.Context(), c.t.TempDir(), tree.CADir(c.Dir)
	check(t, ca.Issue(caDir, dir, "web", pki.Issuing, 0))
	credentials, err := pki.LoadCredentials(pki.Files{Cert: filepath.Join(dir, "client.crt"),
		Key: filepath.Join(dir, "client.key"), CAs: []string{pki.CertFile(caDir, pki.Client)}})
	check(t, err)
	issuer, err := pki.NewIssuer(credentials)
	check(t, err)
	o := client.Options{Cluster: c.admin.Cluster(), CA: x509.NewCertPool(), Nodes: map[string]string{}}
	roots, err := os.ReadFile(pki.CertFile(caDir, pki.Client))
	check(t, err)
	o.CA.AppendCertsFromPEM(roots)
	for _, n := range c.Nodes {
		o.Nodes[n.Name] = n.Options.Client.Address
	}
	o.Certificate = issuer.Certificate()
	desk := admin.New(c.connect(o)).Issuer()
	_, err = admin.New(c.admin).AddAccount(ctx, name, admin.Role(role))
	check(t, err)
	accounts, err := desk.Accounts(ctx, &wire.AccountList{Only: name, Limit: 1})
	check(t, err)
	a := accounts.Items[0]
	check(t, desk.Store(ctx, &wire.AccountStore{Name: name, ID: a.ID, Version: a.Version, Event: wire.EventEnrol,
		Method: wire.MethodPasskey, Methods: wire.MethodPasskey, Sealed: []byte("sealed")}))
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	chain, err := issuer.Issue(pki.SignIn{Name: name, Account: a.ID}, &key.PublicKey, time.Hour)
	check(t, err)
	o.Certificate = &tls.Certificate{Certificate: chain, PrivateKey: key}
	return &Session{Client: c.connect(o), Name: "person/" + name, Role: role}
}

func sessionOf(c *client.Client, role Role) *Session {
	return &Session{Client: c, Name: c.Principal(), Role: role, Inbox: !strings.Contains(c.Principal(), "/")}
}

// A testSite serves a console to whoever is in its field as.
type testSite struct {
	*Console
	t    testing.TB
	site *page.Site
	as   *Session
}

func newSite(t testing.TB, as *Session) *testSite {
	s := &testSite{t: t, as: as}
	s.Console = New(func(*page.Request) (*Session, error) { return s.as, nil })
	var err error
	s.site, err = page.New(page.Config{Hosts: []string{"example.com"}}, s.Part())
	check(t, err)
	return s
}

// A reply has the page with its entities decoded.
type reply struct {
	status         int
	text, location string
}

func (s *testSite) serve(r *http.Request) reply {
	w := httptest.NewRecorder()
	s.site.ServeHTTP(w, r)
	return reply{w.Code, html.UnescapeString(w.Body.String()), w.Header().Get("Location")}
}

func (s *testSite) get(path string) reply {
	return s.serve(httptest.NewRequest(http.MethodGet, path, nil))
}

func (s *testSite) post(path, form string) reply {
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return s.serve(r)
}

// shows waits until a page has a text, and returns the page.
func (s *testSite) shows(path, text string) string {
	s.t.Helper()
	for limit := time.Now().Add(2 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		r := s.get(path)
		if strings.Contains(r.text, text) {
			return r.text
		} else if time.Now().After(limit) || r.status != http.StatusOK && r.status != http.StatusServiceUnavailable {
			s.t.Fatalf("%s lacks %q: %d %s", path, text, r.status, content(r.text))
		}
	}
}

func content(page string) string {
	_, main, _ := strings.Cut(page, "<main")
	return strings.Join(strings.Fields(main), " ")
}

// act confirms an action, and checks that the page that follows has all texts.
func (s *testSite) act(name, form string, texts ...string) {
	s.t.Helper()
	if values, _ := url.ParseQuery(form); !values.Has("confirm") {
		form += "&confirm=yes"
	}
	r := s.post("/do/"+name, form)
	if r.status == http.StatusSeeOther {
		r = s.get(r.location)
	}
	for _, text := range texts {
		if !strings.Contains(r.text, text) {
			s.t.Errorf("%s %s: the next page lacks %q: %d %.900s", name, form, text, r.status, content(r.text))
		}
	}
}
