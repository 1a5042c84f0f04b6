package client

import (
	"context"
	"sync"

	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/wire"
)

// PartialPage is the result of [Client.ReachableMailboxes].
type PartialPage struct {
	Items         []Mailbox
	Next          string   // the after of the following page; empty on the last page
	MissingGroups []uint16 // the mail groups that have not answered
}

// ReachableMailboxes returns one page of [Client.Mailboxes], without the mail groups that do not answer before ctx
// ends. It fails only if no group answers. Use it to see what is left during an outage.
func (c *Client) ReachableMailboxes(ctx context.Context, prefix, after string, limit int) (p PartialPage, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return p, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	groups, err := c.transport.Groups(ctx)
	if err != nil {
		return p, err
	}
	limit = min(max(limit, 1), wire.PageItems)
	replies, failures := make([]wire.MailboxListReply, groups), make([]error, groups)
	var asked sync.WaitGroup
	for group := 1; group < groups; group++ {
		m := &wire.MailboxList{Prefix: prefix, After: after, Limit: uint32(limit), Group: uint16(group)}
		asked.Go(func() { failures[group] = c.callGroup(ctx, m.Group, m, &replies[group]) })
	}
	asked.Wait()
	var pages []wire.MailboxListReply
	for group := 1; group < groups; group++ {
		err = failures[group]
		if err != nil {
			p.MissingGroups = append(p.MissingGroups, uint16(group))
		} else {
			pages = append(pages, replies[group])
		}
	}
	if len(pages) == 0 {
		return PartialPage{}, err
	}
	p.Items, p.Next = mergePages(pages, limit)
	return p, nil
}
