package liar

import (
	"bytes"
	"crypto/tls"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// link is a client's connection, for which the double has one to the real node.
type link struct {
	identity string
	client   net.Conn
	about    map[uint32]string // by request id; Node.mu guards it
	ended    chan struct{}
}

// Start starts a double on a free port.
func Start(config Config) (*Node, error) {
	n := &Node{Config: config, archive: newArchive(), links: map[*link]bool{}}
	own, err := n.loadCredentials("nodes/n1/tls")
	if err != nil {
		return nil, err
	}
	own.AllowClassical()
	if n.listener, err = tls.Listen("tcp", "127.0.0.1:0", own.Server(admitAll, wire.ALPN)); err != nil {
		return nil, err
	}
	go func() {
		for {
			conn, err := n.listener.Accept()
			if err != nil {
				return
			}
			go n.serve(conn.(*tls.Conn))
		}
	}()
	return n, nil
}

// Close stops listening. The connections end with their clients.
func (n *Node) Close() { n.listener.Close() }

// Disconnect closes the subject's connections, and waits until none of their frames is being handled.
func (n *Node) Disconnect() {
	n.mu.Lock()
	links := slices.Collect(maps.Keys(n.links))
	clear(n.links)
	n.mu.Unlock()
	for _, l := range links {
		l.client.Close()
		<-l.ended
	}
}

func admitAll(pki.Name) error { return nil }

func (n *Node) loadCredentials(dir string) (*pki.Credentials, error) {
	return pki.LoadCredentials(pki.Files{Cert: filepath.Join(n.Dir, dir, "client.crt"),
		Key: filepath.Join(n.Dir, dir, "client.key"), CAs: []string{filepath.Join(n.Dir, "client-ca.crt")}})
}

// serve relays a connection. After any failure it closes the connection, and the client opens another.
func (n *Node) serve(client *tls.Conn) {
	defer client.Close()
	if client.Handshake() != nil {
		return
	}
	name, err := pki.PeerName(client.ConnectionState())
	if err != nil {
		return
	}
	l := &link{name.Principal(), client, map[uint32]string{}, make(chan struct{})}
	defer close(l.ended)
	if l.identity == n.Subject {
		n.mu.Lock()
		n.links[l] = true
		n.mu.Unlock()
	}
	own, err := n.loadCredentials("id/" + l.identity)
	if err != nil {
		n.Fail(err)
		return
	}
	node, err := tls.Dial("tcp", "127.0.0.1:"+strconv.Itoa(n.Port), own.Client(admitAll, wire.ALPN))
	if err != nil {
		return
	}
	replied := make(chan struct{})
	go func() {
		defer close(replied)
		defer client.Close()
		relay(node, func(id uint32, m wire.Message) (net.Conn, wire.Message) { return client, n.takeReply(l, id, m) })
	}()
	relay(client, func(id uint32, m wire.Message) (net.Conn, wire.Message) {
		if reply := n.takeRequest(l, id, m); reply != nil {
			return client, reply
		}
		return node, m
	})
	node.Close()
	<-replied
}

// relay reads messages until one is malformed or a connection fails. For each, route says where to send what.
func relay(from net.Conn, route func(id uint32, m wire.Message) (net.Conn, wire.Message)) {
	frames := wire.NewFrameReader(from)
	frames.SetLimit(wire.FrameBytes)
	for {
		t, id, payload, err := frames.Next()
		if err != nil {
			return
		}
		m, err := wire.Decode(t, bytes.Clone(payload))
		if err != nil {
			return
		}
		to, m := route(id, m)
		if _, err := to.Write(wire.AppendFrame(nil, id, m)); err != nil {
			return
		}
	}
}
