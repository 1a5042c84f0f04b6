package client

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/envelope"
)

// Headers are named texts that travel with a message inside its seal, 1 KiB in all. Names are printable ASCII without
// spaces and '=', and case matters. Values are UTF-8.
//
// The methods are those of OpenTelemetry's TextMapCarrier; see [Options.Propagate].
type Headers map[string]string

// Get returns the value of a header, or "".
func (h Headers) Get(name string) string { return h[name] }

// Set sets a header.
func (h Headers) Set(name, value string) { h[name] = value }

// Keys returns the names in ascending order.
func (h Headers) Keys() []string { return slices.Sorted(maps.Keys(h)) }

// Header gives the message a header; see [Headers]. Of two with the same name, the later counts.
func Header(name, value string) SendOption {
	return func(p *Pending) { p.headers()[name] = value }
}

// WithHeaders is [Header] for each of h.
func WithHeaders(h Headers) SendOption {
	return func(p *Pending) { maps.Copy(p.headers(), h) }
}

func (p *Pending) headers() Headers {
	o := p.options()
	if o.headers == nil {
		o.headers = Headers{}
	}
	return o.headers
}

// propagate adds the headers of [Options.Propagate], the shortest first. It leaves out those that the message cannot
// have: they often come from the program's own callers, who must not be able to make a send fail.
func (c *Client) propagate(ctx context.Context, p *Pending) {
	more := Headers{}
	c.opts.Propagate(ctx, more)
	names := more.Keys()
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(len(more[a]), len(more[b])) })
	for _, name := range names {
		h := p.headers()
		if _, set := h[name]; set {
			continue
		}
		if h[name] = more[name]; envelope.CheckHeaders(h) != nil {
			delete(h, name)
		}
	}
}
