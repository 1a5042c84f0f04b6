package client

import (
	"context"
	"time"
)

// Work calls handle for each message of a mailbox until ctx ends. It is [Client.Subscribe] with the defaults that a
// fleet of workers needs, and takes the same options:
//
//   - It takes only as many messages as its handlers are about to begin, and leaves the others to other workers. See
//     [FairShare].
//   - When ctx ends, running handlers have 20 s to finish. Then their context ends, and what they give up goes back to
//     the mailbox at no cost to the message. See [Grace].
//   - It returns 25 s after the end of ctx at the latest. See [StopWithin].
//   - A panic is a failure of its message, and the work goes on. See [Recover].
//
// A message that was held during two crashes of a process is handled alone the next time, whatever the [Concurrency].
// Only a crash in that state is a failure, so a message that ends the process takes no other one with it.
//
// A handler returns nil for "done", an error for "failed, try again", or [NotNow] or [NeverAgain]. Failures, panics and
// deaths go to [Options.OnEvent] and to the logger. A message may be handled more than once; see [Once].
//
// Work returns nil after ctx has ended and all was settled in time.
//
// mailbox may be a pattern such as "billing.>"; see [IsPattern].
func (c *Client) Work(ctx context.Context, mailbox string, handle Handler, opts ...SubscribeOption) error {
	return c.subscribe(ctx, mailbox, handle, nil, workDefaults(), opts)
}

func workDefaults() subscribeOptions {
	return subscribeOptions{concurrency: 1, graceful: true, recover: true}
}

// Middleware wraps a [Handler] in another. See [Use].
type Middleware func(next Handler) Handler

// Hooks are called around each message that a handler gets, for metrics. Either may be nil. They run in the handler's
// goroutine, so they must be quick, and safe for concurrent use. Their panics are not recovered. See [Observe].
type Hooks struct {
	Begin func(*Message)
	End   func(Handled) // once for each Begin, also after a panic
}

// Handled says how the handling of a message ended. The nodes may not have the verdict yet.
type Handled struct {
	Message *Message
	Verdict Verdict
	Err     error         // what the handler returned; it has [CodePanic] after a panic
	Took    time.Duration // in the handler; in a batch, for all its messages
}
