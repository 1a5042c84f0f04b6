package push

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
)

// No test of this file resolves a name, or dials anything but a server that it has started.

func TestGuard(t *testing.T) {
	var g guard
	for _, text := range []string{"192.0.2.0/25", "198.51.100.7", "2001:db8::/48"} {
		allowed, err := parseRange(text)
		if err != nil {
			t.Fatal(err)
		}
		g = append(g, allowed)
	}
	everything := guard{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")}
	for _, tt := range []struct {
		address              string
		plain, tls, wideOpen bool // whether it passes without TLS, with TLS, and with TLS if all ranges are allowed
	}{
		{"127.0.0.1", true, true, true},
		{"127.8.9.10", true, true, true},
		{"::1", true, true, true},
		{"::ffff:127.0.0.1", true, true, true},
		{"192.0.2.127", false, true, true},
		{"::ffff:192.0.2.1", false, true, true},
		{"198.51.100.7", false, true, true},
		{"2001:db8::1%eth0", false, true, true},
		{"192.0.2.128", false, false, true},
		{"::ffff:192.0.2.128", false, false, true},
		{"198.51.100.8", false, false, true},
		{"2001:db8:1::1", false, false, true},
		{"::127.0.0.1", false, false, true},
		{"64:ff9b::7f00:1", false, false, true},
		{"0.0.0.0", false, false, false},
		{"::ffff:0.0.0.0", false, false, false},
		{"::%eth0", false, false, false},
		{"233.252.0.1", false, false, false},
	} {
		ip := netip.MustParseAddr(tt.address)
		got := []bool{g.check(ip, false) == nil, g.check(ip, true) == nil, everything.check(ip, true) == nil}
		if want := []bool{tt.plain, tt.tls, tt.wideOpen}; !slices.Equal(got, want) {
			t.Errorf("%s passes: %v, want %v", tt.address, got, want)
		}
		if everything.check(ip, false) == nil != tt.plain || guard(nil).check(ip, true) == nil != tt.plain {
			t.Errorf("%s: only a loopback address may pass without TLS or without a range", tt.address)
		}
	}
}

// The guard judges each address that a name has at the time of each connection.
func TestDialerJudgesResolvedAddresses(t *testing.T) {
	var answer, dialled []string
	d := &dialer{
		guard: guard{netip.MustParsePrefix("192.0.2.0/24")},
		lookUp: func(context.Context, string, string) (all []netip.Addr, _ error) {
			for _, text := range answer {
				all = append(all, netip.MustParseAddr(text))
			}
			return all, nil
		},
		dial: func(_ context.Context, address string) (net.Conn, error) {
			dialled = append(dialled, address)
			return nil, errors.New("this dialer opens nothing")
		},
	}
	for _, tt := range []struct{ url, answer, want string }{
		{"https://hook.test", "192.0.2.1", "192.0.2.1:443"},
		{"https://hook.test", "203.0.113.1", ""},
		{"https://hook.test:8443", "203.0.113.1 ::ffff:192.0.2.2 ::1", "192.0.2.2:8443 [::1]:8443"},
		{"https://hook.test", "", ""},
		{"http://hook.test", "192.0.2.1", ""},
		{"http://LocalHost", "192.0.2.1", "127.0.0.1:80 [::1]:80"},
	} {
		answer, dialled = strings.Fields(tt.answer), nil
		u, _ := url.Parse(tt.url)
		if _, err := d.connect(t.Context(), u); err == nil || strings.Join(dialled, " ") != tt.want {
			t.Errorf("%s at %q: dialled %q, want %q: %v", tt.url, tt.answer, dialled, tt.want, err)
		}
	}
}

func TestTLSAndNoProxy(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(server.Certificate())
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	for _, tt := range []struct {
		host  string
		roots *x509.CertPool
		want  string
	}{
		{"example.com", trusted, ""}, // the name in the certificate of httptest
		{"other.test", trusted, "not other.test"},
		{"example.com", x509.NewCertPool(), "--push-ca"},
	} {
		d := &dialer{
			roots:  tt.roots,
			lookUp: func(context.Context, string, string) ([]netip.Addr, error) { return []netip.Addr{at.Addr()}, nil },
			dial:   func(context.Context, string) (net.Conn, error) { return net.Dial("tcp", at.String()) },
		}
		e := newEndpoint(&url.URL{Scheme: "https", Host: tt.host}, d, 1, time.Hour)
		a, err := e.post(t.Context(), http.Header{}, []byte("{}"))
		e.transport.CloseIdleConnections()
		if tt.want == "" && (err != nil || !a.succeeded()) ||
			tt.want != "" && (!errors.Is(err, errUnreachable) || !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: %v, want %q", tt.host, err, tt.want)
		}
		if e.transport.Proxy != nil {
			t.Error("the transport may use a proxy")
		}
	}
}

func TestConfig(t *testing.T) {
	to := func(destinations ...string) Config { return Config{Destinations: destinations, SecretFile: "unread"} }
	const hook = "=http://127.0.0.1:8000/hook?key=hunter2"
	for want, configs := range map[string][]Config{
		"": {
			{}, to("a" + hook), to("a.>=http://localhost/", "a=http://[::1]:81", "b.*=https://hook.test"),
			to("a.*"+hook, "a.*.c"+hook, "*.b.d"+hook),
			{Destinations: []string{"a=https://192.0.2.1"}, Allow: []string{"192.0.2.0/24"}, SecretFile: "unread"},
		},
		"expected MAILBOX=URL": {to("a"), to("A" + hook), to(hook), to(hook[1:])},
		"expected a URL":       {to("a="), to("a=ftp://localhost"), to("a=localhost:80"), to("a=http://x/%hunter2")},
		"port":                 {to("a=http://localhost:0"), to("a=http://localhost:65536")},
		"password":             {to("a=http://ann:hunter2@localhost")},
		"fragment":             {to("a" + hook + "#x")},
		"only for localhost":   {to("a=http://hook.test"), to("a=http://localhost.test"), to("a=http://2130706433")},
		"add it with":          {to("a=https://192.0.2.1")},
		"begin with https": {
			{Destinations: []string{"a=http://192.0.2.1"}, Allow: []string{"192.0.2.1"}, SecretFile: "unread"},
		},
		"overlap":             {to("a"+hook, "a"+hook), to("a.>"+hook, "a.b.c"+hook), to("*.b"+hook, "a.*"+hook)},
		"needs --push-secret": {{Destinations: []string{"a" + hook}}},
		"--push-allow \"":     {{Allow: []string{"hook.test"}}, {Allow: []string{"::ffff:192.0.2.0/120"}}},
		"--push-concurrency":  {{Concurrency: -1}, {Concurrency: MaxConcurrency + 1}},
		"--push-timeout":      {{Timeout: -1}, {Timeout: MaxTimeout + 1}},
		"--push-ca":           {{CAFile: "missing.crt"}, {CAFile: "config.go"}},
	} {
		for _, c := range configs {
			_, err := c.parse()
			if (err == nil) != (want == "") ||
				err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2")) {
				t.Errorf("%+v: %v, want %q", c, err, want)
			}
		}
	}
}

// Whatever the text, a destination without TLS is on this host.
func FuzzDestination(f *testing.F) {
	for _, seed := range []string{"a=http://localhost", "a.>=https://[::1]:8/x?y=z", "a=http://127.0.0.1@hook.test"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := parseDestination(text, nil)
		if err != nil || d.url.Scheme == "https" || isLocalhost(d.url.Hostname()) {
			return
		}
		if ip, err := netip.ParseAddr(d.url.Hostname()); err != nil || !ip.Unmap().IsLoopback() {
			t.Errorf("%q is accepted", text)
		}
	})
}
