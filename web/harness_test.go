package web

import (
	"bytes"
	"context"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/firewall"
	"github.com/sealmq/sealmq/web/password"
	"github.com/sealmq/sealmq/web/webconfig"
)

// fixture is a real cluster with the files of an issuer, and a clock that moves only when a test moves it.
type fixture struct {
	t       *testing.T
	cluster *clienttest.Cluster
	admin   *admin.Client
	dir     string
	direct  bool // no proxy stands in front of its sites
	began   time.Time
	passed  atomic.Int64
}

func newFixture(t *testing.T, nodes int) *fixture {
	t.Parallel()
	f := &fixture{t: t, dir: t.TempDir(), began: time.Now()}
	f.cluster = clienttest.StartWith(t, clienttest.Options{Nodes: nodes, Logger: slog.New(slog.DiscardHandler)})
	f.admin = admin.New(f.cluster.Admin())
	get(provision.NewIssuer(provision.Issuer{
		Name: "web", CA: f.ca(), Context: get(client.LoadContext(f.cluster.Context)),
		Out: f.dir, URL: "http://localhost",
	}))
	return f
}

// get ends the tests if a step fails that is not under test.
func get[T any](value T, err error) T {
	must(err)
	return value
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func (f *fixture) ca() string                { return tree.CADir(filepath.Dir(f.cluster.Context)) }
func (f *fixture) now() time.Time            { return f.began.Add(time.Duration(f.passed.Load())) }
func (f *fixture) advance(d time.Duration)   { f.passed.Add(int64(d)) }
func (f *fixture) write(name, text string)   { must(os.WriteFile(f.path(name), []byte(text), 0o600)) }
func (f *fixture) path(name string) string   { return filepath.Join(f.dir, name) }
func (f *fixture) invite(name string) string { return f.inviteAs(name, admin.Operator) }

func (f *fixture) inviteAs(name string, role admin.Role) string {
	return get(f.admin.AddAccount(f.t.Context(), name, role)).Code
}

// acts returns what the audit log has under a principal's name.
func (f *fixture) acts(by string) (acts []string) {
	for _, e := range get(f.admin.AuditLog(f.t.Context(), 0, time.Time{})).Events {
		if e.By == by {
			acts = append(acts, strings.TrimSpace(e.Act+" "+e.Detail))
		}
	}
	return acts
}

// site is a running sealmq-web behind an imaginary proxy, so that each browser can have its own address.
type site struct {
	*fixture
	*Server
	url, address string
	output       syncBuffer
	stop         func()
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

func start(t *testing.T) *site { return newFixture(t, 1).start("") }

func (f *fixture) start(settings string) *site {
	return get(f.tryStart("http://localhost:PORT", settings))
}

// proxiedFirewall is shared, because compiling its rules costs more than most tests.
var proxiedFirewall = sync.OnceValue(func() *firewall.Firewall {
	c := webconfig.Firewall{Proxies: []string{"127.0.0.1"}, ProxyHeader: "X-Forwarded-For", RateLimit: 10000}
	return get(firewall.New(c, slog.New(slog.DiscardHandler)))
})

// tryStart returns when the site is ready, or has refused to run.
func (f *fixture) tryStart(at, settings string) (s *site, err error) {
	listener := get(net.Listen("tcp", "127.0.0.1:0"))
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	s = &site{fixture: f, url: strings.Replace(at, "PORT", port, 1), address: listener.Addr().String()}
	var shared *firewall.Firewall
	if !f.direct {
		if !strings.Contains(settings, "allow") { // Such a test needs a firewall of its own.
			shared = proxiedFirewall()
		}
		settings = "proxies = ['127.0.0.1']\nproxy_header = 'X-Forwarded-For'\n" + settings
	}
	f.write("web.toml", fmt.Sprintf("url = %q\nlisten = %q\nrate_limit = 10000\n%s", s.url, s.address, settings))
	s.Server, err = New(get(LoadConfig(f.path("web.toml"))), Options{
		Log: slog.New(slog.NewTextHandler(&s.output, nil)), now: f.now,
		cost: password.Cost{KiB: 8, Passes: 1, Lanes: 1}, firewall: shared,
	})
	if err != nil {
		listener.Close()
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	result, ended := make(chan error, 2), make(chan struct{})
	go func() {
		defer close(ended)
		result <- s.Serve(ctx, listener, func() { result <- nil })
	}()
	s.stop = func() { cancel(); <-ended }
	f.t.Cleanup(s.stop)
	return s, <-result
}

func (s *site) account(name string) *account.Account {
	return get(s.pages.Accounts.Read(s.t.Context(), name))
}

// browser keeps cookies. The only redirect that it follows is the one to the reason for a failed sign-in.
type browser struct {
	*site
	client http.Client
	from   string
	header http.Header
}

func (s *site) browser() *browser {
	transport := &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, s.address)
	}}
	s.t.Cleanup(transport.CloseIdleConnections)
	return &browser{site: s, from: "192.0.2.1", header: http.Header{}, client: http.Client{
		Transport: transport, Jar: get(cookiejar.New(nil)),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

func (b *browser) at(address string) *browser {
	b.from = address
	return b
}

// with returns the same browser, which also sends a header.
func (b *browser) with(name, value string) *browser {
	c := *b
	c.header = b.header.Clone()
	c.header.Set(name, value)
	return &c
}

type answer struct {
	*http.Response
	t    *testing.T
	body string
}

func (b *browser) do(method, path string, form url.Values) answer {
	r := get(http.NewRequest(method, b.url+path, strings.NewReader(form.Encode())))
	r.Header, r.Host = b.header.Clone(), b.header.Get("Host")
	r.Header.Set("X-Forwarded-For", b.from)
	if r.Header.Get("Accept") == "" {
		r.Header.Set("Accept", "text/html")
	}
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	response := get(b.client.Do(r))
	defer response.Body.Close()
	if next, err := response.Location(); err == nil && next.Query().Has("problem") {
		return b.get(next.RequestURI())
	}
	return answer{response, b.t, string(get(io.ReadAll(response.Body)))}
}

func (b *browser) get(path string) answer { return b.do(http.MethodGet, path, nil) }

// post sends a form, whose names and values come by turns.
func (b *browser) post(path string, fields ...string) answer {
	form := url.Values{}
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	return b.do(http.MethodPost, path, form)
}

func (b *browser) signedIn() bool { return b.get("/me").StatusCode == http.StatusOK }

var tags = regexp.MustCompile(`<[^>]*>`)

func (a answer) text() string {
	return strings.Join(strings.Fields(html.UnescapeString(tags.ReplaceAllString(a.body, " "))), " ")
}

func (a answer) is(status int, text string) answer {
	a.t.Helper()
	if a.StatusCode != status || !strings.Contains(a.text(), text) {
		a.t.Fatalf("%s: got %d %s\nwant %d with %q", a.Request.URL.Path, a.StatusCode, a.text(), status, text)
	}
	return a
}

func (a answer) leadsTo(path string) {
	a.t.Helper()
	want := a.Request.URL.Scheme + "://" + a.Request.URL.Host + path
	if got := a.Header.Get("Location"); a.StatusCode != http.StatusSeeOther || got != want {
		a.t.Fatalf("%s: got %d to %q: %s\nwant a redirect to %s", a.Request.URL.Path, a.StatusCode, got, a.text(), want)
	}
}

// find returns the first group of a pattern.
func (a answer) find(pattern string) string {
	a.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(a.body)
	if match == nil {
		a.t.Fatalf("%s: no %s in %d %s", a.Request.URL.Path, pattern, a.StatusCode, a.text())
	}
	return html.UnescapeString(match[1])
}
