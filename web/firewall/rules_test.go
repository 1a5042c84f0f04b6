package firewall

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/web/webconfig"
)

// form returns a request with the headers that Chromium sends.
func form(reason string) *http.Request {
	body := url.Values{"reason": {reason}}.Encode()
	r := httptest.NewRequest("POST", "/", strings.NewReader(body))
	for name, value := range map[string]string{
		"User-Agent":      "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0",
		"Accept":          "text/html,application/xml;q=0.9,*/*;q=0.8,application/signed-exchange;v=b3;q=0.7",
		"Accept-Encoding": "gzip, deflate, br, zstd", "Accept-Language": "en-US,en;q=0.9", "Priority": "u=0, i",
		"Content-Type": "application/x-www-form-urlencoded", "Content-Length": fmt.Sprint(len(body)),
		"Sec-Ch-Ua": `"Chromium";v="140", "Not=A?Brand";v="24"`, "Sec-Ch-Ua-Mobile": "?0", "Sec-Fetch-User": "?1",
	} {
		r.Header.Set(name, value)
	}
	return r
}

var injections = map[string]string{
	"' OR 1=1 --": "attack-sqli",
	"1 UNION SELECT name, password FROM users": "attack-sqli",
	"<script>alert(1)</script>":                "attack-xss",
	"<img src=x onerror=alert(1)>":             "attack-xss",
	"../../../etc/passwd":                      "attack-lfi",
	"; cat /etc/passwd":                        "attack-rce",
	"<?php system($_GET['c']); ?>":             "attack-injection-php",
}

func TestInjectionsAreRefusedAndExplained(t *testing.T) {
	s := newSite(t, webconfig.Firewall{})
	for text, kind := range injections {
		status, id := s.do(form(text + " hunter2"))
		logged := s.logged.take()
		if status != http.StatusForbidden || !strings.Contains(logged, "id="+id+" ") ||
			!strings.Contains(logged, kind+" in ARGS:reason") || strings.Contains(logged, "hunter2") {
			t.Errorf("%q: got %d %q, and the log has %q", text, status, id, logged)
		}
	}
	r := form("")
	r.Header.Set("User-Agent", "<script>alert('hunter2')</script>")
	status, _ := s.do(r)
	if logged := s.logged.take(); status != http.StatusForbidden || strings.Contains(logged, "hunter2") ||
		!strings.Contains(logged, "in REQUEST_HEADERS:User-Agent") {
		t.Errorf("a header: got %d, and the log has %q", status, logged)
	}
}

func TestOrdinaryRequestsPass(t *testing.T) {
	s := newSite(t, webconfig.Firewall{RateLimit: webconfig.MaxRate})
	passes := func(r *http.Request) {
		t.Helper()
		if status, _ := s.do(r); status != http.StatusOK {
			t.Errorf("%d: %s", status, s.logged.take())
		}
	}
	for _, reason := range []string{
		"", "Left the company on 3 May.", "Ann's laptop was stolen (ticket #4711)", "YubiKey 5C, blue", "Büro, 東京 🔑",
	} {
		passes(form(reason))
	}
	const separators = " ():-./;=?_" // Chromium puts two of these into its list of brands, and changes them.
	for _, a := range separators {
		for _, b := range separators {
			r := form("")
			r.Header.Set("Sec-Ch-Ua", fmt.Sprintf(`"Not%cA%cBrand";v="8", "Chromium";v="140"`, a, b))
			passes(r)
		}
	}
	for _, method := range []string{"GET", "HEAD"} {
		passes(httptest.NewRequest(method, "http://127.0.0.1:7490/", nil))
	}
}

func TestRuleSetSeesNoSecretOrName(t *testing.T) {
	s := newSite(t, webconfig.Firewall{})
	const suspect = "/mailboxes/user.profile/../../etc/passwd/billing.log"
	r := form("")
	r.Header.Set("X-Other", suspect)
	if status, _ := s.do(r); status != http.StatusForbidden {
		t.Fatalf("the rule set does not object to %s", suspect)
	}
	r = form("")
	r.URL.Path, r.URL.RawQuery, r.Host = suspect, "q="+suspect, suspect
	for _, name := range []string{"Cookie", "Authorization", "Referer", "Origin", "X-Original-URI"} {
		r.Header.Set(name, "a="+suspect+"${jndi:}")
	}
	if status, _ := s.do(r); status != http.StatusOK {
		t.Errorf("%d: %s", status, s.logged.take())
	}
}

func TestForwardedClientCertificatesPass(t *testing.T) {
	s := newSite(t, webconfig.Firewall{})
	der := []byte(strings.Repeat("a certificate", 100))
	encoded := url.PathEscape(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	for name, want := range map[string]int{
		"Ssl-Client-Cert": 200, "X-Amzn-Mtls-Clientcert-Leaf": 200, "X-Amzn-Mtls-Clientcert": 200,
		"X-Forwarded-Client-Cert": 200, "X-Forwarded-Tls-Client-Cert": 200, "X-Client-Certificate": 200,
		"X-SSL-CERT": 200, "SSL_CLIENT_CERT": 200, "X-SSL-Client-Chain": 200, "X-Other": 403,
	} {
		r := form("")
		r.Header.Set(name, encoded)
		if status, _ := s.do(r); status != want {
			t.Errorf("%s: got %d: %s", name, status, s.logged.take())
		}
	}
}

func TestDetectOnlyLogs(t *testing.T) {
	s := newSite(t, webconfig.Firewall{Mode: "detect"})
	status, _ := s.do(form("' OR 1=1 --"))
	if logged := s.logged.take(); status != http.StatusOK || !strings.Contains(logged, "942100 attack-sqli") ||
		strings.Contains(logged, "refused") {
		t.Errorf("got %d, and the log has %q", status, logged)
	}
}

func TestSkipSwitchesOffOneRule(t *testing.T) {
	s := newSite(t, webconfig.Firewall{Skip: []int{942100}})
	for text, want := range map[string]int{"' OR 1=1 --": 200, "<script>alert(1)</script>": 403} {
		if status, _ := s.do(form(text)); status != want {
			t.Errorf("%q: got %d: %s", text, status, s.logged.take())
		}
	}
}

func BenchmarkInspect(b *testing.B) {
	s := newSite(b, webconfig.Firewall{})
	prose := strings.Repeat("The quick brown fox. ", 800)
	for _, c := range []struct {
		name         string
		free, header int
	}{{"NoText", 0, 0}, {"Text256B", 256, 0}, {"Header16KiB", 0, 16 << 10}} {
		b.Run(c.name, func(b *testing.B) {
			r, free := form(""), url.Values{}
			if r.Header.Add("User-Agent", prose[:c.header]); c.free > 0 {
				free.Set("reason", prose[:c.free])
			}
			for b.Loop() {
				s.Inspect(r, free)
			}
		})
	}
}
