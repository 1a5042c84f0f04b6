// Package peerrpc defines the requests that nodes send each other outside Raft, and routes them to their handlers. It
// knows neither how the bytes travel nor what a handler does.
//
// A [Call] is one value with the fields of a request and of its reply. The caller fills in the request and passes the
// value to [Client.Call]. On the other node, a [Table] decodes it and passes it to a handler, which fills in the reply.
//
//	request  u8 version 1, u8 operation, the fields of the request
//	reply    the fields of the reply
//
// To add a request, declare a type with an unused operation number, and add its handler to the table in
// broker/node/peer_requests.go. A node refuses an operation that it does not know, so a caller must either accept that
// or wait for a feature level. Released encodings never change. docs/internals/node-formats.md specifies them, and
// testdata/vectors.txt has an example of each.
//
// Two requests contain another one, which has its own operation numbers and its own table: [Loan] and [GroupQuestion].
package peerrpc

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/raftlog"
)

const version = 1

var (
	// ErrMalformed means that a request or a reply is invalid, or is unknown to this version.
	ErrMalformed = errors.New("malformed or unsupported message from another node")
	// ErrRefused means that a node cannot serve a request. A remote caller gets it for every error of a handler.
	ErrRefused = raftlog.ErrNotFound
)

// Op is the number of an operation within one [Table].
type Op uint8

// Request is a message that a [Table] can route.
type Request interface {
	Op() Op
	RequestFields(*Fields)
}

// Call is a request together with its reply. After an error, the fields of the reply have no meaning.
type Call interface {
	Request
	ReplyFields(*Fields)
}

// AppendRequest appends the operation and the fields of a request, which is the form that [Table.Decode] reads.
func AppendRequest(dst []byte, r Request) []byte {
	return Encode(append(dst, byte(r.Op())), r.RequestFields)
}

// EncodeRequest returns a request as it travels between nodes, which is the form that [Table.Serve] reads.
func EncodeRequest(r Request) []byte { return AppendRequest([]byte{version}, r) }

// Transport sends an encoded request to another node, and returns the encoded reply.
type Transport func(ctx context.Context, node string, request []byte) ([]byte, error)

// Call sends the request of a call to another node, and fills in the reply. It adds no timeout.
func (send Transport) Call(ctx context.Context, node string, call Call) error {
	reply, err := send(ctx, node, EncodeRequest(call))
	if err != nil {
		return err
	}
	return Decode(reply, call.ReplyFields)
}

// Client sends requests on behalf of one node. It is safe for concurrent use.
type Client struct {
	Self    string        // the name of this node
	Local   Table[string] // this node's handlers, which get the name of the calling node
	Remote  Transport
	Timeout time.Duration
	// Reachable reports whether another node is connected. A call to a node that is not may take the whole timeout.
	Reachable func(node string) bool
}

// Call sends a request that can be answered at once to any node, including this one, and fills in the reply. For a
// request that may take longer than the timeout, use the Call method of c.Remote.
func (c *Client) Call(ctx context.Context, node string, call Call) error {
	return Transport(c.sendRequest).Call(ctx, node, call)
}

// sendRequest serves a request for this node directly, and sends any other one with the client's timeout.
func (c *Client) sendRequest(ctx context.Context, node string, request []byte) ([]byte, error) {
	if node == c.Self {
		return c.Local.Serve(node, request)
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return c.Remote(ctx, node, request)
}
