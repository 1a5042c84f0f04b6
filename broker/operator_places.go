package broker

import (
	"net"
	"net/http"

	"github.com/sealmq/sealmq/internal/sys/share"
)

// operatorPlaces bounds the connections of the operator listener that have made a request, and also those that have
// not. The two do not compete, so a stranger cannot end an operator's connection.
const operatorPlaces = 128

// limitConnections returns the [http.Server.ConnState] hook that bounds the connections of the operator listener. A
// connection counts in strangers until its first request, and in known afterwards.
func limitConnections(strangers, known *share.Lobby) func(net.Conn, http.ConnState) {
	return func(c net.Conn, state http.ConnState) {
		if secure, ok := c.(interface{ NetConn() net.Conn }); ok {
			c = secure.NetConn() // closing TLS writes, which may block
		}
		switch state {
		case http.StateNew:
			strangers.Enter(c)
		case http.StateActive:
			strangers.Leave(c)
			known.Enter(c)
		case http.StateClosed, http.StateHijacked:
			strangers.Leave(c)
			known.Leave(c)
		}
	}
}
