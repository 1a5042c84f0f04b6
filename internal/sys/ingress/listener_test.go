package ingress

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/internal/sys/share"
)

// rig is a listener with a policy, on a network of pipes. It must be used in a synctest bubble.
type rig struct {
	net.Listener
	arriving chan net.Conn
	refusals chan string
}

type pipes struct {
	net.Listener
	arriving chan net.Conn
}

func (p pipes) Accept() (net.Conn, error) {
	if c, open := <-p.arriving; open {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) Close() error { close(p.arriving); return nil }

type pipe struct {
	net.Conn
	remote net.Addr
}

func (p *pipe) RemoteAddr() net.Addr { return p.remote }

func newRig(t *testing.T, allow, proxies string, places int) *rig {
	r := &rig{arriving: make(chan net.Conn), refusals: make(chan string, 100)}
	policy := Policy{Allow: mustParse(t, allow), Proxies: mustParse(t, proxies)}
	r.Listener = policy.Listen(pipes{arriving: r.arriving}, share.NewLobby(places), func(remote net.Addr, why error) {
		r.refusals <- remote.String() + ": " + why.Error()
	})
	return r
}

// dial connects from a host, and sends each piece in a write of its own.
func (r *rig) dial(host string, pieces ...string) net.Conn {
	near, far := net.Pipe()
	r.arriving <- &pipe{far, net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(host), 1))}
	go func() {
		for _, piece := range pieces {
			io.WriteString(near, piece)
		}
	}()
	synctest.Wait()
	return near
}

func (r *rig) acceptBy(deadline time.Time) (net.Conn, error) {
	r.Listener.(*listener).SetDeadline(deadline)
	return r.Accept()
}

func isClosed(c net.Conn) bool {
	c.SetReadDeadline(time.Now().Add(time.Millisecond))
	_, err := c.Read(make([]byte, 1))
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe)
}

const (
	version2 = "\r\n\r\n\x00\r\nQUIT\n"
	from2    = "\x00\x0c\x0a\x02\x00\x07\x0a\x00\x00\x01\x00\x05\x1c\xfc" // 10.2.0.7:5 to 10.0.0.1:7420
	from1    = "PROXY TCP4 10.2.0.7 10.0.0.1 5 7420\r\n"
	balancer = "10.9.0.1"
)

func TestWhoIsAccepted(t *testing.T) {
	for name, tt := range map[string]struct {
		host, sends     string
		client, refusal string
		reads           string // what the server gets, if it is not "hello"
	}{
		"allowed":            {host: "10.2.0.7", client: "10.2.0.7:1"},
		"on a dual stack":    {host: "::ffff:10.2.0.7", client: "10.2.0.7:1"},
		"not allowed":        {host: "10.3.0.7", refusal: "10.3.0.7:1: the address is not in the allow-list"},
		"header of stranger": {host: "10.3.0.7", sends: from1, refusal: "10.3.0.7:1: the address is not"},
		"header of a client": {host: "10.2.0.8", sends: from1, client: "10.2.0.8:1", reads: from1},
		"version 1":          {host: balancer, sends: from1, client: "10.2.0.7:5"},
		"version 2":          {host: balancer, sends: version2 + "\x21\x11" + from2, client: "10.2.0.7:5"},
		"IPv6": {host: balancer, sends: "PROXY TCP6 2001:db8::7 2001:db8::1 5 7420\r\n",
			client: "[2001:db8::7]:5"},
		"proxied stranger": {host: balancer, sends: "PROXY TCP4 10.3.0.7 10.0.0.1 5 7420\r\n",
			refusal: "10.3.0.7:5: the address is not"},
		"second header":  {host: balancer, sends: from1 + from1, client: "10.2.0.7:5", reads: from1},
		"no client":      {host: balancer, sends: "PROXY UNKNOWN\r\n", refusal: "10.9.0.1:1: the address is not"},
		"local":          {host: balancer, sends: version2 + "\x20\x11" + from2, refusal: "10.9.0.1:1: the address"},
		"UDP":            {host: balancer, sends: version2 + "\x21\x12" + from2, refusal: "names no TCP address"},
		"no header":      {host: balancer, refusal: "no valid PROXY header"},
		"truncated":      {host: balancer, sends: version2 + "\x21\x11\x00\x0c", refusal: "no valid PROXY header"},
		"huge":           {host: balancer, sends: version2 + "\x21\x11\xff\xff", refusal: "no valid PROXY header"},
		"endless header": {host: balancer, sends: "PROXY " + strings.Repeat("1", 200), refusal: "no valid PROXY"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, "10.2.0.0/16,2001:db8::/32", balancer, 4)
				defer r.Close()
				near := r.dial(tt.host, tt.sends+"he", "llo")
				defer near.Close()
				c, err := r.acceptBy(time.Now().Add(2 * headerWithin))
				if tt.refusal != "" {
					if err == nil || len(r.refusals) != 1 || !isClosed(near) {
						t.Fatalf("Accept returned %v, with %d refusals", err, len(r.refusals))
					}
					if got := <-r.refusals; !strings.Contains(got, tt.refusal) {
						t.Errorf("refused with %q", got)
					}
					return
				}
				if err != nil || c.RemoteAddr().String() != tt.client {
					t.Fatalf("accepted %v: %v", c, err)
				}
				time.Sleep(2 * headerWithin) // The deadline of the header must be gone.
				got := make([]byte, len(tt.reads+"hello"))
				if _, err := io.ReadFull(c, got); err != nil || string(got) != tt.reads+"hello" {
					t.Errorf("read %q: %v", got, err)
				}
			})
		})
	}
}

func TestSilentProxyHoldsUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", balancer, 3)
		defer r.Close()
		silent, slow := r.dial(balancer), r.dial(balancer, version2[:5])
		r.dial(balancer, from1)
		r.dial("10.2.0.8")
		for range 2 {
			if _, err := r.acceptBy(time.Now().Add(time.Millisecond)); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		r.dial(balancer)
		if crowded := r.dial(balancer); !isClosed(crowded) || !strings.Contains(<-r.refusals, "too many") {
			t.Error("more connections wait than the lobby has places")
		}
		if isClosed(silent) || isClosed(slow) {
			t.Error("a connection was closed before its time")
		}
		time.Sleep(headerWithin)
		if !isClosed(silent) || !isClosed(slow) {
			t.Error("a connection may wait for ever")
		}
	})
}

func TestHealthCheckIsNoRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "10.2.0.0/16", balancer, 4)
		defer r.Close()
		r.dial(balancer).Close()
		if _, err := r.acceptBy(time.Now().Add(time.Minute)); err == nil || len(r.refusals) > 0 {
			t.Errorf("Accept returned %v, with %d refusals", err, len(r.refusals))
		}
	})
}

// A node lends its listeners while it takes a snapshot, and takes them back with a deadline.
func TestDeadlineInterruptsAccept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "10.2.0.0/16", "", 4)
		defer r.Close()
		time.AfterFunc(time.Second, func() { r.Listener.(*listener).SetDeadline(time.Unix(1, 0)) })
		if _, err := r.Accept(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal(err)
		}
		r.dial("10.2.0.7")
		if _, err := r.acceptBy(time.Time{}); err != nil {
			t.Fatal(err)
		}
	})
}

func TestCloseEndsWaitingConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", balancer, 4)
		waiting, began := []net.Conn{r.dial(balancer), r.dial(balancer, from1), r.dial("10.2.0.7")}, time.Now()
		r.Close()
		if _, err := r.Accept(); !errors.Is(err, net.ErrClosed) || time.Since(began) > 0 {
			t.Errorf("Accept returned %v after %v", err, time.Since(began))
		}
		for i, c := range waiting {
			if !isClosed(c) {
				t.Errorf("connection %d is open", i)
			}
		}
	})
}
