package sqs

import (
	"errors"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

type deleteMessageInput struct {
	QueueURL      string `json:"QueueUrl"`
	ReceiptHandle string
}

func (c *call) deleteMessage(in *deleteMessageInput) (empty, error) {
	a, err := c.locate(in.QueueURL)
	if err != nil {
		return empty{}, err
	}
	return empty{}, c.deleteAll(a, []deleteEntry{{ReceiptHandle: in.ReceiptHandle}})[0]
}

type deleteEntry struct {
	batchEntry
	ReceiptHandle string
}

func (c *call) deleteMessageBatch(in *batchInput[deleteEntry]) (*batchOutput[batchEntry], error) {
	a, err := c.locate(in.QueueURL)
	if err != nil {
		return nil, err
	}
	if err := in.check(); err != nil {
		return nil, err
	}
	return batchResults(in.Entries, c.deleteAll(a, in.Entries), func(i int) batchEntry { return in.Entries[i].entry() })
}

// deleteAll deletes messages, and returns one error for each entry.
func (c *call) deleteAll(a address, entries []deleteEntry) []error {
	errs, receipts := make([]error, len(entries)), make([]receipt, len(entries))
	handles := make([]string, 0, len(entries))
	for i, e := range entries {
		if receipts[i], errs[i] = parseReceipt(a.mailbox, e.ReceiptHandle); errs[i] == nil {
			handles = append(handles, receipts[i].handle)
		}
	}
	if len(handles) == 0 {
		return errs
	}
	results := c.backend.Ack(c.ctx, handles...)
	for i := range entries {
		if errs[i] == nil {
			errs[i], results = c.deleted(a, receipts[i].message, results[0]), results[1:]
		}
	}
	return errs
}

// deleted turns the result of an ack into the result of a delete.
//
// The cluster refuses an ack after the lease has ended. In a standard queue, Amazon deletes the message all the same,
// and a worker that is always slower than its visibility timeout depends on that. The sidecar therefore remembers the
// delete, and acknowledges the next delivery of the message instead of returning it.
func (c *call) deleted(a address, message messageKey, err error) error {
	switch late := errors.Is(err, client.CodeLeaseLost); {
	case err == nil && a.fifo:
		c.messages.fifoDeletes.put(message, struct{}{})
	case late && a.fifo:
		if _, repeated := c.messages.fifoDeletes.get(message); repeated {
			return nil
		}
		return errReceiptHandleIsInvalid.errorf("the receipt handle has expired with the visibility timeout, so the " +
			"message may be delivered again. Extend the timeout with ChangeMessageVisibility before it ends")
	case late:
		c.messages.lateDeletes.put(message, struct{}{})
		return nil
	}
	return err
}

// wasDeletedLate reports whether a delete of a message is remembered, under its digest or under its ID.
func (c *call) wasDeletedLate(q *queue, m *client.Message, handle string) bool {
	short, digest := wire.CutHandle(handle)
	if digest == "" { // The delete may have had a receipt handle from another sidecar.
		handle = wire.JoinHandle(short, m.Digest())
	}
	marked, _ := splitHandle(m.ID, handle)
	_, byDigest := c.messages.lateDeletes.get(messageKey{q.mailbox, m.Seq, marked})
	_, byID := c.messages.lateDeletes.get(messageKey{q.mailbox, m.Seq, m.ID})
	return byDigest || byID
}
