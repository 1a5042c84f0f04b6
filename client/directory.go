package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// directoryHost implements [names.Host].
type directoryHost struct{ c *Client }

func newDirectory(c *Client) *names.Directory {
	return names.New(directoryHost{c}, names.Config{Pins: &c.opts.Pins.store, KnownOnly: c.opts.KnownOnly})
}

func (h directoryHost) Now() time.Time { return h.c.now() }

func (h directoryHost) Identity() *envelope.Identity { return h.c.identity() }

func (h directoryHost) Membership() (*org.Membership, error) {
	return h.c.opts.certificate.Membership()
}

func (h directoryHost) FindScope(name string) (key [32]byte, since time.Time, found bool) {
	if o := scopeOf(h.c.opts.organisations(), name); o != nil {
		return o.Key, o.Since, true
	}
	return key, since, false
}

func (h directoryHost) FetchStatements(ctx context.Context, name, mailbox string) ([][]byte, error) {
	var reply wire.StatementListReply
	err := h.c.toGroup(ctx, transport.ControlGroup, &wire.StatementList{Name: name, Mailbox: mailbox}, &reply)
	return reply.Statements, err
}
