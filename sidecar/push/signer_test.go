package push

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
	"time"
	"unicode/utf8"

	"github.com/sealmq/sealmq/client"
)

// The vector is that of the reference libraries of Standard Webhooks.
func TestSignatureVector(t *testing.T) {
	keys, err := parseSecrets(secretPrefix + "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\r\n")
	if err != nil {
		t.Fatal(err)
	}
	s := newSigner(keys, "msg_p5jXN8AQM9LWM0D4loKWxJek", time.Unix(1614265330, 0))
	io.WriteString(s, `{"test": 2432232314}`)
	got := http.Header{}
	for name, values := range s.header() {
		got.Set(name, values[0])
	}
	if got.Get("webhook-signature") != "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=" {
		t.Error(got)
	}
}

func TestWebhookIDsDifferBySenderAndMailbox(t *testing.T) {
	ids := map[string]bool{}
	for _, m := range []*client.Message{
		{Mailbox: "a", Sender: "ann"}, {Mailbox: "b", Sender: "ann"}, {Mailbox: "a", Sender: "bob"},
		{Mailbox: "a", Sender: "ann", ID: client.MessageID{1}}, {Mailbox: "a", Sender: "ann", Attempt: 2, Seq: 9},
	} {
		ids[webhookID(m)] = true
	}
	if len(ids) != 4 {
		t.Error(ids)
	}
}

func TestSecretFile(t *testing.T) {
	secret := func(n int) string { return secretPrefix + base64.StdEncoding.EncodeToString(make([]byte, n)) + "\n" }
	path, log := filepath.Join(t.TempDir(), "secret"), slog.New(slog.DiscardHandler)
	for text, valid := range map[string]bool{
		secret(24): true, secret(64) + "\n" + secret(32): true, "\ufeff" + secret(32) + "\r\n": true,
		"": false, secret(23): false, secret(65): false, secret(32)[len(secretPrefix):]: false,
		secret(32) + secretPrefix + "AAAA!": false, strings.Repeat(secret(32), 3): false,
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := openSecretFile(path, log)
		if (err == nil) != valid || !valid && strings.Contains(err.Error(), "AAAA") {
			t.Errorf("%q: %v", text, err)
		}
	}
	if err := errors.Join(os.WriteFile(path, []byte(secret(32)), 0o600), os.Chmod(path, 0o644)); err != nil {
		t.Fatal(err)
	}
	if _, err := openSecretFile(path, log); err == nil && runtime.GOOS != "windows" {
		t.Error("a file that everybody can read is accepted")
	}
}

func TestStreamedPayloadEqualsTheWholeOne(t *testing.T) {
	for _, size := range []int{0, 1, 2, 3, 3<<14 - 1, 3 << 14, 3<<14 + 1, 100_000} {
		m := &client.Message{Body: bytes.Repeat([]byte{0xfb}, size), Headers: client.Headers{"body": "\"}\n"}}
		p := payloadOf(m)
		var streamed bytes.Buffer
		var got struct{ Body []byte }
		err := errors.Join(p.stream(&streamed, iotest.HalfReader(bytes.NewReader(m.Body))),
			json.Unmarshal(streamed.Bytes(), &got))
		if err != nil || !bytes.Equal(streamed.Bytes(), p.with(m.Body)) || int64(streamed.Len()) != p.size() ||
			!bytes.Equal(got.Body, m.Body) || bytes.Count(streamed.Bytes(), []byte(`"body":`)) != 2 {
			t.Errorf("%d bytes: %v", size, err)
		}
		streamed.Reset()
		broken := io.MultiReader(bytes.NewReader(m.Body), iotest.ErrReader(client.CodeBadSeal))
		if err := p.stream(&streamed, broken); err == nil || json.Valid(streamed.Bytes()) {
			t.Errorf("%d bytes of a body that does not end: %v", size, err)
		}
	}
}

func TestRetryAfter(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		header   string
		attempts int
		want     time.Duration
	}{
		{"", 1, time.Second}, {"", 4, 8 * time.Second}, {"", 1 << 30, time.Minute}, {"-5", 2, 2 * time.Second},
		{"soon", 2, 2 * time.Second}, {"120", 9, 2 * time.Minute}, {"0", 9, time.Second},
		{"99999999999999999999", 1, client.MaxDelay}, {"Fri, 01 Jan 2027 00:05:00 GMT", 1, 5 * time.Minute},
		{"Thu, 31 Dec 2026 00:00:00 GMT", 9, time.Second}, {"Fri, 01 Jan 9999 00:00:00 GMT", 1, client.MaxDelay},
	} {
		if got := (&answer{retryAfter: tt.header}).delay(tt.attempts, now); got != tt.want {
			t.Errorf("%q after %d attempts: %v, want %v", tt.header, tt.attempts, got, tt.want)
		}
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add("7", []byte("no\r\n\x1b[2J \xff"))
	f.Add("", []byte("x"+strings.Repeat("ü", excerptBytes)))
	f.Fuzz(func(t *testing.T, retryAfter string, body []byte) {
		a := answer{retryAfter: retryAfter, body: body}
		if d := a.delay(1, time.Now()); d < firstPostponement || d > client.MaxDelay {
			t.Errorf("a delay of %v", d)
		}
		text := a.excerpt()
		if len(text) > excerptBytes || !utf8.ValidString(text) || strings.ContainsAny(text, "\n\x1b") {
			t.Errorf("the excerpt %q", text)
		}
	})
}
