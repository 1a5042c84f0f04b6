package push

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"time"

	"github.com/sealmq/sealmq/internal/sys/network"
)

// connectTimeout limits connecting to each address, and the TLS handshake.
const connectTimeout = 5 * time.Second

// A dialer opens every connection to a webhook. It resolves the host's name itself and dials only addresses that have
// passed the guard, so no later DNS answer can change where a connection goes.
type dialer struct {
	guard  guard
	roots  *x509.CertPool // nil for those of the system
	lookUp func(ctx context.Context, network, host string) ([]netip.Addr, error)
	dial   func(ctx context.Context, address string) (net.Conn, error)
}

// connect opens a connection to the host of u. For https, it also completes the TLS handshake.
func (d *dialer) connect(ctx context.Context, u *url.URL) (net.Conn, error) {
	addresses, err := d.resolve(ctx, u.Hostname())
	if err != nil {
		return nil, err
	}
	var failures []error
	for _, ip := range addresses {
		conn, err := d.connectTo(ctx, ip.Unmap(), u)
		if err == nil {
			return conn, nil
		}
		failures = append(failures, err)
	}
	return nil, errors.Join(failures...)
}

// resolve returns at least one address of a host.
func (d *dialer) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	if isLocalhost(host) {
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, network.LookupTimeout)
	defer cancel()
	addresses, err := d.lookUp(ctx, "ip", host)
	if err == nil && len(addresses) == 0 {
		err = fmt.Errorf("%s has no address", host)
	}
	return addresses, err
}

func (d *dialer) connectTo(ctx context.Context, ip netip.Addr, u *url.URL) (net.Conn, error) {
	withTLS := u.Scheme == "https"
	if err := d.guard.check(ip, withTLS); err != nil {
		return nil, err
	}
	dialling, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := d.dial(dialling, net.JoinHostPort(ip.String(), portOf(u)))
	if err != nil || !withTLS {
		return conn, err
	}
	shaking, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	secured := tls.Client(conn, &tls.Config{ServerName: u.Hostname(), RootCAs: d.roots, MinVersion: tls.VersionTLS12})
	if err := secured.HandshakeContext(shaking); err != nil {
		conn.Close()
		if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
			err = fmt.Errorf("%w: name the webhook's certificate authority with --push-ca", err)
		}
		return nil, fmt.Errorf("the TLS handshake with %v failed: %w", ip, err)
	}
	return secured, nil
}
