package bench

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// The phases of a run of Recover. Each has a row of the meters.
const (
	phaseAway    = iota // a leader was killed
	phaseBack           // it runs again and catches up
	phaseRestart        // all nodes were killed at once and started again
	phases
)

// Recover measures how long messages wait when nodes are killed under load.
func Recover(ctx context.Context, t Target, o Options) (*Report, error) {
	if err := o.checkReceived(); err != nil {
		return nil, err
	}
	if o.Nodes == nil {
		return nil, errNotOwn
	}
	defer t.Close()
	senders, err := connect(ctx, t, o)
	if err != nil {
		return nil, err
	}
	defer closeAll(senders)
	operator, err := client.Connect(ctx, o.Nodes.operator)
	if err != nil {
		return nil, err
	}
	defer operator.Close()
	if o.Backlog > 0 {
		if err := fill(ctx, o, senders); err != nil {
			return nil, err
		}
	}
	series := o.HasFailovers()
	if series {
		o.Runs = 1
	}
	l, ctx := newLoad(ctx, o, o.Runs*phases, 0, false, false)
	defer l.fail(nil)
	if err := l.touch(ctx, senders); err != nil {
		return nil, err
	}
	l.start(ctx, senders)
	runs := make([]stretch, o.Runs)
	o.Progress("warming up for %v", o.Warmup)
	if err = beat.Sleep(ctx, o.Warmup); err == nil && series {
		return l.failovers(ctx, operator, senders)
	}
	for i := 0; i < o.Runs && err == nil; i++ {
		o.Progress("run %d of %d", i+1, o.Runs)
		err = l.recoverOnce(ctx, operator, i, &runs[i])
	}
	if ended := l.end(ctx); err == nil {
		err = ended
	}
	if err != nil {
		return nil, err
	}
	report := newReport("recover", o)
	for i := range runs {
		s := &runs[i]
		s.histogram = newHistogram()
		for phase := range phases {
			of := stretch{histogram: newHistogram()}
			for _, m := range l.meters {
				m.addTo(&of, i*phases+phase)
			}
			longest := float64(of.histogram.Max()) / 1e6
			switch phase {
			case phaseAway:
				s.FailoverS = longest
			case phaseRestart:
				s.RestartS = longest
			}
			s.Messages, s.Errors = s.Messages+of.Messages, s.Errors+of.Errors
			s.histogram.Merge(of.histogram)
		}
		report.Runs = append(report.Runs, s.row(&o))
	}
	report.summarize()
	return report, nil
}

// fill leaves a backlog in the mailboxes.
func fill(ctx context.Context, o Options, senders []Sender) error {
	o.Rate = 0
	l, ctx := newLoad(ctx, o, 1, int(o.Backlog/int64(o.Size*o.Senders)), true, false)
	defer l.fail(nil)
	o.Progress("%d messages are queued", l.waiting.Load())
	l.start(ctx, senders)
	return l.wait(ctx)
}

// recoverOnce takes the cluster through all phases.
func (l *load) recoverOnce(ctx context.Context, operator *client.Client, number int, s *stretch) (err error) {
	nodes := l.o.Nodes
	if s.before, err = takeSample(&l.o); err != nil {
		return err
	}
	stop, err := l.o.measuring()
	if err != nil {
		return err
	}
	victim, _, err := nodes.leader(ctx, operator, sealmqMailbox(0))
	if err != nil {
		return err
	}
	l.o.Progress("killing the leader %s", victim)
	l.run.Store(int32(number*phases + phaseAway))
	if err := nodes.kill(victim); err != nil {
		return err
	}
	if err := beat.Sleep(ctx, l.o.Duration); err != nil {
		return err
	}
	if err := l.onTime(ctx); err != nil {
		return err
	}
	l.o.Progress("restarting it")
	l.run.Store(int32(number*phases + phaseBack))
	began := time.Now()
	if err := nodes.start(ctx); err != nil {
		return err
	}
	if err := nodes.catchUp(ctx, operator, victim); err != nil {
		return err
	}
	s.CatchUpS = time.Since(began).Seconds()
	if err := l.onTime(ctx); err != nil {
		return err
	}
	if err := stop(); err != nil {
		return err
	}
	l.o.Progress("killing and restarting all nodes")
	l.run.Store(int32(number*phases + phaseRestart))
	if err := nodes.killAll(); err != nil {
		return err
	}
	if err := nodes.start(ctx); err != nil {
		return err
	}
	if err := l.onTime(ctx); err != nil {
		return err
	}
	s.after, err = takeSample(&l.o)
	return err
}

// onTime returns when messages are answered quickly again. On a slow machine they never are, so the limit grows with
// the time that has passed. A message that is stalled ages faster than the limit grows.
func (l *load) onTime(ctx context.Context) error {
	const long = 100 * time.Millisecond
	began := time.Now()
	for quiet := 0; quiet < 5; quiet++ { // once is not enough: a message that is about to be sent has no place yet
		if err := beat.Sleep(ctx, long); err != nil {
			return err
		}
		if l.oldest() > max(long, time.Since(began)/8) {
			quiet = 0
		}
	}
	return nil
}
