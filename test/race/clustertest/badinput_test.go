package clustertest

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/network"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// TestPlainText checks that a client that speaks HTTP is told in HTTP what the port is for, and that any other client
// without TLS gets no answer.
func TestPlainText(t *testing.T) {
	c := Common.Get(t)
	unharmed := Bystander(t, c)
	for text, want := range map[string]string{
		"GET / HTTP/1.1\r\nHost: x\r\n\r\n":      "HTTP/1.0 400 Bad Request\r\n",
		"POST /send HTTP/1.1\r\nHost: x\r\n\r\n": "HTTP/1.0 400 Bad Request\r\n",
		"PROXY TCP4 1.2.3.4 1.2.3.4 1 2\r\n":     "", "SSH-2.0-x\r\n": "", "\x00\x00\x00\x05\x04\x00\x00\x00\x01": "",
	} {
		raw, err := network.Dial(t.Context(), c.Nodes["n1"].Client.Address)
		if err != nil {
			t.Fatal(err)
		}
		raw.Write([]byte(text))
		raw.SetReadDeadline(time.Now().Add(Patience))
		answer, err := io.ReadAll(raw)
		raw.Close()
		if e, ok := err.(net.Error); ok && e.Timeout() {
			t.Errorf("%q: the connection stays open", text)
		}
		if want == "" && len(answer) > 16 || !strings.HasPrefix(string(answer), want) ||
			strings.Contains(string(answer), "n1") {
			t.Errorf("%q was answered by %q", text, answer)
		}
	}
	unharmed()
}

// stranger returns a certificate of an authority that no node knows.
func stranger(t *testing.T, kind pki.Kind, cluster [16]byte, node bool) tls.Certificate {
	t.Helper()
	a, err := pki.CreateAuthority(kind, cluster)
	if err != nil {
		t.Fatal(err)
	}
	issue := func() (pki.Leaf, error) { return a.IssueService("you", 0) }
	if node {
		issue = func() (pki.Leaf, error) { return a.IssueNode("n2", nil, 0) }
	}
	leaf, err := issue()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(leaf.CertPEM, leaf.KeyPEM)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// CertificateOf returns the certificate that a node presents on one of its listeners.
func certificateOf(t *testing.T, of broker.TLSFiles) tls.Certificate {
	t.Helper()
	return Try(tls.X509KeyPair(Try(files.ReadFile(of.Cert)).In(t), Try(files.ReadFile(of.Key)).In(t))).In(t)
}

// TestClientPortAdmits checks that the client listener admits only services and operators of this cluster, with valid
// certificates, over TLS 1.3, and only if they name the protocol.
func TestClientPortAdmits(t *testing.T) {
	c := Common.Get(t)
	unharmed := Bystander(t, c)
	node := c.Nodes["n2"]
	expired, err := c.Issue("late", time.Nanosecond)
	if err != nil {
		t.Fatal(err)
	}
	you := func(change func(*tls.Config)) *tls.Config {
		o := c.TLSConfig(c.Certificate(t, "you"))
		change(o)
		return o
	}
	for _, x := range []struct {
		name   string
		config *tls.Config
		alert  string
	}{
		{"no certificate", c.TLSConfig(), "certificate required"},
		{"unknown authority", c.TLSConfig(stranger(t, pki.Client, c.ID, false)), ""},
		{"another cluster", c.TLSConfig(stranger(t, pki.Client, Random16(), false)), ""},
		{"a node, as to nodes", c.TLSConfig(certificateOf(t, node.Peer.TLS)), ""},
		{"a node, as to clients", c.TLSConfig(certificateOf(t, node.Client.TLS)), "bad certificate"},
		{"a node, as to operators", c.TLSConfig(certificateOf(t, node.Operator.TLS)), "bad certificate"},
		{"expired", c.TLSConfig(expired), "expired"},
		{"TLS 1.2", you(func(o *tls.Config) { o.MinVersion, o.MaxVersion = 0, tls.VersionTLS12 }), "protocol version"},
		{"another protocol", you(func(o *tls.Config) { o.NextProtos = []string{"h2"} }), "no application protocol"},
		{"no protocol", you(func(o *tls.Config) { o.NextProtos = nil }), ""},
	} {
		refusesHandshake(t, x.name, c.Nodes["n1"].Client.Address, x.config, x.alert)
	}
	unharmed()
	// The logs do not say who was refused: names are not logged unless asked for.
	for _, name := range []string{"svc/", "/node/", "operator/looker"} {
		if strings.Contains(c.Logs.String(), name) {
			t.Errorf("the log says %q", name)
		}
	}
}

// TestPeerPortAdmits checks that the peer listener admits only nodes of this cluster, and refuses others before a byte
// of the peer protocol is read.
func TestPeerPortAdmits(t *testing.T) {
	c := Common.Get(t)
	unharmed := Bystander(t, c)
	as := func(cert tls.Certificate, protocol string) *tls.Config {
		o := c.TLSConfig(cert)
		o.NextProtos, o.InsecureSkipVerify = []string{protocol}, true
		return o
	}
	const peers = "sealmq-peer/1"
	node := certificateOf(t, c.Nodes["n2"].Peer.TLS)
	for _, x := range []struct {
		name   string
		config *tls.Config
		alert  string
	}{
		{"a client", as(c.Certificate(t, "you"), peers), ""},
		{"an operator", as(c.Certificate(t, "operator/admin"), peers), ""},
		{"a node of another cluster", as(stranger(t, pki.Peer, Random16(), true), peers), ""},
		{"a node of an unknown authority", as(stranger(t, pki.Peer, c.ID, true), peers), ""},
		{"a node, as to clients", as(certificateOf(t, c.Nodes["n2"].Client.TLS), peers), ""},
		{"a node with the protocol of clients", as(node, wire.ALPN), "no application protocol"},
		// This one is a node, but does not speak the peer protocol.
		{"a node with a hello of clients", as(node, peers), ""},
	} {
		refusesHandshake(t, x.name, c.Nodes["n1"].Peer.Address, x.config, x.alert)
	}
	unharmed()
}

// refusesHandshake fails the test unless a connection ends with an error whose text has alert in it.
func refusesHandshake(t *testing.T, name, address string, config *tls.Config, alert string) {
	t.Helper()
	err := firstError(address, config)
	if err == nil || !strings.Contains(err.Error(), alert) {
		t.Errorf("%s: %v, not %q", name, err, alert)
	}
	if e, ok := err.(net.Error); ok && e.Timeout() {
		t.Errorf("%s: the connection stays open", name)
	}
}

// firstError dials, sends a hello and returns the first error.
func firstError(address string, config *tls.Config) error {
	raw, err := DialTLS(address, config)
	if err != nil {
		return err
	}
	defer raw.Close()
	raw.SetDeadline(time.Now().Add(Patience))
	// With TLS 1.3, a client learns that it was refused only when it reads.
	raw.Write(wire.AppendFrame(nil, 1, NewHello()))
	_, err = raw.Read(make([]byte, 1))
	return err
}

func TestHelloIsRefused(t *testing.T) {
	c := Common.Get(t)
	unharmed := Bystander(t, c)
	hello := func(change func(*wire.Hello)) []byte {
		h := c.Hello()
		change(h)
		return wire.AppendFrame(nil, 7, h)
	}
	long := func(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }
	for _, x := range []struct {
		name    string
		bytes   []byte
		request uint32
		code    wire.Code
	}{
		{"newer versions", hello(func(h *wire.Hello) { h.MinVersion, h.MaxVersion = 2, 255 }), 7,
			wire.CodeUnsupportedVersion},
		{"0.4.0", hello(func(h *wire.Hello) { h.Capabilities &^= wire.ClientLongTTL }), 7, wire.CodeUnsupportedVersion},
		{"0.1.0", hello(func(h *wire.Hello) { h.Capabilities = 0 }), 7, wire.CodeUnsupportedVersion},
		{"version 0", hello(func(h *wire.Hello) { h.MinVersion = 0 }), 0, wire.CodeBadRequest},
		{"another cluster", hello(func(h *wire.Hello) { h.Cluster[0]++ }), 7, wire.CodeWrongCluster},
		{"no magic", append([]byte{0, 0, 0, 40, 1, 0, 0, 0, 7}, make([]byte, 35)...), 0, wire.CodeBadRequest},
		{"critical option", hello(func(h *wire.Hello) { h.Options = wire.Options{{Tag: 0x81, Value: nil}} }), 0,
			wire.CodeUnsupported},
		{"text of control characters", hello(func(h *wire.Hello) { h.Client = "\x1b[2J" }), 0, wire.CodeBadRequest},
		{"a request before it", wire.AppendFrame(nil, 1, &wire.Ping{}), 0, wire.CodeUnauthenticated},
		{"an unknown request before it", []byte{0, 0, 0, 5, 200, 0, 0, 0, 1}, 0, wire.CodeUnauthenticated},
		{"length 0", long(0), 0, wire.CodeBadRequest},
		{"length 4", long(4), 0, wire.CodeBadRequest},
		{"length above that of a hello", long(wire.PreAuthFrameBytes + 1), 0, wire.CodeTooLarge},
		{"length 2^31", long(1 << 31), 0, wire.CodeTooLarge},
		{"length 2^32-1", long(1<<32 - 1), 0, wire.CodeTooLarge},
		{"HTTP inside TLS", []byte("GET / HTTP/1.1\r\n\r\n"), 0, wire.CodeTooLarge},
	} {
		conn := NewConn(t, c.Handshake(t, "n1", c.Certificate(t, "you")))
		conn.Write(x.bytes)
		f, err := conn.Read()
		if err != nil {
			t.Errorf("%s: %v", x.name, err)
			continue
		}
		no := Refused(t, f.Message, x.code)
		versions := uint8(0) // only told if another version would help
		if x.code == wire.CodeUnsupportedVersion {
			versions = 1
		}
		if f.Request != x.request || no.MinVersion != versions || no.MaxVersion != versions {
			t.Errorf("%s: under request %d %+v", x.name, f.Request, no)
		}
		if last, err := conn.Ended(); last != nil || !IsEnd(err) {
			t.Errorf("%s: then came %v, %v", x.name, last, err)
		}
		conn.Close()
	}
	unharmed()
}

func TestFramesThatEndTheConnection(t *testing.T) {
	c := Common.Get(t)
	unharmed := Bystander(t, c)
	box := wire.MailboxRef{ID: Random16()}
	waiting := Pull(c.Owned(t, "closer", "closer.box"))
	waiting.WaitMillis = 60_000
	whole := wire.AppendFrame(nil, 9, &wire.Ack{Mailbox: box, Seqs: Ranges(1)})
	trailing := append(append([]byte(nil), whole...), 0)
	binary.BigEndian.PutUint32(trailing, uint32(len(trailing)-4))
	short := append([]byte(nil), whole[:len(whole)-1]...)
	binary.BigEndian.PutUint32(short, uint32(len(short)-4))
	for _, x := range []struct {
		name  string
		bytes []byte
		code  wire.Code
	}{
		{"a second hello", wire.AppendFrame(nil, 9, NewHello()), wire.CodeBadRequest},
		{"a node's message", wire.AppendFrame(nil, 9, &wire.Done{}), wire.CodeBadRequest},
		{"request 0", wire.AppendFrame(nil, 0, &wire.Ping{}), wire.CodeBadRequest},
		{"an open request again", append(wire.AppendFrame(nil, 9, waiting), wire.AppendFrame(nil, 9,
			&wire.Ping{})...), wire.CodeBadRequest},
		{"an open subscription again", append(wire.AppendFrame(nil, 9, Subscribe(waiting.Mailbox)),
			wire.AppendFrame(nil, 9, Subscribe(waiting.Mailbox))...), wire.CodeBadRequest},
		{"above the limit", binary.BigEndian.AppendUint32(nil, wire.FrameBytes+1), wire.CodeTooLarge},
		{"a byte too many", trailing, wire.CodeBadRequest},
		{"a byte too few", short, wire.CodeBadRequest},
	} {
		conn := c.Leading(t, "closer", "closer.box")
		conn.Write(x.bytes)
		last, err := conn.Ended()
		f, ok := last.(*wire.Failure)
		if !ok || f.Code != x.code || !IsEnd(err) {
			t.Errorf("%s: last came %+v, %v; not %v", x.name, last, err, x.code)
		}
	}
	unharmed()
}

func TestSilentStrangersAreClosed(t *testing.T) { Simulate(t, testSilentStrangersAreClosed) }

func testSilentStrangersAreClosed(t *testing.T) {
	c := StartCommon(t)
	address := c.Nodes["n1"].Client.Address
	closed := make(chan string)
	began := time.Now()
	watch := func(name string, raw net.Conn) {
		raw.SetReadDeadline(time.Now().Add(Patience))
		_, err := io.ReadAll(raw)
		raw.Close()
		if e, ok := err.(net.Error); ok && e.Timeout() {
			name += " stays open"
		} else {
			name = ""
		}
		closed <- name
	}
	for range 100 {
		raw, err := network.Dial(t.Context(), address)
		if err != nil {
			t.Fatal(err)
		}
		go watch("a connection without a handshake", raw)
	}
	raw, err := network.Dial(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	raw.Write([]byte{0x16, 3, 1, 0, 100, 1})
	go watch("half a handshake", raw)
	go watch("a connection without a hello", c.Handshake(t, "n1", c.Certificate(t, "you")))
	half := c.Handshake(t, "n1", c.Certificate(t, "you"))
	half.Write([]byte{0, 0, 31, 0, 1, 0, 0})
	go watch("half a hello", half)
	// Meanwhile, other clients are admitted.
	unharmed := Bystander(t, c)
	for range 103 {
		if name := <-closed; name != "" {
			t.Error(name)
		}
	}
	if took := time.Since(began); took < wire.PreAuthMillis*time.Millisecond {
		t.Errorf("they were closed after %v already", took)
	}
	unharmed()
}

func TestConnectionsAreLimited(t *testing.T) { Simulate(t, testConnectionsAreLimited) }

func testConnectionsAreLimited(t *testing.T) {
	c := StartCluster(t, 1, 1, func(o *broker.Options) { o.Connections = 2 })
	first, second := c.Dial(t, "n1", "a"), c.Dial(t, "n1", "b")
	third := NewConn(t, c.Handshake(t, "n1", c.Certificate(t, "c")))
	Refused(t, third.Call(NewHello()), wire.CodeOverloaded)
	if last, err := third.Ended(); last != nil || !IsEnd(err) {
		t.Errorf("then came %v, %v", last, err)
	}
	Expect[*wire.Pong](t, first.Call(&wire.Ping{}))
	second.Close()
	Eventually(t, "a place", func() bool {
		conn := NewConn(t, c.Handshake(t, "n1", c.Certificate(t, "c")))
		defer conn.Close()
		_, ok := conn.Call(NewHello()).(*wire.HelloReply)
		return ok
	})
}
