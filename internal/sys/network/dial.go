package network

import (
	"context"
	"net"
	"net/netip"
	"time"
)

const (
	// LookupTimeout limits a name lookup. A resolver usually waits five seconds for a silent name server before it asks
	// the next one, and does so again for each search domain.
	LookupTimeout = 30 * time.Second
	// ConnectTimeout limits connecting to one IP address.
	ConnectTimeout = 5 * time.Second
	// nextAddressAfter is how long an IP address may be silent before the next one of the same name is tried as well.
	nextAddressAfter = 300 * time.Millisecond
)

// Dial opens a TCP connection. It limits the lookup and the connection separately, so the caller's limit for a
// handshake should begin when Dial returns. The connection sends keep-alive probes after 15 seconds of silence.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	return DialWithin(ctx, address, ConnectTimeout)
}

// DialWithin is [Dial] with another limit than [ConnectTimeout].
func DialWithin(ctx context.Context, address string, limit time.Duration) (net.Conn, error) {
	finding, cancel := context.WithTimeout(ctx, LookupTimeout)
	defer cancel()
	address, err := redirect(finding, address)
	if err != nil {
		return nil, err
	}
	return dial(ctx, "", address, limit)
}

// DialFrom is [Dial] for a node, which passes one of its own addresses. A simulated network learns from that address
// which host dials. On a real network, the operating system chooses the source address.
func DialFrom(ctx context.Context, own, address string) (net.Conn, error) {
	return dial(ctx, own, address, ConnectTimeout)
}

// DialContext is [Dial] with the signature that an HTTP transport expects.
func DialContext(ctx context.Context, _, address string) (net.Conn, error) { return Dial(ctx, address) }

func dial(ctx context.Context, own, address string, limit time.Duration) (net.Conn, error) {
	if s := simulation(address); s != nil {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		return s.Dial(ctx, own, address)
	}
	tcp := net.Dialer{Control: unpaced, Timeout: limit}
	return dialer{net.DefaultResolver.LookupIPAddr, tcp.DialContext}.dial(ctx, address)
}

// A dialer looks a name up, and connects to the first of its addresses that answers.
type dialer struct {
	lookUp  func(ctx context.Context, host string) ([]net.IPAddr, error)
	connect func(ctx context.Context, network, address string) (net.Conn, error)
}

func (d dialer) dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address) // connect reports a malformed address.
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return d.connect(ctx, "tcp", address)
	}
	looking, cancel := context.WithTimeout(ctx, LookupTimeout)
	defer cancel()
	ips, err := d.lookUp(looking, host)
	if err == nil && len(ips) == 0 {
		err = &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return d.connectAny(ctx, ips, port)
}

// connectAny returns the first connection that opens, or else the error of the first address. The attempts overlap,
// because a name may still list hosts that are gone.
func (d dialer) connectAny(ctx context.Context, ips []net.IPAddr, port string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	opened, failed, returned := make(chan net.Conn), make(chan struct{}, len(ips)), make(chan struct{})
	defer close(returned)
	failures := make([]error, len(ips))
	try := func(i int) {
		conn, err := d.connect(ctx, "tcp", net.JoinHostPort(ips[i].String(), port))
		if err != nil {
			failures[i] = err
			failed <- struct{}{}
			return
		}
		select {
		case opened <- conn:
		case <-returned:
			conn.Close()
		}
	}
	for begun, ended := 0, 0; ended < len(ips); {
		var next <-chan time.Time
		if begun < len(ips) {
			go try(begun)
			begun++
			next = time.After(nextAddressAfter)
		}
		select {
		case conn := <-opened:
			return conn, nil
		case <-failed:
			ended++
		case <-next:
		}
	}
	return nil, failures[0]
}
