package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// tlsConfig is the client's whole TLS policy. VerifyConnection checks the name in the certificate, even if a session
// were resumed. The address that was dialled does not matter.
func (t *Transport) tlsConfig(node string) *tls.Config {
	protocols := []string{wire.ALPN}
	if t.Certificate.isPersonal() {
		protocols = append(protocols, wire.IssuedALPN)
	}
	return &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		CurvePreferences:            []tls.CurveID{tls.X25519MLKEM768, tls.SecP256r1MLKEM768},
		NextProtos:                  protocols,
		DynamicRecordSizingDisabled: true,
		InsecureSkipVerify:          true, // replaced by VerifyConnection
		VerifyConnection:            func(cs tls.ConnectionState) error { return t.verifyServer(cs, node, false) },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return t.Certificate.Get()
		},
	}
}

// verifyServer checks that the server's certificate is from the cluster's client authority and names the node, or any
// node of the cluster if that is AnyName. With anyDate, it may be out of date.
func (t *Transport) verifyServer(cs tls.ConnectionState, node string, anyDate bool) error {
	if len(cs.PeerCertificates) == 0 {
		return &certificateError{node, nil, errors.New("it presented no certificate")}
	}
	leaf := cs.PeerCertificates[0]
	above := x509.NewCertPool()
	for _, c := range cs.PeerCertificates[1:] {
		above.AddCert(c)
	}
	at := time.Now()
	if anyDate && at.After(leaf.NotAfter) {
		at = leaf.NotAfter
	} else if anyDate && at.Before(leaf.NotBefore) {
		at = leaf.NotBefore
	}
	_, err := leaf.Verify(x509.VerifyOptions{
		CurrentTime:   at,
		Roots:         t.Roots(),
		Intermediates: above,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	if err != nil {
		return &certificateError{node, leaf, err}
	}
	switch name := t.nodeIn(leaf); {
	case name == "":
		return &certificateError{node, leaf, fmt.Errorf("its certificate names %v", leaf.URIs)}
	case name != node && node != AnyName:
		return otherNodeError{name}
	}
	return nil
}

// nodeIn returns the node of the cluster that a certificate names, or "" if it names none.
func (t *Transport) nodeIn(leaf *x509.Certificate) string {
	if len(leaf.URIs) != 1 {
		return ""
	}
	uri := leaf.URIs[0]
	cluster, ok := strings.CutPrefix(uri.Host, "client.")
	name, isNode := strings.CutPrefix(uri.Path, "/node/")
	if !ok || uri.Scheme != "spiffe" || !isNode || t.Cluster != "" && cluster != t.Cluster {
		return ""
	}
	return name
}

// otherNodeError means that a certificate is that of another node of the cluster. The address may only be stale.
type otherNodeError struct{ node string }

func (e otherNodeError) Error() string { return "its certificate names node " + e.node }

// certificateError means that the other side could not prove that it is the node.
type certificateError struct {
	node string
	leaf *x509.Certificate // that it showed, or nil
	err  error
}

func (e *certificateError) Error() string {
	return fmt.Sprintf("cannot verify that the server is node %s: %v", describeNode(e.node), e.err)
}

func (e *certificateError) Unwrap() error { return e.err }

// tlsConn writes many TLS records with one system call.
type tlsConn struct {
	*tls.Conn
	gather *gatherConn
}

func (c *tlsConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if flushed := c.gather.flush(); err == nil {
		err = flushed
	}
	return n, err
}

// sendCloseNotify tells the other side that the connection ends on purpose. It gives up after farewellTimeout.
func (c *tlsConn) sendCloseNotify() {
	c.SetWriteDeadline(time.Now().Add(farewellTimeout))
	if c.CloseWrite() == nil {
		c.gather.flush()
	}
}

const farewellTimeout = 100 * time.Millisecond

// gatherConn collects the records that TLS writes until flush. Records that TLS writes on its own, such as the answer
// to a key update, leave with the next flush.
type gatherConn struct {
	net.Conn
	mu        sync.Mutex
	gathering bool
	buf       []byte
}

// gatherKeepBytes is the largest buffer that is kept between writes.
const gatherKeepBytes = 512 << 10

func (c *gatherConn) startGathering() {
	c.mu.Lock()
	c.gathering = true
	c.mu.Unlock()
}

func (c *gatherConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.gathering {
		return c.Conn.Write(b)
	}
	c.buf = append(c.buf, b...)
	return len(b), nil
}

func (c *gatherConn) flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.buf) == 0 {
		return nil
	}
	_, err := c.Conn.Write(c.buf)
	c.buf = c.buf[:0]
	if cap(c.buf) > gatherKeepBytes {
		c.buf = nil
	}
	return err
}

// Close closes the connection and drops whatever was not flushed.
func (c *gatherConn) Close() error { return c.Conn.Close() }

// isAlert reports whether err is a TLS alert, with which the other side refused the handshake.
func isAlert(err error) bool {
	_, ok := alertOf(err)
	return ok
}

// alertOf returns the number of the TLS alert with which the other side refused the handshake.
func alertOf(err error) (number uint64, ok bool) {
	var op *net.OpError
	if !errors.As(err, &op) || op.Op != "remote error" || op.Err == nil {
		return 0, false
	}
	// crypto/tls does not export the alert's type. Its value is the alert's number in the TLS protocol.
	if v := reflect.ValueOf(op.Err); v.Kind() == reflect.Uint8 {
		number = v.Uint()
	}
	return number, true
}
