package push

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// A guard decides which addresses may get plaintext. It holds the ranges of --push-allow.
type guard []netip.Prefix

// check returns an error unless ip is a loopback address, or is in an allowed range and is reached with TLS.
func (g guard) check(ip netip.Addr, withTLS bool) error {
	ip = ip.Unmap()
	switch {
	case ip.IsLoopback():
		return nil
	case !ip.IsValid() || ip.WithZone("").IsUnspecified() || ip.IsMulticast():
		return fmt.Errorf("%v is not the address of a host: for this host, use 127.0.0.1", ip)
	case !withTLS:
		return fmt.Errorf("%v is not a loopback address, so the URL must begin with https://", ip)
	case !slices.ContainsFunc(g, func(allowed netip.Prefix) bool { return allowed.Contains(ip.WithZone("")) }):
		return fmt.Errorf("%v is not a loopback address: if it is the webhook's, add it with --push-allow", ip)
	}
	return nil
}

// parseRange reads a range in CIDR notation, or one address.
func parseRange(text string) (netip.Prefix, error) {
	if ip, err := netip.ParseAddr(text); err == nil {
		text = fmt.Sprintf("%s/%d", text, ip.BitLen())
	}
	r, err := netip.ParsePrefix(text)
	if err == nil && r.Addr().Is4In6() {
		err = errors.New("an IPv4 range in IPv6 notation would match nothing")
	}
	return r, err
}

func isLocalhost(host string) bool { return strings.EqualFold(host, "localhost") }
