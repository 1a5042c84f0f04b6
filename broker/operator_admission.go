package broker

import (
	"net"
	"net/http"

	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/internal/pki"
)

// isFromThisHost reports whether a connection has come through the loopback interface.
func isFromThisHost(c net.Conn) bool {
	local, _ := c.LocalAddr().(*net.TCPAddr)
	remote, _ := c.RemoteAddr().(*net.TCPAddr)
	return local != nil && remote != nil && (remote.IP.IsLoopback() || remote.IP.Equal(local.IP))
}

// authorizeByRole wraps a handler with the access rules of the operator listener. Anybody who has passed the handshake
// may read the probes, monitors may also read the metrics, and operators may read everything. Blocked certificates are
// refused.
func (b *Broker) authorizeByRole(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		probe, metrics := r.URL.Path == "/livez" || r.URL.Path == "/readyz", r.URL.Path == "/metrics"
		name, err := pki.PeerName(*r.TLS)
		anonymous := err != nil
		knowsBlocks := b.serving.Load() // A node that is copying a snapshot has no rows yet.
		switch {
		case anonymous && !probe:
			http.Error(w, "a client certificate is required except for /livez and /readyz; create one for metrics "+
				"with: sealmq id new NAME --monitor", http.StatusForbidden)
		case !anonymous && knowsBlocks && server.Blocked(b.node.Control().Grants(), *r.TLS, r.RemoteAddr):
			http.Error(w, "this "+string(name.Role)+" is blocked, or is at a forbidden address", http.StatusForbidden)
		case probe, metrics:
			next.ServeHTTP(w, r)
		case name.Role != pki.Human:
			http.Error(w, "a monitor can only read /metrics, /livez and /readyz", http.StatusForbidden)
		case !knowsBlocks:
			http.Error(w, "the node is starting", http.StatusServiceUnavailable)
		default:
			next.ServeHTTP(w, r)
		}
	})
}
