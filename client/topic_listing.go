package client

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/wire"
)

// subscriberList is what the nodes say about a topic. Calls share it, so it must not be changed.
type subscriberList struct {
	names  []string // of the mailboxes, sorted
	byName map[string]listedMailbox
	began  time.Time // when the client asked for it
}

type listedMailbox struct {
	id    [16]byte
	owner string
}

// listSubscribers returns the mailboxes that match a topic, and to which the client may send. Concurrent calls share
// listings, but each takes only one that began after it did, so that it misses no mailbox.
func (c *Client) listSubscribers(ctx context.Context, topic string) (list subscriberList, err error) {
	if wire.CheckPattern(topic) != nil {
		return list, badPattern()
	}
	fetch := func(ctx context.Context) (subscriberList, error) {
		began := c.now()
		list, err := fetchSubscribers(ctx, c.transport, topic)
		list.began = began
		return list, err
	}
	err = c.retry(ctx, func(ctx context.Context) (err error) {
		list, err = c.topics.Fresh(ctx, c.transport, topic, fetch)
		return err
	})
	return list, err
}

// explainEmptyTopic returns the error of a topic that no mailbox matches.
func (c *Client) explainEmptyTopic(topic string) error {
	e := errs.New(CodeNotFound, nil, "the topic has no subscriber: no mailbox that you may send to matches it")
	e.Hint = advice.ForEmptyTopic(c.Principal(), topic, false)
	return e
}

// fetchSubscribers asks a node for all pages of a topic's mailboxes. It does not repeat a request that has failed.
func fetchSubscribers(ctx context.Context, nodes *transport.Transport, topic string) (subscriberList, error) {
	list := subscriberList{byName: map[string]listedMailbox{}}
	for after := ""; ; {
		page, err := fetchTopicPage(ctx, nodes, topic, after)
		if err != nil {
			return subscriberList{}, err
		}
		for _, item := range page.Items {
			// A title is for a mailbox, so a node must not be able to bring in a mailbox of another topic.
			if _, listed := list.byName[item.Name]; !listed && wire.Matches(topic, item.Name) {
				list.names = append(list.names, item.Name)
				list.byName[item.Name] = listedMailbox{item.ID, item.Owner}
			}
		}
		if len(list.names) > wire.FanoutMailboxes {
			e := errs.New(CodeTooLarge, nil, "more than %d mailboxes match the topic", wire.FanoutMailboxes)
			e.Hint = "Publish to narrower patterns, one after another"
			return subscriberList{}, e
		}
		if page.Next <= after {
			slices.Sort(list.names)
			return list, nil
		}
		after = page.Next
	}
}

// fetchTopicPage asks a node for a page of the mailboxes that match a topic, and to which the client may send.
func fetchTopicPage(ctx context.Context, nodes *transport.Transport, topic, after string,
) (page wire.MailboxListReply, err error) {
	conn, err := nodes.AnyNode(ctx)
	if err != nil {
		return page, err
	}
	m := &wire.MailboxList{Prefix: topic[:strings.IndexAny(topic+">", "*>")], After: after, Limit: wire.PageItems}
	m.SetTopic(topic)
	err = conn.RoundTrip(ctx, m, &page)
	return page, err
}
