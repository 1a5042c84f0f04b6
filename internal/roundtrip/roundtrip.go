// Package roundtrip makes one request on a connection that carries nothing else, as the renewal of certificates needs
// it. A client's ordinary connections have many requests in flight, and do not use it.
package roundtrip

import (
	"fmt"
	"io"

	"github.com/sealmq/sealmq/wire"
)

// Call writes a request to conn, and decodes the next frame of frames into reply. If the node has answered with a
// failure, Call returns that as refused. After an error, the connection must be closed.
func Call(conn io.Writer, frames *wire.FrameReader, request, reply wire.Message) (refused *wire.Failure, err error) {
	if _, err := conn.Write(wire.AppendFrame(nil, 1, request)); err != nil {
		return nil, err
	}
	typ, _, payload, err := frames.Next()
	switch {
	case err != nil:
		return nil, err
	case typ == reply.Type():
		return nil, reply.Decode(payload)
	case typ != wire.TypeFailure:
		return nil, fmt.Errorf("unexpected reply of type %v from the node", typ)
	}
	refused = new(wire.Failure)
	if err := refused.Decode(payload); err != nil {
		return nil, err
	}
	return refused, nil
}
