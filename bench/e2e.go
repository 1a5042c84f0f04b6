package bench

import (
	"context"
	"errors"
	"fmt"
)

// EndToEnd measures messages from sending until their receivers have acknowledged them.
func EndToEnd(ctx context.Context, t Target, o Options) (*Report, error) {
	return endToEnd(ctx, "e2e", t, o, func(ctx context.Context, l *load) error { return l.receive(ctx, t.Receiver) })
}

// Patterns is [EndToEnd] with a few receivers for all mailboxes.
func Patterns(ctx context.Context, t Target, o Options) (*Report, error) {
	p, ok := t.(PatternTarget)
	if !ok {
		return nil, errors.New("this broker does not support wildcard subscriptions")
	}
	return endToEnd(ctx, "patterns", t, o, func(ctx context.Context, l *load) error { return l.receiveAll(ctx, p) })
}

func endToEnd(ctx context.Context, name string, t Target, o Options, receive func(context.Context, *load) error,
) (*Report, error) {
	if err := o.checkReceived(); err != nil {
		return nil, err
	}
	defer t.Close()
	senders, err := connect(ctx, t, o)
	if err != nil {
		return nil, err
	}
	defer closeAll(senders)
	l, ctx := newLoad(ctx, o, o.Runs, 0, true, true)
	defer l.fail(nil)
	if err := l.touch(ctx, senders); err != nil {
		return nil, err
	}
	err = receive(ctx, l)
	defer l.stopReceivers()
	if err != nil {
		return nil, err
	}
	return l.report(ctx, name, senders)
}

// checkReceived is Check for workloads that receive their own messages and recognise them.
func (o *Options) checkReceived() error {
	if err := o.Check(); err != nil {
		return err
	}
	if o.Size < stampedBytes {
		return fmt.Errorf("size must be at least %d, because received bodies carry a checksum", stampedBytes)
	}
	if least := int64(o.Size * o.Senders); o.Backlog > 0 && o.Backlog < least {
		return fmt.Errorf("--backlog must be at least %d bytes, which is one message of --size per sender", least)
	}
	return nil
}
