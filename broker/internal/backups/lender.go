package backups

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/storage"
)

// loanIdle is how long a loan lasts without a request, on a node that cannot tell whether the run is still going on.
const loanIdle = 2 * time.Minute

// lender lends this node's replicas to the node that the control group has chosen to write a backup, and to no other.
type lender struct {
	*env
	runner *runner
	work   sync.WaitGroup

	mu    sync.Mutex
	ctx   context.Context // nil unless the node is running
	loans map[uint16]*loan
}

// loan is a group that another node is reading.
type loan struct {
	run      storage.BackupRun
	ctx      context.Context
	cancel   context.CancelCauseFunc
	heard    atomic.Int64 // when the last request came, in Unix seconds
	requests chan peerrpc.Request
	pages    chan peerrpc.LoanPage

	answering       chan struct{}    // holds a token while a request uses the following fields
	asked, answered uint64           // the latest turns that were requested and answered
	answer          peerrpc.LoanPage // of the turn that was answered last

	// Only the goroutine of serveLoan uses these fields.
	reader   groupReader
	index    uint64 // of the entry with the point
	released bool   // the scan of the rows at the point is over
	page     []byte // the records that have not been sent yet
}

// run ends the loans of runs that are over, and all loans when the node stops.
func (d *lender) run(ctx context.Context) {
	d.mu.Lock()
	d.ctx = ctx
	d.loans = map[uint16]*loan{}
	d.mu.Unlock()
	for background.NextBeat(ctx, d.pollInterval()) == nil {
		d.mu.Lock()
		for group, l := range d.loans {
			if l.run.Point != d.node.Control().Backups().Run.Point {
				l.cancel(errOvertaken)
				delete(d.loans, group)
			} else if !d.node.Control().Fresh() && time.Since(time.Unix(l.heard.Load(), 0)) > loanIdle {
				l.cancel(errNotFresh)
			}
		}
		d.mu.Unlock()
	}
	d.mu.Lock()
	d.ctx = nil
	d.mu.Unlock()
	d.work.Wait()
}

// HandleLoan serves a page of a group to the node that writes a backup.
func (b *Service) HandleLoan(from string, call *peerrpc.Loan) error {
	part, err := loanParts.Decode(call.Part)
	if err != nil || call.Group == controlGroup || int(call.Group) > b.o.Groups {
		return peerrpc.ErrMalformed
	}
	switch l := b.lender.findLoan(from, call); {
	case l != nil:
		call.Reply = l.answerTurn(call.Turn, part, b.o.RaftTimeout/2)
	case call.Opens():
		call.Reply.State = peerrpc.LoanWait // This node has not heard of the run yet.
	default:
		call.Reply = loanFailure("the node was restarted during the backup, or the backup is over")
	}
	return nil
}

// loanFailure returns the page that ends a loan with a reason.
func loanFailure(reason string) peerrpc.LoanPage {
	return peerrpc.LoanPage{State: peerrpc.LoanFailed, Data: []byte(reason)}
}

// findLoan returns the loan that a call belongs to, or nil. The first call begins the loan.
func (d *lender) findLoan(from string, call *peerrpc.Loan) *loan {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx == nil {
		return nil
	}
	run := d.node.Control().Backups().Run
	before := d.loans[call.Group]
	switch {
	case run.Point != call.Point || run.Node != from:
		return nil
	case before != nil && before.run.Point == call.Point:
		return before
	case !call.Opens():
		return nil
	case before != nil:
		before.cancel(errOvertaken)
	}
	l := newLoan(d.ctx, run)
	d.loans[call.Group] = l
	d.work.Go(func() { l.cancel(d.serveLoan(l, call.Group)) })
	return l
}

// newLoan returns a loan for a run, which ends with ctx at the latest.
func newLoan(ctx context.Context, run storage.BackupRun) *loan {
	l := &loan{
		run: run, requests: make(chan peerrpc.Request, 1), pages: make(chan peerrpc.LoanPage, 1),
		answering: make(chan struct{}, 1),
	}
	l.ctx, l.cancel = context.WithCancelCause(ctx)
	l.heard.Store(time.Now().Unix())
	return l
}

// answerTurn returns the page of a turn. It waits for the page only briefly, so that the connection does not time out.
func (l *loan) answerTurn(turn uint64, part peerrpc.Request, timeout time.Duration) peerrpc.LoanPage {
	select {
	case l.answering <- struct{}{}:
		defer func() { <-l.answering }()
	default:
		return peerrpc.LoanPage{State: peerrpc.LoanWait}
	}
	l.heard.Store(time.Now().Unix())
	streaming := l.answer.State == peerrpc.LoanMore
	_, wantsNext := part.(*peerrpc.LoanNext)
	switch {
	case l.ctx.Err() != nil:
		return loanFailure(context.Cause(l.ctx).Error())
	case turn == l.answered:
		return l.answer
	case turn != l.answered+1 || wantsNext != streaming:
		return loanFailure("the requests for the group are out of order")
	case turn > l.asked && !streaming:
		l.requests <- part // There is room, because the previous part is complete.
	}
	l.asked = turn
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case l.answer = <-l.pages:
		l.answered = turn
		return l.answer
	case <-l.ctx.Done():
		return loanFailure(context.Cause(l.ctx).Error())
	case <-timer.C:
		return peerrpc.LoanPage{State: peerrpc.LoanWait}
	}
}

// serveLoan produces the requested parts until the loan ends, and returns the reason for the end.
func (d *lender) serveLoan(l *loan, group uint16) (err error) {
	l.reader, l.index, err = d.runner.openReplica(l.ctx, l.cancel, group, l.run.Point, d.o.PointTimeout/holderShare)
	if err != nil {
		return err
	}
	defer l.reader.close()
	for {
		select {
		case <-l.ctx.Done():
			return context.Cause(l.ctx)
		case part := <-l.requests:
			l.page = nil
			if err := loanParts.Dispatch(l, part); err != nil {
				return err
			}
			if err := l.sendPage(peerrpc.LoanLast); err != nil {
				return err
			}
		}
	}
}
