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
	return names.New(directoryHost{c}, names.Config{
		Pins: &c.opts.Pins.store, KnownOnly: c.opts.KnownOnly, HasKey: c.self.HasKey,
	})
}

func (h directoryHost) Now() time.Time { return h.c.now() }

func (h directoryHost) Identity() *envelope.Identity { return h.c.identity() }

func (h directoryHost) Membership() (*org.Membership, *Error) {
	return h.c.opts.certificate.RequiredMembership()
}

func (h directoryHost) Scopes() []names.Scope { return h.c.opts.presentScopes() }

// FetchStatements lets concurrent callers share requests: every publish asks about each subscriber that it skips.
func (h directoryHost) FetchStatements(ctx context.Context, name, mailbox string) (statements [][]byte, err error) {
	nodes := h.c.transport
	fetch := func(ctx context.Context) ([][]byte, error) {
		conn, err := nodes.LeaderOf(ctx, transport.ControlGroup)
		if err != nil {
			return nil, err
		}
		var reply wire.StatementListReply
		err = conn.RoundTrip(ctx, &wire.StatementList{Name: name, Mailbox: mailbox}, &reply)
		nodes.NoteRoute(transport.ControlGroup, conn, err)
		return reply.Statements, err
	}
	err = h.c.retry(ctx, func(ctx context.Context) (err error) {
		statements, err = h.c.statements.Fresh(ctx, nodes, [2]string{name, mailbox}, fetch)
		return err
	})
	return statements, err
}
