package firewall

import (
	"errors"
	"net"

	"github.com/sealmq/sealmq/internal/sys/share"
)

// limitedListener keeps its connections in a lobby for as long as they are open. When the lobby is full, a new
// connection displaces the oldest one of the busiest host, so that no host can shut the others out.
type limitedListener struct {
	net.Listener
	lobby *share.Lobby
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		inner, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if c := (&limitedConn{inner, l.lobby}); l.lobby.Enter(c) {
			return c, nil
		}
	}
}

type limitedConn struct {
	net.Conn
	lobby *share.Lobby
}

func (c *limitedConn) Close() error {
	c.lobby.Leave(c)
	return c.Conn.Close()
}

// CloseWrite lets net/http deliver its response to a client that is still sending an oversized request.
func (c *limitedConn) CloseWrite() error {
	if tcp, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}
