package bench

import (
	"context"
	"fmt"
	"time"
)

// drainWithin limits a run: if the backlog has not been received by then, a message is lost.
const drainWithin = time.Hour

// DrainPriorities is the workload in the report of a [Drain] with priorities.
const DrainPriorities = "drain-priorities"

// Drain measures how fast an old backlog is received.
func Drain(ctx context.Context, t Target, o Options) (*Report, error) {
	name := "drain"
	if o.Priorities {
		name = DrainPriorities
	}
	return drain(ctx, name, t, o, t.Receiver, nil)
}

// drain fills the mailboxes, calls filled unless it is nil, and measures how fast the receivers get the backlog.
func drain(
	ctx context.Context, name string, t Target, o Options, open openReceiver, filled func(context.Context, *load) error,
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
	report := newReport(name, o)
	for i := range o.Runs {
		if err := drainOnce(ctx, o, senders, open, filled, i, report); err != nil {
			return nil, err
		}
	}
	return report, nil
}

func drainOnce(
	ctx context.Context, o Options, senders []Sender, open openReceiver, filled func(context.Context, *load) error,
	number int, report *Report,
) error {
	l, ctx := newLoad(ctx, o, 1, int(o.Backlog/int64(o.Size*o.Senders)), true, false)
	defer l.fail(nil)
	if o.drainKeys > 0 {
		l.order = newOrder(o.drainKeys, o.Senders)
	}
	if number == 0 {
		if err := l.touch(ctx, senders); err != nil {
			return err
		}
	}
	o.Progress("run %d of %d: %d messages are queued", number+1, o.Runs, l.waiting.Load())
	l.start(ctx, senders)
	if err := l.wait(ctx); err != nil {
		return err
	}
	if filled != nil {
		if err := filled(ctx, l); err != nil {
			return err
		}
	}
	if o.Nodes != nil {
		o.Dirs = o.Nodes.dirs()
	}
	if len(o.Dirs) > 0 {
		if err := forgetPages(o.Dirs); err != nil {
			return err
		}
	}
	stop, err := o.measuring()
	if err != nil {
		return err
	}
	o.Progress("receiving them")
	var run stretch
	if run.before, err = takeSample(&o); err != nil {
		return err
	}
	l.run.Store(0)
	err = l.receive(ctx, open)
	defer l.stopReceivers()
	if err == nil {
		run.PerSecond, err = l.watch(ctx, 0, drainWithin, l.drained)
	}
	if err == nil {
		run.after, err = takeSample(&o)
	}
	if err != nil {
		return err
	}
	if left := l.waiting.Load(); left > 0 {
		return fmt.Errorf("%d messages did not arrive within %v", left, drainWithin)
	}
	l.finish(report, []stretch{run})
	return stop()
}
