package client

import (
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/wire"
)

// rigOf returns nil unless the options name a cluster that package clienttest runs in this process.
func rigOf(o *Options) *rig.Rig {
	return rig.Of(slices.AppendSeq([]string{o.Cluster}, maps.Values(o.Nodes))...)
}

// now returns the time for leases, messages, sessions and keys, which a test can move. Timeouts and pauses go by
// [time.Now].
func (c *Client) now() time.Time { return c.rig.Now() }

// inject makes the request whose frame begins at buf[start] fail, if a test has asked for that. A request that is not
// to be done gives way to a ping, so that its failure comes from the connection's reader like any other.
func (c *conn) inject(buf []byte, start int, request uint32, w waiter) ([]byte, waiter) {
	const typeAt = 4
	code, done := c.rig.Fault(c.hello.Principal, buf[start+typeAt])
	if code == 0 {
		return buf, w
	}
	if !done {
		buf = wire.AppendFrame(buf[:start], request, &wire.Ping{})
	}
	return buf, injected{w, wire.Code(code)}
}

// injected gives a waiter a failure in place of its answer.
type injected struct {
	to   waiter
	code wire.Code
}

func (injected) subscribed() bool { return false }

func (i injected) answer(c *conn, t wire.Type, payload []byte, err error) {
	if err == nil {
		t, payload = wire.TypeFailure, (&wire.Failure{Code: i.code, Detail: "injected by the test"}).Append(nil)
	}
	i.to.answer(c, t, payload, err)
}
