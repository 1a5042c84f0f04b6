package bench

import "context"

// Send measures durable sends. From the warm-up to the end of the last run, every sender keeps its number of messages
// in flight without a pause, to mailboxes chosen uniformly.
func Send(ctx context.Context, t Target, o Options) (*Report, error) { return sends(ctx, t, "send", o) }

// latencyRate is the default rate, in messages a second. It does not keep a machine busy.
const latencyRate = 2000

// FixedRate measures durable sends at a fixed rate.
func FixedRate(ctx context.Context, t Target, o Options) (*Report, error) {
	return sends(ctx, t, "latency", o)
}

// Single measures durable sends of one sender that waits for each answer.
func Single(ctx context.Context, t Target, o Options) (*Report, error) {
	o.Senders, o.InFlight, o.Mailboxes = 1, 1, 1
	return sends(ctx, t, "single", o)
}

func sends(ctx context.Context, t Target, name string, o Options) (*Report, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	defer t.Close()
	senders, err := connect(ctx, t, o)
	if err != nil {
		return nil, err
	}
	defer closeAll(senders)
	l, ctx := newLoad(ctx, o, o.Runs, 0, false, false)
	defer l.fail(nil)
	if err := l.touch(ctx, senders); err != nil {
		return nil, err
	}
	return l.report(ctx, name, senders)
}
