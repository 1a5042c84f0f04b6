package client

import (
	"context"
	"sync"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// Handle identifies one leased message. Another process of the same principal can settle the message with it.
type Handle = wire.Handle

// ParseHandle parses the text of [Message.Handle].
func ParseHandle(text string) (Handle, error) {
	h, err := wire.ParseHandle(text)
	if err != nil {
		e := definite(CodeBadRequest, err, "the handle")
		e.Hint = "Copy the whole handle, from h1. to its end, as recv --ack=false printed it"
		return h, e
	}
	return h, nil
}

// AckHandles acknowledges messages by their handles. It returns a result for each, in the same order.
func (c *Client) AckHandles(ctx context.Context, handles ...string) []Result {
	c.acknowledgedHandles(handles)
	return c.settleHandles(ctx, verdict{kind: verdictAck}, handles)
}

// NackHandles gives back messages by their handles. It returns a result for each, in the same order.
func (c *Client) NackHandles(ctx context.Context, opts []NackOption, handles ...string) []Result {
	v := verdict{kind: verdictNack, nack: wire.NackRetry}
	for _, option := range opts {
		option(&v)
	}
	return c.settleHandles(ctx, v, handles)
}

// ExtendHandles extends leases by their handles; see [Message.Extend]. It returns a result for each, in the same order.
func (c *Client) ExtendHandles(ctx context.Context, d time.Duration, handles ...string) []Result {
	return c.settleHandles(ctx, verdict{kind: verdictExtend, leaseMillis: leaseMillis(d)}, handles)
}

func (c *Client) settleHandles(ctx context.Context, what verdict, handles []string) []Result {
	ctx, stop := withDeadline(ctx)
	defer stop()
	v := newVerdicts(len(handles))
	// Another process may have heard of a restore before this one.
	catchUp := sync.OnceValue(func() error { return c.retry(ctx, c.routes.refresh) })
	for i, text := range handles {
		h, err := ParseHandle(text)
		if err == nil && h.Incarnation > c.Incarnation() {
			err = catchUp()
		}
		switch {
		case err != nil:
			v.came(i, err)
		case h.Incarnation != c.Incarnation():
			v.came(i, definite(CodeLeaseLost, nil, "the cluster was restored since the message was leased"))
		default:
			c.settle(settleKey{h.Mailbox, h.Lease, what},
				settleOp{seq: h.Seq, then: func(err error) { v.came(i, err) }})
		}
	}
	results := make([]Result, len(handles))
	for i, err := range v.wait(ctx) {
		results[i] = Result{Name: handles[i], Err: err}
	}
	return results
}
