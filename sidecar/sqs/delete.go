package sqs

import (
	"errors"
	"sync"

	"github.com/sealmq/sealmq/client"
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
	errs := c.deleteAll(a, in.Entries)
	return batchResults(in.Entries, errs, idempotent, func(i int) batchEntry { return in.Entries[i].entry() })
}

// deleteAll deletes messages, and returns one error for each entry.
func (c *call) deleteAll(a address, entries []deleteEntry) []error {
	errs, parsed := make([]error, len(entries)), make([]string, len(entries))
	handles := make([]string, 0, len(entries))
	for i, e := range entries {
		if parsed[i], errs[i] = parseReceipt(a.mailbox, e.ReceiptHandle); errs[i] == nil {
			handles = append(handles, parsed[i])
		}
	}
	if len(handles) == 0 {
		return c.preferMissingQueue(a, errs...)
	}
	results := c.backend.Ack(c.ctx, handles...)
	var late sync.WaitGroup
	for i := range entries {
		if errs[i] != nil {
			continue
		}
		errs[i] = results[0]
		results = results[1:]
		if errors.Is(errs[i], client.CodeLeaseLost) {
			late.Go(func() { errs[i] = c.deleteLate(a, parsed[i]) })
		}
	}
	late.Wait()
	return errs
}
