package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// checkSendingKey returns an error if receivers would refuse new messages, because the organisation has replaced the
// client's key. During the overlap, it returns when that will be so by this machine's clock. Without enforced names,
// each receiver's pins decide, and a sender cannot know them.
func (d *directory) checkSendingKey(ctx context.Context) (until time.Time, _ *Error) {
	self := d.c.self()
	q, err := d.lookupFor(self.Name, "")
	if err != nil || !q.ofName.enforced || wire.CheckPrincipal(self.Name) != nil {
		return time.Time{}, err
	}
	q.enough = func(_, _ []*org.Statement) bool { return true }
	keys, _, failed := d.find(ctx, q)
	if len(keys) == 0 && failed != nil && failed.Retryable {
		return time.Time{}, failed
	}
	now := d.c.now()
	v := org.Judge(keys, self.Name, self.Keys(), now)
	if !v.Other || v.Until.IsZero() {
		return time.Time{}, nil
	}
	// Receivers go by the time at which the nodes have stored a message.
	if until = v.Until.Add(-sealedFor - d.c.transport.Skew()); now.Before(until) {
		return until, nil
	}
	// This must not wrap pinstore.ErrUnsigned, for which a topic would only skip the subscriber.
	e := errs.New(CodeKeyChanged, nil,
		"the organisation has replaced this identity's key, so receivers would refuse the message")
	e.Hint = "Deploy the service's current credentials file or identity.key to this host, and restart the program"
	return time.Time{}, e
}
