package firewall

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/ingress"
)

const forwardedFor = "X-Forwarded-For"

type addressKey struct{}

// Address returns the client's address as [Firewall.Guard] has found it, or else the address of the connection. An
// IPv4 address is never in IPv6 notation.
func Address(r *http.Request) netip.Addr {
	if client, ok := r.Context().Value(addressKey{}).(netip.Addr); ok {
		return client
	}
	return peer(r)
}

// Network returns the addresses that count as one client: an IPv4 address, or the /64 in which an IPv6 host can take
// any address.
func Network(address netip.Addr) netip.Prefix {
	address = address.Unmap()
	network, _ := address.Prefix(min(address.BitLen(), 64))
	return network
}

func peer(r *http.Request) netip.Addr { return parseAddress(r.RemoteAddr) }

// parseAddress parses an IP address, with or without a port. It returns the zero address for anything else.
func parseAddress(text string) netip.Addr {
	address, err := netip.ParseAddr(text)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text)
		address = withPort.Addr()
	}
	return address.Unmap().WithZone("")
}

// forwardedClient returns the client of a request from a proxy. Each proxy appends the address that it has seen, so the
// last entry that is not a proxy is the client, and the client may have written everything before it. If the header is
// missing or malformed, forwardedClient returns the proxy and false.
func forwardedClient(r *http.Request, proxies ingress.Ranges) (client netip.Addr, known bool) {
	for _, entry := range slices.Backward(strings.Split(strings.Join(r.Header.Values(forwardedFor), ","), ",")) {
		if client = parseAddress(strings.TrimSpace(entry)); !client.IsValid() {
			return peer(r), false
		}
		if !proxies.Contains(client) {
			break
		}
	}
	return client, true
}
