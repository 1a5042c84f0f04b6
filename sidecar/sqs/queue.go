package sqs

import (
	"errors"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
)

// queue is an existing queue, with the attributes that the actions on messages apply. It is never modified.
type queue struct {
	address
	own bool // the sidecar's identity has signed the mailbox's keys

	delay, wait    time.Duration
	allowance      redriveAllowance
	maxSize        int
	contentDedup   bool
	dedupPerGroup  bool
	zeroVisibility bool           // otherwise the visibility timeout is the mailbox's lease
	redrive        *redrivePolicy // nil if there is none

	plain, deployedRedrive bool // see access_redrive.go
}

// locate returns the address in a request's QueueUrl. It does not contact the cluster.
func (c *call) locate(queueURL string) (address, error) {
	if queueURL == "" {
		return address{}, missing("QueueUrl")
	}
	a, ok := c.names.address(strings.Clone(nameInURL(queueURL))) // caches keep the name, and the URL may be long
	if !ok {
		return a, errInvalidAddress.errorf("the QueueUrl does not end in the name of a queue. Get it with GetQueueUrl")
	}
	return a, nil
}

// queue returns the queue in a request's QueueUrl, as it was at most queueFresh ago.
func (c *call) queue(queueURL string) (*queue, error) {
	a, err := c.locate(queueURL)
	if err == nil {
		c.resolved, err = c.queueAt(a)
	}
	return c.resolved, err
}

func (c *call) queueAt(a address) (*queue, error) {
	return c.queues.get(c.ctx, a.mailbox, func() (*queue, error) {
		s, err := c.read(a)
		if err != nil {
			return nil, err
		}
		return &queue{
			address:        c.names.addressOf(a.mailbox),
			own:            s.Own,
			delay:          s.values.seconds(attrDelay),
			wait:           s.values.seconds(attrWait),
			allowance:      redriveAllowance(s.values[attrAllow]),
			maxSize:        s.values.number(attrMaxSize),
			contentDedup:   s.values[attrContentDedup] == "true",
			dedupPerGroup:  s.values[attrDedupScope] == "messageGroup",
			zeroVisibility: s.values[attrVisibility] == "0",
			redrive:        s.values.redrive(),

			plain: s.isPlainQueue(), deployedRedrive: s.hasDeployedRedrive(),
		}, nil
	})
}

// forget makes the next request for a queue ask the cluster.
func (a *API) forget(q *queue) { a.queues.forget(q.mailbox) }

// queueState is what the cluster says about a queue.
type queueState struct {
	client.MailboxDescription
	labels map[string]string
	values values
}

// read asks the cluster about a queue. Any permission on the mailbox is enough.
func (c *call) read(a address) (s queueState, err error) {
	if s.MailboxDescription, err = c.describe(a.mailbox); err != nil {
		return s, err
	}
	if s.labels, err = c.labels(a.mailbox); err != nil {
		return s, err
	}
	s.values, err = valuesOf(a, s.MailboxDescription, s.labels)
	return s, err
}

func (c *call) describe(mailbox string) (d client.MailboxDescription, err error) {
	cl, ctx, stop := c.cluster()
	defer stop()
	if owner := c.owners.of(mailbox); owner != "" {
		d, err = cl.DescribeMailboxOf(ctx, owner, mailbox)
	} else {
		d, err = cl.DescribeMailbox(ctx, mailbox)
	}
	if errors.Is(err, client.CodeNotFound) {
		err = &client.Error{Code: client.CodeNotFound, Outcome: client.Definite,
			Detail: "the queue's mailbox " + mailbox + " does not exist",
			Hint:   "The receiving service creates it with CreateQueue. Check the name and the sidecar's --sqs-prefix"}
	}
	return d, err
}

// labels returns the verified labels of a mailbox.
func (c *call) labels(mailbox string) (map[string]string, error) {
	cl, ctx, stop := c.cluster()
	defer stop()
	return cl.Labels(ctx, mailbox)
}

// updateLabels edits the labels of a mailbox. If another sidecar changes them concurrently, edit is called again.
func (c *call) updateLabels(mailbox string, edit func(labels map[string]string) error) error {
	cl, ctx, stop := c.cluster()
	defer stop()
	_, err := cl.UpdateLabels(ctx, mailbox, edit)
	return err
}
