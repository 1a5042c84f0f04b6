package web

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/web/issuer"
	"github.com/sealmq/sealmq/web/webconfig"
)

func isConfigError(err error, text string) bool {
	return errors.As(err, new(ConfigError)) && strings.Contains(err.Error(), text)
}

func TestConfigErrorsNameTheSetting(t *testing.T) {
	t.Parallel()
	const trial = "url = \"http://localhost:7490\"\nlisten = \"127.0.0.1:7490\"\n"
	const public = "url = \"https://mq.example.com\"\nlisten = \":443\"\n"
	const provider = "[provider]\nissuer = \"https://login.example.com\"\n"
	for text, want := range map[string]string{
		trial: "",
		"\ufeff" + strings.ReplaceAll(trial, "\n", "\r\n"):                      "",
		public + "proxies = [\"10.0.0.1\"]\nproxy_header = \"X-Forwarded-For\"": "",
		"":                                                        "url is missing",
		"url = 1":                                                 "line 1: the value of url has",
		`url = "https://192.0.2.1"`:                               "url must have a host name, because passkeys",
		`url = "https://[2001:db8::1]"`:                           "url must have a host name, because passkeys",
		`url = "https://müller.example"`:                          "url must have a host name of ASCII",
		`url = "https://mq.example.com:0"`:                        "url must have a port from",
		`url = "https://mq.example.com/a"`:                        "url must have only",
		`url = "http://mq.example.com"`:                           "url must begin with https://",
		`url = "https://mq.example.com"`:                          "listen must be an address",
		public:                                                    "set tls_cert and tls_key",
		public + `proxies = ["10.0.0.1"]`:                         "set tls_cert and tls_key",
		public + `tls_cert = "a"`:                                 "must be set together",
		trial + "tls_cert='a'\ntls_key='b'":                       "because tls_cert is set",
		"url='http://localhost'\nlisten=':80'":                    "listen must be a loopback address",
		trial + `previous_url = "x"`:                              "previous_url must",
		`url = "https://intranet"`:                                "url must have localhost or a full host name",
		"url='http://localhost'\nlisten='localhost:65536'":        "listen must be an address",
		trial + `allow = ["10.0.0.1/8"]`:                          `allow: "10.0.0.1/8" is ambiguous`,
		trial + `allow = [""]`:                                    "allow has an empty entry",
		trial + `proxies = ["lb"]`:                                `proxies: "lb" is neither`,
		trial + `proxy_header = "X-Real-IP"`:                      "proxy_header must be",
		trial + `proxy_header = "PROXY"`:                          "proxy_header needs proxies",
		trial + `rate_limit = -1`:                                 "rate_limit must be",
		trial + `firewall = "off"`:                                "firewall must be",
		trial + `firewall_skip = [7]`:                             "firewall_skip: 7 is not",
		trial + strings.Repeat("a.", 20_000) + "a = 1":            "more than 4096 keys",
		trial + `urll = "x"`:                                      "there is no setting urll",
		trial + `methods = []`:                                    "methods is empty",
		trial + `methods = ["totp"]`:                              `methods has "totp"`,
		trial + `methods = ["provider"]`:                          "a table [provider]",
		trial + provider:                                          "provider.client_id is missing",
		trial + provider + "rate_limit = 5":                       "must stand above [provider]",
		trial + "[provider]\nissuer = 'http://login.example.com'": "provider.issuer must begin with https://",
	} {
		path := filepath.Join(t.TempDir(), "web.toml")
		must(os.WriteFile(path, []byte(text), 0o600))
		_, err := LoadConfig(path)
		if want == "" && err != nil || want != "" && !isConfigError(err, want) {
			t.Errorf("%.200q: got %v, want %q", text, err, want)
		}
	}
}

func TestManualHasEverySetting(t *testing.T) {
	t.Parallel()
	manual := string(get(os.ReadFile("../docs/reference/web.md")))
	for prefix, kind := range map[string]reflect.Type{
		"": reflect.TypeFor[webconfig.Config](), "provider.": reflect.TypeFor[webconfig.Provider](),
	} {
		for field := range kind.Fields() {
			name := field.Tag.Get("toml")
			if name != "" && name != "provider" && !strings.Contains(manual, "| `"+prefix+name+"` |") {
				t.Errorf("the manual lacks the setting %s%s", prefix, name)
			}
		}
	}
}

func TestBadFilesAreRefused(t *testing.T) {
	f := newFixture(t, 1)
	f.direct = true
	f.write("short.key", "abcd")
	f.write("open.key", strings.Repeat("ab", 32))
	must(os.Chmod(f.path("open.key"), 0o644))
	cases := map[string]string{
		`key_file = "short.key"`:                           "64 hexadecimal digits",
		`key_file = "none.key"`:                            "key_file: ",
		"context = '" + f.cluster.ContextOf("admin") + "'": "is not the certificate of an issuer",
	}
	if runtime.GOOS != "windows" {
		cases[`key_file = "open.key"`] = "other users can access"
	}
	secret := strings.Repeat("cd", 32)
	_, err := f.tryStart("http://localhost:PORT", "key_file = '"+secret+"'")
	if err == nil || isConfigError(err, secret) {
		t.Errorf("a key in place of its path: got %v", err)
	}
	for setting, want := range cases {
		_, err := f.tryStart("http://localhost:PORT", setting)
		if !isConfigError(err, want) {
			t.Errorf("%s: got %v, want %q", setting, err, want)
		}
	}
}

func TestNewHostNameNamesThePasskeysThatItEnds(t *testing.T) {
	s := start(t)
	s.browser().createPasskey(newAuthenticator(), s.invite("ann")).leadsTo("/")
	bob, key := s.browser(), newAuthenticator()
	seed := bob.enrol("bob")
	bob.createPasskey(key, "").leadsTo("/me?done=added")
	s.browser().enrol("cy")
	s = s.start("") // another port is the same host
	s.browser().usePasskey(key, "").leadsTo("/")

	_, err := s.tryStart("https://mq.example.com", "")
	if !isConfigError(err, "of: ann (who has no password), bob. To go on") {
		t.Fatalf("got %v", err)
	}
	moved := get(s.tryStart("https://mq.example.com", "previous_url = '"+s.url+"'"))
	moved.url = "http://mq.example.com" // the proxy has ended TLS
	cookie := moved.browser().signIn("bob", seed).Cookies()[0]
	if !strings.HasPrefix(cookie.Name, "__Host-") || !cookie.Secure || !cookie.HttpOnly ||
		cookie.SameSite != http.SameSiteLaxMode {
		t.Errorf("the cookie is %v", cookie)
	}
	bob = moved.browser().with("Cookie", cookie.Name+"="+cookie.Value)
	bob.get("/me").is(http.StatusOK, "Works only at localhost")
	bob.post("/me/remove", "credential", "password").is(http.StatusConflict, "your last way to sign in")
}

func TestRenewedCertificatesNeedNoRestart(t *testing.T) {
	f := newFixture(t, 1)
	// Any certificate will do for the listener, and those of a node are at hand.
	install := func(kind string) []byte {
		from := filepath.Join(tree.NodeDir(filepath.Dir(f.cluster.Context), "n1"), "tls", kind)
		f.write("tls.key", string(get(os.ReadFile(from+".key"))))
		f.write("tls.crt", string(get(os.ReadFile(from+".crt"))))
		block, _ := pem.Decode(get(os.ReadFile(from + ".crt")))
		return block.Bytes
	}
	install("peer")
	s := get(f.tryStart("https://localhost:PORT", "tls_cert = 'tls.crt'\ntls_key = 'tls.key'"))
	before, _ := s.pages.Issuer.Ends()

	want := install("operator")
	r := renewal.Renewal{CA: f.ca(), Offline: true, Life: 500 * 24 * time.Hour, Say: t.Logf}
	get(r.Run(t.Context(), []string{f.path("client.crt")}))
	s.reload(t.Context())
	if after, _ := s.pages.Issuer.Ends(); after.Sub(before) < 100*24*time.Hour {
		t.Errorf("the issuer's certificate still ends at %v", after)
	}
	b := s.browser()
	b.client.Transport.(*http.Transport).TLSClientConfig = &tls.Config{
		InsecureSkipVerify: true,
		VerifyPeerCertificate: func(chain [][]byte, _ [][]*x509.Certificate) error {
			if !bytes.Equal(chain[0], want) {
				return errors.New("the listener has its old certificate")
			}
			return nil
		},
	}
	b.enrol("ann")
	b.get("/access").is(http.StatusOK, "person/ann")

	if err := s.pages.Issuer.LearnNodes(t.Context()); err != nil {
		t.Errorf("the issuer cannot read the status: %v", err)
	}

	// The issuer connects anew when its CAs change, and sessions go on.
	own := s.pages.Issuer.Client()
	f.write("client-ca.crt", string(get(os.ReadFile(f.path("client-ca.crt"))))+"\n")
	if s.reload(t.Context()); s.pages.Issuer.Client() == own || !b.signedIn() {
		t.Error("the issuer has not connected with the new file")
	}
}

// The cluster reports other addresses than the context has behind a load balancer, and just after its nodes have moved.
func TestIssuerKeepsAnAddressWhileItWorks(t *testing.T) {
	f := newFixture(t, 1)
	file := get(client.LoadContext(f.path("context.toml")))
	reported, proxy := file.Nodes["n1"], get(net.Listen("tcp", "127.0.0.1:0"))
	defer proxy.Close()
	go forward(proxy, reported)
	file.Nodes["n1"] = proxy.Addr().String()
	must(file.Save(f.path("context.toml")))
	i := get(issuer.Open(get(issuer.ReadFiles(f.path("context.toml"))), "test"))
	defer i.Close()

	key := get(x509.MarshalPKIXPublicKey(get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)).Public()))
	learn := func() string {
		must(i.LearnNodes(t.Context()))
		return get(i.Grant(pki.SignIn{Name: "ann"}, key, time.Hour)).Nodes["n1"]
	}
	if got := learn(); got != file.Nodes["n1"] {
		t.Errorf("people get the address %s, although %s works", got, file.Nodes["n1"])
	}
	proxy.Close()
	harness.Eventually(f.t, "people get the reported address", func() bool { return learn() == reported })
}

// forward passes the connections of a listener on to an address.
func forward(from net.Listener, to string) {
	pass := func(dst, src net.Conn) {
		defer dst.Close()
		_, _ = io.Copy(dst, src)
	}
	for {
		in, err := from.Accept()
		if err != nil {
			return
		}
		out, err := net.Dial("tcp", to)
		if err != nil {
			in.Close()
			continue
		}
		go pass(in, out)
		go pass(out, in)
	}
}
