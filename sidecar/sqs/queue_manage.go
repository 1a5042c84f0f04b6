package sqs

import "github.com/sealmq/sealmq/client"

type getQueueURLInput struct {
	QueueName *string
	Account   string `json:"QueueOwnerAWSAccountId"` // As in URLs and ARNs, the account does not matter.
}

func (c *call) getQueueURL(in *getQueueURLInput) (*queueURLOutput, error) {
	if in.QueueName == nil {
		return nil, missing("QueueName")
	}
	a, ok := c.names.address(*in.QueueName)
	switch {
	case *in.QueueName == "":
		return nil, errInvalidParameterValue.errorf("the QueueName is empty")
	case !ok:
		return nil, errQueueDoesNotExist.errorf("no queue can have the name %s", shown(*in.QueueName))
	}
	if _, err := c.describe(a.mailbox); err != nil {
		return nil, err
	}
	return &queueURLOutput{c.url(a.name)}, nil
}

// queueInput is the input of the actions that take only a queue.
type queueInput struct {
	QueueURL string `json:"QueueUrl"`
}

func (c *call) deleteQueue(in *queueInput) (empty, error) {
	a, err := c.locate(in.QueueURL)
	if err != nil {
		return empty{}, err
	}
	if err := c.checkChoicesStay(a.mailbox, "delete"); err != nil {
		return empty{}, err
	}
	if err := c.checkKeysLastStays(a.mailbox); err != nil {
		return empty{}, err
	}
	defer c.queues.forget(a.mailbox)
	cl, ctx, stop := c.cluster()
	defer stop()
	return empty{}, cl.DeleteMailbox(ctx, a.mailbox)
}

// purgeQueue deletes the messages that SQS clients can see, and the dead letters of the mailbox except under
// [Options.PurgeSparesDead]. Its retained messages stay.
func (c *call) purgeQueue(in *queueInput) (empty, error) {
	a, err := c.locate(in.QueueURL)
	if err != nil {
		return empty{}, err
	}
	o := client.PurgeOptions{
		States: []client.MessageState{client.StateReady, client.StateLeased, client.StateDelayed, client.StateWaiting},

		Timeout:     c.backend.Timeout(),
		EvenIfEmpty: true, // Deleted messages have deduplication IDs too.
	}
	if c.purgeDead {
		o.States = append(o.States, client.StateDead)
	}
	_, err = c.backend.Client().PurgeMailbox(c.ctx, a.mailbox, o)
	return empty{}, err
}
