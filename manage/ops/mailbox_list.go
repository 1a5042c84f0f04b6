package ops

import (
	"context"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// remainderWithin is how long the working groups get to answer during an outage of others.
const remainderWithin = 3 * time.Second

// ListMailboxes returns one page of mailboxes. If only some mail groups answer, it returns their mailboxes and an
// error.
func ListMailboxes(ctx context.Context, e Env, c *client.Client, prefix, after string, limit int,
) (*api.MailboxList, error) {
	whole, cancel := context.WithTimeout(ctx, e.Timeout)
	defer cancel()
	boxes, more, err := Page(c.Mailboxes(whole, client.MailboxFilter{Prefix: prefix, After: after}), limit)
	page := client.PartialPage{Items: boxes}
	if more {
		page.Next = boxes[limit-1].Name
	}
	if err != nil && fail.Explain(err).Exit == fail.ExitUnreachable {
		remainder, cancel := context.WithTimeout(ctx, min(e.Timeout, remainderWithin))
		defer cancel()
		if left, failed := c.ReachableMailboxes(remainder, prefix, after, limit); failed == nil {
			page, err = left, nil
		}
	}
	if err != nil {
		return nil, err
	}
	d := &api.MailboxList{Kind: "MailboxList", Items: []api.Mailbox{}, Next: page.Next}
	for _, box := range page.Items {
		d.Items = append(d.Items, api.MailboxOf("", box))
	}
	d.MissingGroups = page.MissingGroups
	if len(d.MissingGroups) > 0 {
		return d, &fail.Error{Exit: fail.ExitUnreachable, Code: string(client.CodeUnavailable),
			Hint:    "as an operator: sealmq doctor",
			Message: fmt.Sprintf("the list lacks the mailboxes of the unreachable groups %v", d.MissingGroups)}
	}
	return d, nil
}
