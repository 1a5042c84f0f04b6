package sqs

import (
	"context"
	"fmt"

	"github.com/sealmq/sealmq/sidecar/backend"
)

// DeadLetterMailbox returns the mailbox to which a new sidecar would move the messages of a queue.
func DeadLetterMailbox(ctx context.Context, b *backend.Backend, name string) (string, error) {
	c := &call{API: &API{backend: b}, ctx: ctx}
	q, err := c.queue(name)
	if err == nil {
		q, err = c.deadLetterQueue(q)
	}
	if err != nil {
		return "", err
	}
	return q.mailbox, nil
}

// SettingsForMessages returns what a new sidecar would apply to the messages of a queue.
func SettingsForMessages(ctx context.Context, b *backend.Backend, name string) (string, error) {
	q, err := (&call{API: &API{backend: b}, ctx: ctx}).queue(name)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("own=%v fifo=%v delay=%v wait=%v size=%d content=%v group=%v zero=%v redrive=%v", q.own, q.fifo,
		q.delay, q.wait, q.maxSize, q.contentDedup, q.dedupPerGroup, q.zeroVisibility, q.redrive), nil
}
