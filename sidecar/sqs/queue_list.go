package sqs

import (
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sqsgroup"
	"github.com/sealmq/sealmq/wire"
)

// maxListed is the largest page of queues.
const maxListed = 1000

// paging has the parameters that select a page of queues.
type paging struct {
	MaxResults *int
	NextToken  string
}

type listQueuesInput struct {
	QueueNamePrefix string
	paging
}

type listQueuesOutput struct {
	QueueURLs []string `json:"QueueUrls,omitempty"`
	NextToken string   `json:",omitempty"`
}

func (c *call) listQueues(in *listQueuesInput) (*listQueuesOutput, error) {
	urls, next, err := c.page(in.paging, c.names.ranges(in.QueueNamePrefix), func(m *client.Mailbox) (string, error) {
		return c.names.listed(m.Name, in.QueueNamePrefix), nil
	})
	isWhole := in.NextToken == "" && next == "" && len(urls) < or(in.MaxResults, maxListed)
	if err == nil && isWhole {
		urls, err = c.addNamedQueue(urls, in.QueueNamePrefix)
	}
	return &listQueuesOutput{urls, next}, err
}

// addNamedQueue adds the queue with exactly this name to a listing, if GetQueueUrl would find it. A listing has only
// the mailboxes whose statistics the identity may see, and some senders look their queue up by listing its name.
func (c *call) addNamedQueue(urls []string, name string) ([]string, error) {
	a, isName := c.names.address(name)
	if name == "" || !isName || slices.Contains(urls, c.url(a.name)) {
		return urls, nil
	}
	switch _, err := c.describe(a.mailbox); {
	case err == nil:
		return slices.Insert(urls, 0, c.url(a.name)), nil
	case isOutage(err):
		return nil, err
	}
	return urls, nil
}

// ranges returns sorted and disjoint prefixes that cover the mailboxes of all queues whose names have a prefix.
func (n names) ranges(queuePrefix string) []string {
	stem, _, hasDot := strings.Cut(queuePrefix, ".")
	all := []string{n.prefix + lowered(stem)}
	for _, m := range n.mapped {
		all = append(all, m.prefix+lowered(stem))
	}
	if hasDot || n.prefix == "" {
		all = append(all, queuePrefix)
	}
	all = slices.DeleteFunc(all, func(prefix string) bool {
		return wire.CheckName(prefix) != nil && wire.CheckName(prefix+"q") != nil
	})
	slices.Sort(all)
	var disjoint []string
	for _, prefix := range all {
		if len(disjoint) == 0 || !strings.HasPrefix(prefix, disjoint[len(disjoint)-1]) {
			disjoint = append(disjoint, prefix)
		}
	}
	return disjoint
}

// listed returns the name under which ListQueues shows a mailbox, or "" if it does not match. If the sidecar has a
// prefix, only a queuePrefix with a dot selects by full names.
func (n names) listed(mailbox, queuePrefix string) string {
	short, ok := n.short(mailbox)
	switch {
	case ok && strings.HasPrefix(short, queuePrefix):
		return short
	case !isFullName(mailbox) || !strings.HasPrefix(mailbox, queuePrefix):
		return ""
	case strings.Contains(queuePrefix, "."), !ok && n.prefix == "":
		return mailbox
	case !ok && queuePrefix == "" && strings.HasPrefix(mailbox, n.prefix):
		return mailbox
	}
	return ""
}

type listSourcesInput struct {
	QueueURL string `json:"QueueUrl"`
	paging
}

type listSourcesOutput struct {
	QueueURLs []string `json:"queueUrls"`
	NextToken string   `json:",omitempty"`
}

func (c *call) listDeadLetterSourceQueues(in *listSourcesInput) (*listSourcesOutput, error) {
	a, err := c.locate(in.QueueURL)
	if err != nil {
		return nil, err
	}
	return c.listSources(a.mailbox, in.paging)
}

// listSources reads the labels of all mailboxes that have the same owner as a dead-letter queue.
func (c *call) listSources(mailbox string, p paging) (*listSourcesOutput, error) {
	target, err := c.describe(mailbox)
	if err != nil {
		return nil, err
	}
	urls, next, err := c.page(p, []string{""}, func(m *client.Mailbox) (string, error) {
		if m.Owner != target.Owner {
			return "", nil
		}
		labels, err := c.labels(m.Name)
		if err != nil && !errors.Is(err, client.CodeNotFound) {
			e := asAPIError(err)
			return "", e.kind.errorf("cannot read the labels of the mailbox %s: %s", m.Name, e.message)
		}
		if !strings.HasPrefix(labels[sqsgroup.RedriveLabel], mailbox+redriveSeparator) {
			return "", nil
		}
		return c.names.queue(m.Name), nil
	})
	return &listSourcesOutput{append([]string{}, urls...), next}, err
}

// page returns the URLs of one page of queues, in the order of their mailboxes. It passes the mailboxes that have one
// of the prefixes to choose, which returns the name of the queue, or "" to skip it.
func (c *call) page(p paging, prefixes []string, choose func(*client.Mailbox) (string, error),
) (urls []string, nextToken string, err error) {
	limit := maxListed
	if p.MaxResults != nil {
		if limit = *p.MaxResults; limit < 1 || limit > maxListed {
			return nil, "", errInvalidParameterValue.errorf("the parameter MaxResults must be from 1 to %d", maxListed)
		}
	}
	after, err := base64.RawURLEncoding.DecodeString(p.NextToken)
	if err != nil || p.NextToken != "" && wire.CheckName(string(after)) != nil {
		return nil, "", errInvalidParameterValue.errorf("the NextToken is not one that the sidecar has returned")
	}
	cl, ctx, stop := c.cluster()
	defer stop()
	var last string
	for _, prefix := range prefixes {
		for m, err := range cl.Mailboxes(ctx, client.MailboxFilter{Prefix: prefix, After: string(after)}) {
			var name string
			if err == nil {
				name, err = choose(&m)
			}
			switch {
			case err != nil:
				return nil, "", err
			case name == "":
			case len(urls) < limit:
				urls, last = append(urls, c.url(name)), m.Name
			case p.MaxResults == nil:
				return urls, "", nil
			default:
				return urls, base64.RawURLEncoding.EncodeToString([]byte(last)), nil
			}
		}
	}
	return urls, "", nil
}
