package push_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/sidecartest"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// A world is a cluster in virtual time and on a simulated network, in which shop sends to the mailboxes of billing.
type world struct {
	*testing.T
	cluster       *clienttest.Cluster
	shop, billing *client.Client
	secretFile    string
	hooks         int
}

func simulate(t *testing.T, test func(*world)) { simulateWith(t, clienttest.Options{}, test) }

func simulateWith(t *testing.T, o clienttest.Options, test func(*world)) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		c := clienttest.StartWith(inMemory{t}, o)
		test(&world{T: t, cluster: c, shop: c.Client("shop"), billing: c.Client("billing"),
			secretFile: filepath.Join(t.TempDir(), "hook.secret")})
	})
}

// inMemory puts the files of a cluster on a simulated disk.
type inMemory struct{ testing.TB }

func (t inMemory) TempDir() string {
	dir, _ := simdisk.TempDir(t)
	return dir
}

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) create(mailbox string, settings ...client.Setting) {
	w.Helper()
	_, err := w.billing.CreateMailbox(w.Context(), mailbox, client.With(settings...))
	w.check(err)
}

func (w *world) send(mailbox, body string, opts ...client.SendOption) {
	w.Helper()
	_, err := w.shop.SendReader(w.Context(), mailbox, strings.NewReader(body), opts...)
	w.check(err)
}

// push starts a sidecar of billing that pushes a mailbox to a webhook.
func (w *world) push(mailbox string, to *hook, change ...func(*sidecar.Config)) *sidecartest.Sidecar {
	first := func(c *sidecar.Config) {
		c.Push.Destinations, c.Push.SecretFile = []string{mailbox + "=" + to.url}, w.secretFile
	}
	return sidecartest.Start(w.T, w.cluster, "billing", append([]func(*sidecar.Config){first}, change...)...)
}

// stored returns the messages of a mailbox by their bodies.
func (w *world) stored(mailbox string) map[string]*client.StoredMessage {
	w.Helper()
	all := map[string]*client.StoredMessage{}
	for m, err := range w.billing.Peek(w.Context(), client.PeekFilter{Mailbox: mailbox}) {
		w.check(err)
		w.check(m.Err)
		body := m.Message.Open(w.Context())
		head, err := io.ReadAll(io.LimitReader(body, 16))
		body.Close()
		w.check(err)
		all[strings.TrimSpace(string(head))] = m
	}
	return all
}

// awaitOnlyDead waits until a mailbox has n dead letters and no other messages.
func (w *world) awaitOnlyDead(mailbox string, n uint64) {
	w.Helper()
	harness.Eventually(w.T, fmt.Sprintf("%s to hold only %d dead letters", mailbox, n), func() bool {
		m, err := w.billing.ShowMailbox(w.Context(), mailbox)
		return err == nil && m.Ready+m.Leased+m.Parked+m.Behind == 0 && m.Dead == n
	})
}

// metric returns a value of the sidecar's first webhook. label is empty, or a label and a comma.
func (w *world) metric(s *sidecartest.Sidecar, name, label string) float64 {
	w.Helper()
	_, text := s.Do("GET", "/metrics", nil)
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, "sealmq_sidecar_push_"+name+"{"+label+`webhook="1"} `); ok {
			n, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
			w.check(err)
			return n
		}
	}
	w.Fatalf("no metric %s in:\n%s", name, text)
	return 0
}

// A request is a push as its webhook sees it.
type request struct {
	*http.Request `json:"-"`
	at            time.Time
	payload       []byte

	Kind, Mailbox, Sender, Handle string
	Signed                        bool
	Attempt, Failures             int
	Headers                       map[string]string
	Content                       []byte `json:"body"`
	BodyBytes                     int    `json:"body_bytes"`
	InboxKey                      string `json:"inbox_key"`
	StepOrigin                    string `json:"step_origin"`
	LastTry                       bool   `json:"last_try"`
}

func (r *request) text() string {
	return strings.TrimSpace(string(r.Content[:min(len(r.Content), 16)]))
}

// verifies does what the specification asks of a receiver.
func (r *request) verifies(secret string) bool {
	key, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(strings.TrimSpace(secret), "whsec_"))
	timestamp := r.Header.Get("webhook-timestamp")
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%s.%s", r.Header.Get("webhook-id"), timestamp, r.payload)
	seconds, _ := strconv.ParseInt(timestamp, 10, 64)
	return r.at.Sub(time.Unix(seconds, 0)).Abs() < 2*time.Second && slices.Contains(
		strings.Split(r.Header.Get("webhook-signature"), " "), "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
}

func (w *world) secret() string {
	w.Helper()
	secret, err := os.ReadFile(w.secretFile)
	w.check(err)
	return string(secret)
}

// A hook is a webhook on the simulated network.
type hook struct {
	w            *world
	address, url string
	answer       func(http.ResponseWriter, *request)
	server       *http.Server

	mu       sync.Mutex
	requests []*request
}

// hook returns a webhook that does not listen yet. answer may be nil.
func (w *world) hook(answer func(http.ResponseWriter, *request)) *hook {
	w.hooks++
	address := fmt.Sprintf("127.0.0.1:%d", 8000+w.hooks)
	return &hook{w: w, address: address, url: "http://" + address + "/hook?key=hunter2", answer: answer}
}

func (h *hook) start() *hook {
	l, err := network.Listen(h.address)
	h.w.check(err)
	server := &http.Server{Handler: h}
	h.server = server
	go server.Serve(l)
	h.w.Cleanup(func() { server.Close() })
	return h
}

func (h *hook) ServeHTTP(w http.ResponseWriter, received *http.Request) {
	r := &request{Request: received, at: time.Now()}
	var err error
	if r.payload, err = io.ReadAll(received.Body); err != nil {
		panic(http.ErrAbortHandler)
	}
	if err := json.Unmarshal(r.payload, r); err != nil {
		h.w.Error(err)
	}
	h.mu.Lock()
	h.requests = append(h.requests, r)
	h.mu.Unlock()
	if h.answer != nil {
		h.answer(w, r)
	}
}

// got returns the requests so far: all of them, or those with one of the bodies.
func (h *hook) got(bodies ...string) []*request {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.requests), func(r *request) bool {
		return len(bodies) > 0 && !slices.Contains(bodies, r.text())
	})
}

func (h *hook) await(n int) []*request {
	h.w.Helper()
	harness.Eventually(h.w.T, fmt.Sprint(n, " requests"), func() bool { return len(h.got()) >= n })
	return h.got()
}

// linger waits for d, or until the sidecar has closed the connection.
func (r *request) linger(d time.Duration) {
	select {
	case <-time.After(d):
	case <-r.Context().Done():
	}
}
