package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/process"
	"github.com/sealmq/sealmq/storage"
)

// loanIdle is how long a loan lasts without a question, on a node that cannot tell whether the run is still going on.
const loanIdle = 2 * time.Minute

// lender lends this node's replicas to the node that the control group has chosen to write a backup, and to no other.
type lender struct {
	node *Node
	work sync.WaitGroup

	mu    sync.Mutex
	ctx   context.Context // nil unless the node is running
	loans map[uint16]*loan
}

// loan is a group that another node is reading.
type loan struct {
	run      storage.BackupRun
	ctx      context.Context
	cancel   context.CancelCauseFunc
	heard    atomic.Int64 // when the last question came, in Unix seconds
	requests chan loanQuestion
	pages    chan []byte

	answering       chan struct{} // holds a token while a question uses the following fields
	asked, answered uint64        // turns
	answer          []byte        // of the turn that was answered last

	page []byte // the page that serve is filling
}

// run ends the loans of runs that are over, and all loans when the node stops.
func (d *lender) run(ctx context.Context) {
	n := d.node
	d.mu.Lock()
	d.ctx, d.loans = ctx, map[uint16]*loan{}
	d.mu.Unlock()
	for background.NextBeat(ctx, n.backups.look()) == nil {
		d.mu.Lock()
		for group, l := range d.loans {
			if l.run.Point != n.control.Backups().Run.Point {
				l.cancel(errOvertaken)
				delete(d.loans, group)
			} else if !n.control.Fresh() && time.Since(time.Unix(l.heard.Load(), 0)) > loanIdle {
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

// answer answers seedLoan.
func (d *lender) answer(from string, group uint16, payload []byte) ([]byte, error) {
	q, err := parseLoanQuestion(payload)
	if err != nil || group == controlGroup || int(group) > d.node.o.Groups {
		return nil, errSeedMessage
	}
	switch l := d.find(from, group, &q); {
	case l != nil:
		return l.take(&q, d.node.o.RaftTimeout/2), nil
	case q.what == loanOpen:
		return loanAnswer(loanWait), nil // this node has not heard of the run yet
	}
	return loanFailure("the node was restarted during the backup, or the backup is over"), nil
}

// find returns the loan that a question belongs to, or nil. The first question begins the loan.
func (d *lender) find(from string, group uint16, q *loanQuestion) *loan {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx == nil {
		return nil
	}
	run, before := d.node.control.Backups().Run, d.loans[group]
	switch {
	case run.Point != q.point || run.Node != from:
		return nil
	case before != nil && before.run.Point == q.point:
		return before
	case q.what != loanOpen:
		return nil
	case before != nil:
		before.cancel(errOvertaken)
	}
	l := &loan{
		run: run, requests: make(chan loanQuestion, 1), pages: make(chan []byte, 1), answering: make(chan struct{}, 1),
	}
	l.ctx, l.cancel = context.WithCancelCause(d.ctx)
	l.heard.Store(time.Now().Unix())
	d.loans[group] = l
	d.work.Go(func() { l.cancel(l.serve(d.node, group)) })
	return l
}

// take returns the answer to a question. It waits for a page only briefly, so that the connection does not time out.
func (l *loan) take(q *loanQuestion, patience time.Duration) []byte {
	select {
	case l.answering <- struct{}{}:
		defer func() { <-l.answering }()
	default:
		return loanAnswer(loanWait)
	}
	l.heard.Store(time.Now().Unix())
	streaming := l.answered > 0 && l.answer[1] == loanMore
	switch {
	case l.ctx.Err() != nil:
		return loanFailure(context.Cause(l.ctx).Error())
	case q.turn == l.answered:
		return l.answer
	case q.turn != l.answered+1 || (q.what == loanNext) != streaming:
		return loanFailure("the requests for the group are out of order")
	case q.turn > l.asked && !streaming:
		l.requests <- *q // there is room, because the previous request is complete
	}
	l.asked = q.turn
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case l.answer = <-l.pages:
		l.answered = q.turn
		return l.answer
	case <-l.ctx.Done():
		return loanFailure(context.Cause(l.ctx).Error())
	case <-timer.C:
		return loanAnswer(loanWait)
	}
}

// serve carries out requests until the loan ends, and returns the reason for the end.
func (l *loan) serve(n *Node, group uint16) error {
	reader, index, err := n.backups.runner.read(l.ctx, l.cancel, group, l.run.Point, n.pointPatience()/holderShare)
	if err != nil {
		return err
	}
	defer reader.close()
	for released := false; ; {
		select {
		case <-l.ctx.Done():
			return context.Cause(l.ctx)
		case q := <-l.requests:
			if released && q.what < loanRelease {
				return errSeedMessage
			}
			released, l.page = released || q.what == loanRelease, loanAnswer(loanMore)
			if err := l.carryOut(&q, reader, index); err != nil {
				return err
			}
			if err := l.send(loanLast); err != nil {
				return err
			}
		}
	}
}

func (l *loan) carryOut(q *loanQuestion, reader groupReader, index uint64) error {
	switch q.what {
	case loanOpen:
		return l.addNumber(index)
	case loanRows:
		return reader.rows(func(key, row []byte) error {
			err := l.makeRoom(len(key) + len(row))
			l.page = codec.AppendBytes(codec.AppendBytes(l.page, key), row)
			return err
		})
	case loanHasPoint:
		has, err := reader.hasPoint([16]byte(codec.AppendU64(codec.AppendU64(nil, q.numbers[0]), q.numbers[1])))
		if l.page = append(l.page, 0); has {
			l.page[loanHeadBytes] = 1
		}
		return err
	case loanWeigh:
		liveBytes, messages, err := reader.weigh(q.numbers)
		for _, number := range append([]int64{messages}, liveBytes...) {
			if err == nil {
				err = l.addNumber(uint64(number))
			}
		}
		return err
	case loanRelease:
		return reader.releaseRows()
	case loanBodies:
		return reader.bodies(q.numbers[0], q.numbers[1], func(b backup.Body) error {
			err := l.makeRoom(len(b.Record))
			l.page = b.Append(l.page)
			return err
		})
	case loanSecrets:
		return reader.secrets(q.numbers[0], func(s backup.Secret) error {
			err := l.makeRoom(len(s.Keyring))
			l.page = s.Append(l.page)
			return err
		})
	}
	return reader.check()
}

func (l *loan) addNumber(number uint64) error {
	err := l.makeRoom(0)
	l.page = codec.AppendUvarint(l.page, number)
	return err
}

// recordSlack is an upper bound for the fields of a record that have a fixed maximum size.
const recordSlack = 128

// makeRoom sends the page if a record with this many bytes of variable size does not fit.
func (l *loan) makeRoom(bytes int) error {
	if len(l.page) == loanHeadBytes || len(l.page)+bytes+recordSlack <= loanPageBytes {
		return nil
	}
	err := l.send(loanMore)
	l.page = append(make([]byte, 0, loanPageBytes), loanAnswer(loanMore)...)
	process.Yield()
	return err
}

func (l *loan) send(state uint8) error {
	l.page[1] = state
	select {
	case l.pages <- l.page:
		return nil
	case <-l.ctx.Done():
		return context.Cause(l.ctx)
	}
}
