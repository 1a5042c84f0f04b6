package sqs

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
)

// visibilityFields are the parameters for one message.
type visibilityFields struct {
	ReceiptHandle     string
	VisibilityTimeout *int
}

type changeVisibilityInput struct {
	QueueURL string `json:"QueueUrl"`
	visibilityFields
}

func (c *call) changeMessageVisibility(in *changeVisibilityInput) (empty, error) {
	a, err := c.locate(in.QueueURL)
	if err != nil {
		return empty{}, err
	}
	return empty{}, c.changeVisibility(a, &in.visibilityFields)
}

type visibilityEntry struct {
	batchEntry
	visibilityFields
}

func (c *call) changeMessageVisibilityBatch(in *batchInput[visibilityEntry]) (*batchOutput[batchEntry], error) {
	a, err := c.locate(in.QueueURL)
	if err != nil {
		return nil, err
	}
	if err := in.check(); err != nil {
		return nil, err
	}
	errs := make([]error, len(in.Entries))
	var changes sync.WaitGroup // the client puts concurrent changes into shared requests
	for i := range in.Entries {
		changes.Go(func() { errs[i] = c.changeVisibility(a, &in.Entries[i].visibilityFields) })
	}
	changes.Wait()
	return batchResults(in.Entries, errs, idempotent, func(i int) batchEntry { return in.Entries[i].entry() })
}

// changeVisibility extends or shortens a lease, so that the receipt handle stays valid. A timeout of 0 ends the lease.
func (c *call) changeVisibility(a address, f *visibilityFields) error {
	if f.VisibilityTimeout == nil {
		return missing("VisibilityTimeout")
	}
	handle, err := parseReceipt(a.mailbox, f.ReceiptHandle)
	if err = cmp.Or(err, checkRange("VisibilityTimeout", f.VisibilityTimeout, 0, maxVisibilitySeconds)); err != nil {
		return c.preferMissingQueue(a, err)[0]
	}
	if *f.VisibilityTimeout == 0 {
		err = c.backend.Nack(c.ctx, []string{handle}, "")[0]
	} else {
		err = c.backend.Extend(c.ctx, time.Duration(*f.VisibilityTimeout)*time.Second, handle)[0]
	}
	if errors.Is(err, client.CodeLeaseLost) {
		return c.changeVisibilityLate(a, handle, time.Duration(*f.VisibilityTimeout)*time.Second)
	}
	return err
}
