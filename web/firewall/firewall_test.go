package firewall

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/web/webconfig"
)

type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// take returns what has been logged since the last call.
func (b *logBuffer) take() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.text.Reset()
	return b.text.String()
}

// site answers with the client's address, or with the id of a refusal. Only its field "reason" is free text.
type site struct {
	*Firewall
	http.Handler
	logged logBuffer
}

func newSite(t testing.TB, c webconfig.Firewall) *site {
	t.Helper()
	s := new(site)
	var err error
	if s.Firewall, err = New(c, slog.New(slog.NewTextHandler(&s.logged, nil))); err != nil {
		t.Fatal(err)
	}
	refuse := func(w http.ResponseWriter, _ *http.Request, why Refusal) {
		w.WriteHeader(why.Status)
		io.WriteString(w, why.ID)
	}
	s.Handler = s.Guard(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id := s.Inspect(r, url.Values{"reason": {r.FormValue("reason")}}); id != "" {
			refuse(w, r, Refusal{Status: http.StatusForbidden, ID: id})
			return
		}
		fmt.Fprint(w, Address(r))
	}), refuse)
	return s
}

func (s *site) do(r *http.Request) (status int, body string) {
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// get makes up a request from an address; nothing is sent.
func (s *site) get(remote string, forwarded ...string) (status int, body string) {
	r := httptest.NewRequest("GET", "/", nil)
	r.RemoteAddr, r.Header[forwardedFor] = remote, forwarded
	return s.do(r)
}

func TestOnlyRulesThatDetectCanBeSkipped(t *testing.T) {
	for _, id := range []int{900777, 949110} { // The second is the rule that blocks.
		_, err := New(webconfig.Firewall{Skip: []int{id}}, slog.Default())
		if err == nil || !strings.Contains(err.Error(), fmt.Sprint("firewall_skip: ", id)) {
			t.Errorf("%d: got %v", id, err)
		}
	}
}

func TestForwardedForCannotBeForged(t *testing.T) {
	s := newSite(t, webconfig.Firewall{
		Allow: []string{"192.0.2.0/24", "2001:db8::/32", "10.0.0.9"}, Proxies: []string{"10.0.0.0/24"},
		ProxyHeader: forwardedFor,
	})
	const proxy = "10.0.0.1:1"
	for _, c := range []struct {
		remote string
		header []string
		status int
		client string
	}{
		{proxy, []string{"192.0.2.7"}, 200, "192.0.2.7"},
		{proxy, []string{"192.0.2.7:4711"}, 200, "192.0.2.7"},
		{proxy, []string{"[2001:db8::7]:4711"}, 200, "2001:db8::7"},
		{"[::ffff:10.0.0.1]:1", []string{"::ffff:192.0.2.7"}, 200, "192.0.2.7"},
		{proxy, []string{"junk, 192.0.2.1, 192.0.2.7, 10.0.0.2"}, 200, "192.0.2.7"},
		{proxy, []string{"10.0.0.9, 10.0.0.2"}, 200, "10.0.0.9"},
		{"192.0.2.8:1", []string{"192.0.2.7"}, 200, "192.0.2.8"},
		{proxy, []string{"192.0.2.7, 198.51.100.1"}, 403, "198.51.100.1"},
		{proxy, []string{"192.0.2.7", "198.51.100.2"}, 403, "198.51.100.2"},
		{"198.51.100.3:1", []string{"192.0.2.7"}, 403, "198.51.100.3"},
		{"10.0.0.3:1", nil, 400, "10.0.0.3"},
		{"10.0.0.4:1", []string{"192.0.2.7, unknown"}, 400, "10.0.0.4"},
		{"10.0.0.5:1", []string{"192.0.2.7,"}, 400, "10.0.0.5"},
	} {
		status, body := s.get(c.remote, c.header...)
		logged := s.logged.take()
		if status != c.status || status == 200 && body != c.client ||
			status != 200 && !strings.Contains(logged, "id="+body+" address="+c.client+" ") {
			t.Errorf("%+v: got %d %q, and the log has %q", c, status, body, logged)
		}
	}
}

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// exchange sends a prefix and a request. It returns the body of a successful response, and otherwise "refused".
func exchange(t *testing.T, l net.Listener, prefix string) string {
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, prefix+"GET / HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: 192.0.2.66\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || response.StatusCode != http.StatusOK {
		return "refused"
	}
	body, _ := io.ReadAll(response.Body)
	return string(body)
}

func TestListener(t *testing.T) {
	const header = "PROXY TCP4 192.0.2.7 127.0.0.1 1 2\r\n"
	here, clients := []string{"127.0.0.1"}, []string{"192.0.2.0/24"}
	for _, c := range []struct {
		webconfig.Firewall
		answers map[string]string
	}{
		{webconfig.Firewall{}, map[string]string{"": "127.0.0.1", header: "refused"}},
		{webconfig.Firewall{Allow: clients}, map[string]string{"": "refused", header: "refused"}},
		{webconfig.Firewall{Allow: clients, Proxies: here}, map[string]string{
			"": "refused", header: "192.0.2.7", "PROXY TCP4 198.51.100.1 127.0.0.1 1 2\r\n": "refused",
		}},
		{webconfig.Firewall{Allow: clients, Proxies: here, ProxyHeader: forwardedFor}, map[string]string{
			"": "192.0.2.66", header: "refused",
		}},
	} {
		s, l := newSite(t, c.Firewall), listen(t)
		server := &http.Server{Handler: s}
		go server.Serve(s.Listen(l))
		for prefix, want := range c.answers {
			if got := exchange(t, l, prefix); got != want {
				t.Errorf("%+v after %q: got %s, want %s", c.Firewall, prefix, got, want)
			}
		}
		server.Close()
	}
}

// queuedListener accepts connections that are made up.
type queuedListener struct {
	net.Listener
	next *madeUpConn
}

func (l *queuedListener) Accept() (net.Conn, error) {
	c := l.next
	if l.next = nil; c == nil {
		return nil, net.ErrClosed
	}
	return c, nil
}

type madeUpConn struct {
	net.Conn
	from   byte
	closed bool
}

func (c *madeUpConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.from)} }
func (c *madeUpConn) Close() error         { c.closed = true; return nil }

func TestOneHostCannotTakeAllConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := new(queuedListener)
		l := &limitedListener{queue, share.NewLobby(3)}
		connect := func(from byte) (*madeUpConn, net.Conn) {
			made := &madeUpConn{from: from}
			queue.next = made
			accepted, _ := l.Accept()
			return made, accepted
		}
		oldest, _ := connect(1)
		second, _ := connect(1)
		_, third := connect(1)
		if made, accepted := connect(1); accepted != nil || !made.closed {
			t.Error("the limit does not hold")
		}
		if _, accepted := connect(2); accepted == nil || !oldest.closed {
			t.Error("another host does not displace the busiest one")
		}
		third.Close()
		if _, accepted := connect(1); accepted == nil || second.closed {
			t.Error("a closed connection keeps its place")
		}
	})
}

func TestRateLimit(t *testing.T) {
	s := newSite(t, webconfig.Firewall{RateLimit: 2})
	synctest.Test(t, func(t *testing.T) {
		ids := map[string]bool{}
		flood := func() (passed int) {
			for i := range 100 { // A host changes its IPv6 address at will.
				if status, body := s.get(fmt.Sprintf("[2001:db8::%x]:1", i)); status == http.StatusOK {
					passed++
				} else {
					ids[body] = true
				}
			}
			return passed
		}
		burst := flood()
		time.Sleep(3 * time.Second)
		if later := flood(); burst != 20 || later != 6 {
			t.Errorf("%d requests have passed at once, and %d after three seconds", burst, later)
		}
		if status, _ := s.get("[2001:db8:0:1::1]:1"); status != http.StatusOK {
			t.Errorf("another network gets %d", status)
		}

		// The rule set would log this request.
		r, w := form("' OR 1=1 --"), httptest.NewRecorder()
		r.RemoteAddr = "[2001:db8::1]:1"
		s.ServeHTTP(w, r)
		logged := s.logged.take()
		if w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") == "" || len(ids) != 1 ||
			strings.Count(logged, "\n") != 1 || !strings.Contains(logged, "id="+w.Body.String()) {
			t.Errorf("got %d, the ids %v, and the log %q", w.Code, ids, logged)
		}
		time.Sleep(sameIDFor)
		if flood(); len(ids) != 2 || !strings.Contains(s.logged.take(), "rate_limit") {
			t.Error("a later flood is not logged")
		}
	})
}

func TestLargeHeadersUseUpTheRateSooner(t *testing.T) {
	s := newSite(t, webconfig.Firewall{RateLimit: 1})
	synctest.Test(t, func(t *testing.T) {
		r := form("")
		r.Header.Set("X-Padding", strings.Repeat("a", 12<<10))
		first, _ := s.do(r)
		if second, _ := s.do(r); first != http.StatusOK || second != http.StatusTooManyRequests {
			t.Errorf("got %d and %d", first, second)
		}
	})
}

func TestManyAddressesCostBoundedMemory(t *testing.T) {
	all, now := newVisitors(1), time.Now()
	client := netip.MustParseAddr("10.0.0.0")
	for range 3 * maxVisitors {
		if client = client.Next(); !all.admit(client, 1, now) {
			t.Fatalf("the first request of %s is refused", client)
		}
	}
	if len(all.known) != maxVisitors {
		t.Errorf("%d clients are remembered", len(all.known))
	}
}
