package sidecar_test

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/sidecartest"
	"github.com/sealmq/sealmq/sidecar/sqs/sigv4"
	"github.com/sealmq/sealmq/test/harness"
)

const (
	patience = 2 * time.Minute
	box      = "private-mailbox"
	messages = "/v1/mailboxes/" + box + "/messages"
	receive  = "/v1/mailboxes/" + box + "/receive"
)

// A bench is a sidecar of "shop" with one mailbox.
type bench struct {
	*testing.T
	*sidecartest.Sidecar
}

func newBench(t *testing.T, change ...func(*sidecar.Config)) bench {
	t.Parallel()
	b := bench{t, sidecartest.Start(t, clienttest.Start(t), "shop", change...)}
	_, err := b.Backend().Client().CreateMailbox(t.Context(), box, client.With(client.OpensSetting(client.OpensLarge)))
	b.ok(err)
	return b
}

func (b bench) ok(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// want makes a request with the token, checks its status, and returns the body of the answer.
func (b bench) want(status int, method, path, body string, header ...string) string {
	b.Helper()
	answer, content := b.Do(method, path, strings.NewReader(body), header...)
	if answer.StatusCode != status {
		b.Fatalf("%s %s: got %s, want %d: %s", method, path, answer.Status, status, content)
	}
	return string(content)
}

// sqs returns the status of an SQS action on the mailbox, signed with a secret unless that is empty.
func (b bench) sqs(action, more, secret string, header ...string) int {
	b.Helper()
	body := `{"QueueUrl":"` + b.URL + "/000000000000/" + box + `"` + more + `}`
	r, _ := http.NewRequest("POST", b.URL+"/", strings.NewReader(body))
	r.Header.Set("Content-Type", "application/x-amz-json-1.0")
	r.Header.Set("X-Amz-Target", "AmazonSQS."+action)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	if secret != "" {
		sigv4.Sign(r, []byte(body), sigv4.Credentials{AccessKey: "shop", Secret: secret}, "sealmq", time.Now())
	}
	answer, err := b.HTTP.Do(r)
	b.ok(err)
	answer.Body.Close()
	return answer.StatusCode
}

func (b bench) show() client.Mailbox {
	b.Helper()
	shown, err := b.Backend().Client().ShowMailbox(b.Context(), box)
	b.ok(err)
	return shown
}

func (b bench) hasMetric(line string) bool {
	return strings.Contains(b.want(200, "GET", "/metrics", ""), "\nsealmq_sidecar_"+line+"\n")
}

// begin opens a connection and writes the start of a request with the token.
func (b bench) begin(method, path, rest string) net.Conn {
	b.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(b.URL, "http://"))
	b.ok(err)
	b.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(patience))
	_, err = fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: sidecar\r\nAuthorization: Bearer %s\r\n%s", method, path,
		b.Token, rest)
	b.ok(err)
	return conn
}

func (b bench) status(conn net.Conn) int {
	b.Helper()
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	b.ok(err)
	return answer.StatusCode
}

func (b bench) handleIn(answer string) string {
	b.Helper()
	var list struct{ Items []struct{ Handle string } }
	if b.ok(json.Unmarshal([]byte(answer), &list)); len(list.Items) != 1 {
		b.Fatal(answer)
	}
	return list.Items[0].Handle
}

// refused checks that neither API does anything for a request with a secret and headers.
func (b bench) refused(secret string, header ...string) {
	b.Helper()
	for _, route := range [][2]string{{"POST", messages}, {"POST", receive}, {"GET", messages}, {"GET", "/metrics"}} {
		answer, _ := b.Do(route[0], route[1], nil, append([]string{"Authorization", "Bearer " + secret}, header...)...)
		if answer.StatusCode != 401 && answer.StatusCode != 403 {
			b.Errorf("%v: %s", route, answer.Status)
		}
	}
	for action, more := range map[string]string{"SendMessage": `,"MessageBody":"x"`, "ReceiveMessage": ""} {
		if status := b.sqs(action, more, secret, header...); status != 400 && status != 403 {
			b.Errorf("%s: %d", action, status)
		}
	}
	if shown := b.show(); shown.Ready != 1 || shown.Leased != 0 {
		b.Errorf("%d messages are ready and %d are leased", shown.Ready, shown.Leased)
	}
}

func TestStrangersAreRefused(t *testing.T) {
	b := newBench(t)
	if status := b.sqs("SendMessage", `,"MessageBody":"x"`, b.Token); status != 200 {
		t.Fatalf("with the token: %d", status)
	}
	b.refused("")
	b.refused(b.Token[1:])
}

// An application cannot tell a broken token file from a wrong token, unless the sidecar says so.
func TestBrokenTokenFileIsReported(t *testing.T) {
	var file string
	b := newBench(t, func(c *sidecar.Config) { file = c.TokenFile })
	ready := func(status int) func() bool {
		return func() bool {
			answer, _ := b.Do("GET", "/readyz", nil)
			return answer.StatusCode == status
		}
	}
	harness.Eventually(b.T, "the sidecar is ready", ready(200))
	b.ok(os.Chmod(file, 0o644))
	harness.Eventually(b.T, "the sidecar is not ready", ready(503))
	if answer := b.want(401, "POST", messages, "x"); !strings.Contains(answer, "token file is missing or invalid") {
		t.Error(answer)
	}
	if status := b.sqs("SendMessage", `,"MessageBody":"x"`, b.Token); status != 503 {
		t.Errorf("SQS answers with %d", status)
	}
	b.ok(os.Chmod(file, 0o600))
	harness.Eventually(b.T, "the sidecar is ready again", ready(200))
}

func TestWebPagesAreRefused(t *testing.T) {
	b := newBench(t)
	b.want(200, "POST", messages, "x")
	for _, origin := range []string{"https://example.com", "null", ""} {
		b.refused(b.Token, "Origin", origin)
	}
}

func TestNothingSecretIsReported(t *testing.T) {
	b := newBench(t)
	const body, value = "the-secret-body", "the-secret-value"
	b.want(200, "POST", messages, body, "Sealmq-Header", "name="+value, "Idempotency-Key", value)
	b.want(409, "POST", messages, body+body, "Idempotency-Key", value)
	b.want(400, "POST", messages, body, "Sealmq-Delay", value)
	b.want(404, "GET", "/"+value, "")
	b.sqs(value, `,"MessageBody":"`+body+`"`, b.Token)
	b.sqs("SendMessage", `,"MessageBody":"`+body+`"`, value)
	handle := b.handleIn(b.want(200, "POST", receive, ""))
	b.want(200, "POST", "/v1/nack", `{"handles":["`+handle+`"],"final":true,"reason":"`+value+`"}`,
		"Content-Type", "application/json")
	b.status(b.begin("POST", messages, value+"\r\n\r\n"))
	metrics := b.want(200, "GET", "/metrics", "")
	for _, secret := range []string{body, base64.StdEncoding.EncodeToString([]byte(body)), value, b.Token, box} {
		if strings.Contains(metrics+b.Sidecar.Log(), secret) {
			t.Errorf("%q is in the log or the metrics:\n%s\n%s", secret, b.Sidecar.Log(), metrics)
		}
	}
	page, err := os.ReadFile("../docs/operating/sidecar.md")
	b.ok(err)
	for _, m := range regexp.MustCompile(`# TYPE (sealmq_\w+)`).FindAllStringSubmatch(metrics, -1) {
		if !strings.Contains(string(page), "`"+m[1]+"`") {
			t.Errorf("docs/operating/sidecar.md lacks %s", m[1])
		}
	}
}

// elsewhere is a loopback listener that claims to have another address.
type elsewhere struct{ net.Listener }

func (elsewhere) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7480} }

func (b bench) writeCertificate(dir string) *x509.CertPool {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	b.ok(err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	b.ok(err)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	b.ok(err)
	public := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	b.ok(os.WriteFile(filepath.Join(dir, "crt"), public, 0o600))
	secret = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})
	b.ok(os.WriteFile(filepath.Join(dir, "key"), secret, 0o600))
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(public)
	return pool
}

func TestOtherAddressesNeedTLS(t *testing.T) {
	b, dir := bench{T: t}, t.TempDir()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	b.ok(err)
	if _, err := sidecar.Start(sidecar.Config{Listener: elsewhere{listener}}); !errors.Is(err, client.CodeConfig) ||
		!strings.Contains(err.Error(), "not a loopback address") {
		t.Fatal(err)
	}
	first := b.writeCertificate(dir)
	b = newBench(t, func(c *sidecar.Config) {
		c.Listener, c.TLSCert, c.TLSKey = elsewhere{listener}, filepath.Join(dir, "crt"), filepath.Join(dir, "key")
	})
	live := func(scheme string, roots *x509.CertPool) bool {
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
		answer, err := (&http.Client{Transport: transport}).Get(scheme + "://" + listener.Addr().String() + "/livez")
		return err == nil && answer.Body.Close() == nil && answer.StatusCode == 200
	}
	if !live("https", first) || live("http", nil) || !strings.HasPrefix(b.URL, "https://") {
		t.Errorf("%s does not serve TLS alone", b.URL)
	}
	renewed := b.writeCertificate(dir)
	harness.Eventually(b.T, "it has the renewed certificate", func() bool {
		time.Sleep(100 * time.Millisecond) // each attempt costs a handshake
		return live("https", renewed)
	})
}

func TestProbePortServesNothingElse(t *testing.T) {
	b := newBench(t, func(c *sidecar.Config) { c.ProbeListen = "127.0.0.1:0" })
	probe := func(method, path string) int {
		r, _ := http.NewRequest(method, b.ProbeURL()+path, nil)
		if method == "POST" {
			r.Header.Set("Authorization", "Bearer "+b.Token)
		}
		answer, err := new(http.Transport).RoundTrip(r)
		b.ok(err)
		if answer.Body.Close(); (answer.ContentLength != 0) != (path == "/metrics") {
			t.Errorf("%s has a body of %d bytes", path, answer.ContentLength)
		}
		return answer.StatusCode
	}
	harness.Eventually(b.T, "it is ready", func() bool { return probe("GET", "/readyz") == 200 })
	b.Backend().Drain()
	got := fmt.Sprint(probe("GET", "/livez"), probe("GET", "/readyz"), probe("GET", "/metrics"),
		probe("POST", messages))
	if got != "200 503 200 404" {
		t.Error(got)
	}
}

func TestGracefulStop(t *testing.T) {
	hurry := make(chan struct{})
	b := newBench(t, func(c *sidecar.Config) { c.Grace, c.Hurry = time.Hour, hurry })
	b.want(200, "POST", messages, "held")
	handle := b.handleIn(b.want(200, "POST", receive, ""))
	poll := b.begin("POST", receive+"?wait=1m", "\r\n")
	harness.Eventually(b.T, "the poll waits", func() bool { return b.hasMetric("receives 1") })

	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error)
	go func() { stopped <- b.Sidecar.Run(ctx) }()
	if stop(); b.status(poll) != 200 {
		t.Error("the waiting poll has failed")
	}
	b.want(200, "POST", messages, "last")
	b.want(503, "POST", receive, "")
	b.want(503, "GET", "/readyz", "")
	b.want(200, "POST", "/v1/ack", `{"handles":["`+handle+`"]}`, "Content-Type", "application/json")
	close(hurry)
	b.ok(<-stopped)

	b.Restart()
	if answer := b.want(200, "POST", receive+"?wait=1m&max=10", ""); !strings.Contains(answer, `"attempt":1`) {
		t.Error(answer)
	}
}

func TestSlowClients(t *testing.T) {
	const within = 300 * time.Millisecond
	b := newBench(t, sidecar.ProgressWithin(within))
	b.HTTP = &http.Client{Transport: retrying{b.HTTP.Transport}}
	poll := b.begin("POST", receive+"?wait=1m&max=10&lease=1h", "Content-Length: 0\r\n\r\n")
	poll.(*net.TCPConn).SetReadBuffer(4 << 10)
	headers := b.begin("POST", messages, "")
	unread := b.begin("POST", "/nowhere", "Content-Length: 100000\r\n\r\n")
	drip := b.begin("POST", messages, "Content-Length: 1000000\r\n\r\n")
	go func() {
		for err := error(nil); err == nil; time.Sleep(within / 10) {
			_, err = drip.Write([]byte("x"))
		}
	}()
	for name, conn := range map[string]net.Conn{"headers": headers, "unread": unread, "drip": drip} {
		if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: the connection stays open", name)
		}
	}

	// The poll has waited for longer than a client may, and is still served. Its caller does not read the answer, which
	// compression makes larger than the buffers of the connection.
	harness.Eventually(b.T, "the poll is the only request", func() bool { return b.hasMetric("receives 1") })
	c := b.Backend().Client()
	set := func(s ...client.Setting) {
		_, err := c.SetMailbox(t.Context(), box, s...)
		b.ok(err)
	}
	set(client.PauseSetting(false, true), client.OpensSetting(client.OpensCompressed))
	for range 8 {
		_, err := c.Send(t.Context(), box, make([]byte, 1<<20), client.Compress())
		b.ok(err)
	}
	set(client.PauseSetting(false, false))
	harness.Eventually(b.T, "the messages are released", func() bool {
		return !b.hasMetric(`messages_total{event="released"} 0`) && b.hasMetric("memory_used_bytes 0")
	})
	if shown := b.show(); shown.Ready != 8 {
		t.Errorf("%d messages are ready", shown.Ready)
	}
}

// retrying repeats a request that a busy machine has made too slow.
type retrying struct{ http.RoundTripper }

func (r retrying) RoundTrip(request *http.Request) (answer *http.Response, err error) {
	for range 20 {
		if answer, err = r.RoundTripper.RoundTrip(request); err == nil {
			break
		}
	}
	return answer, err
}

func TestConnectionsAreLimited(t *testing.T) {
	b := newBench(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	b.ok(err)
	b.Serve(listener, b.Handler(), 1)
	b.URL = "http://" + listener.Addr().String()
	first, second := b.begin("GET", "/livez", ""), b.begin("GET", "/livez", "\r\n")
	second.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if _, err := second.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("a connection beyond the limit is served: %v", err)
	}
	second.SetReadDeadline(time.Now().Add(patience))
	first.Close()
	b.status(second)

	b.status(b.begin("GET", "/livez", "\r\n")) // The second connection is idle, and gives way.
	if _, err := io.ReadAll(second); err != nil {
		t.Errorf("the idle connection was not closed: %v", err)
	}
}
