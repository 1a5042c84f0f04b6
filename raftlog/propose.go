package raftlog

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/raftlog/journal"
)

// Proposal is a proposed entry whose result may still be pending.
type Proposal struct {
	data    []byte // nil once answered
	size    int64
	barrier bool // an empty entry that the machine never sees

	done   chan struct{} // closed when the fields below are set
	result any
	index  uint64
	term   uint64
	err    error
}

func newProposal(data []byte) *Proposal {
	return &Proposal{data: data, size: int64(len(data)), done: make(chan struct{})}
}

// Done returns a channel that is closed when the result is available.
func (p *Proposal) Done() <-chan struct{} { return p.done }

// Wait returns the state machine's result and the entry's index and term. Each error of this package documents whether
// the outcome is definite. If ctx is done first, the outcome is still open and Wait may be called again.
func (p *Proposal) Wait(ctx context.Context) (result any, index, term uint64, err error) {
	select {
	case <-p.done:
	default:
		select {
		case <-p.done:
		case <-ctx.Done():
			return nil, 0, 0, ctx.Err()
		}
	}
	return p.result, p.index, p.term, p.err
}

// fail completes the proposal with an error.
func (p *Proposal) fail(err error) {
	p.err = err
	close(p.done)
}

// proposalQueue submits proposals to Raft in the order in which they came, and collects the results in the same order,
// which is that of the log. The only way to wait for one of Raft's futures is to block, so one goroutine submits and
// another one collects.
type proposalQueue struct {
	raft  *raft.Raft
	limit int64
	pause time.Duration // before retrying entries that Raft refused during a transfer of leadership

	mu        sync.Mutex
	changed   *sync.Cond
	waiting   []*Proposal  // not submitted to Raft yet
	submitted []submission // submitted to Raft, the oldest first
	retries   []*Proposal  // refused because leadership was being transferred: they go first once submitted is empty
	holding   int          // transfers of leadership under way
	bytes     int64
	closing   bool
	ended     bool
	drained   chan struct{} // closed when closing and nothing is left
	stopped   chan struct{} // closed when ended is set
}

// submission is a proposal that was passed to Raft, with the future for its result.
type submission struct {
	*Proposal
	future raft.Future // nil while the goroutine that submits is still in Raft's call
}

func newProposalQueue(r *raft.Raft, limit int64, pause time.Duration) *proposalQueue {
	q := &proposalQueue{raft: r, limit: limit, pause: pause, drained: make(chan struct{}), stopped: make(chan struct{})}
	q.changed = sync.NewCond(&q.mu)
	return q
}

// add queues a proposal. It fails the proposal instead if the queue is closing or has reached its limit in bytes. The
// limit does not apply to barriers, which are few and empty.
func (q *proposalQueue) add(p *Proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closing:
		p.fail(ErrShutdown)
	case !p.barrier && q.bytes > 0 && q.bytes+p.size > q.limit:
		p.fail(ErrUnavailable)
	default:
		q.bytes += p.size
		q.waiting = append(q.waiting, p)
		q.changed.Broadcast()
	}
}

// submitProposals passes the waiting proposals to Raft, in order, until the queue is aborted.
func (q *proposalQueue) submitProposals() {
	for {
		p, ok := q.takeNextWaiting()
		if !ok {
			return
		}
		var f raft.Future
		if p.barrier {
			f = q.raft.Barrier(0)
		} else {
			f = q.raft.ApplyLog(raft.Log{Data: p.data}, 0)
		}
		setShutdownChannel(f, q.stopped)
		q.mu.Lock()
		if !q.ended {
			q.submitted[len(q.submitted)-1].future = f
			q.changed.Broadcast()
		}
		q.mu.Unlock()
	}
}

// takeNextWaiting blocks until a proposal may be submitted, moves it to the list of submitted ones and returns it.
// Proposals that Raft refused during a leadership transfer go first. It returns false once the queue is aborted.
func (q *proposalQueue) takeNextWaiting() (*Proposal, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		switch {
		case q.ended:
			return nil, false
		case q.holding > 0:
			q.changed.Wait()
		case len(q.retries) > 0 && len(q.submitted) == 0:
			q.mu.Unlock()
			time.Sleep(q.pause)
			q.mu.Lock()
			q.waiting = append(q.retries, q.waiting...)
			q.retries = nil
		case len(q.retries) == 0 && len(q.waiting) > 0:
			p := q.waiting[0]
			q.waiting[0] = nil
			q.waiting = q.waiting[1:]
			q.submitted = append(q.submitted, submission{Proposal: p})
			return p, true
		default:
			q.changed.Wait()
		}
	}
}

// setShutdownChannel makes a future's Error method return when stopped is closed, by setting its ShutdownCh field
// through reflection. It reports whether the future has that field. After a shutdown, Raft never answers an entry that
// it had not looked at or that its machine had not reached, because it leaves the field empty in the futures of
// entries.
func setShutdownChannel(f raft.Future, stopped chan struct{}) (able bool) {
	v := reflect.Indirect(reflect.ValueOf(f))
	if !v.CanSet() {
		return false // an error, which is answered already
	}
	place, known := shutdownFields.Load(v.Type())
	if !known { // looking a field up by name takes longer than all else that a proposal does here
		field, _ := v.Type().FieldByName("ShutdownCh")
		place, _ = shutdownFields.LoadOrStore(v.Type(), field)
	}
	field := place.(reflect.StructField)
	if field.Type != reflect.TypeOf(stopped) {
		return false
	}
	v.FieldByIndex(field.Index).Set(reflect.ValueOf(stopped))
	return true
}

// shutdownFields caches the field ShutdownCh of each type of future.
var shutdownFields sync.Map

// collectResults waits for Raft's result of each submitted proposal, in order, and settles the proposal. It runs until
// the queue is aborted.
func (q *proposalQueue) collectResults() {
	for {
		h, ok := q.awaitOldestSubmitted()
		if !ok {
			return
		}
		q.settleOldest(h, h.future.Error())
	}
}

// settleOldest completes the oldest submitted proposal with Raft's result. If Raft refused it because of a leadership
// transfer, it is queued for a retry instead.
func (q *proposalQueue) settleOldest(h submission, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended {
		return
	}
	q.submitted[0] = submission{}
	q.submitted = q.submitted[1:]
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		q.retries = append(q.retries, h.Proposal)
	} else {
		q.bytes -= h.size
		h.complete(err)
	}
	q.signalIfDrained()
	q.changed.Broadcast()
}

// pauseSubmissions stops passing proposals to Raft until release is called. It returns when Raft has answered the
// submitted ones, or after limit. During a leadership transfer Raft refuses entries, and may accept them again at any
// moment. Without the pause, refused entries would end up behind later ones.
func (q *proposalQueue) pauseSubmissions(limit time.Duration) (release func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.holding++
	late := false
	timer := time.AfterFunc(limit, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		late = true
		q.changed.Broadcast()
	})
	defer timer.Stop()
	for len(q.submitted) > 0 && !late && !q.ended {
		q.changed.Wait()
	}
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.holding--
		q.changed.Broadcast()
	}
}

// awaitOldestSubmitted blocks until the oldest submitted proposal has its future, and returns it. It returns false once
// the queue is aborted.
func (q *proposalQueue) awaitOldestSubmitted() (submission, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		if len(q.submitted) > 0 && q.submitted[0].future != nil {
			return q.submitted[0], true
		}
		if q.ended {
			return submission{}, false
		}
		q.changed.Wait()
	}
}

// complete finishes the proposal with the state machine's result, or with this package's error for Raft's error. Any
// error that is not known to be definite becomes [ErrLeadershipLost].
func (h submission) complete(err error) {
	h.data = nil
	switch {
	case err == nil:
		if f, ok := h.future.(raft.ApplyFuture); ok {
			h.index = f.Index()
			if o, ok := f.Response().(outcome); ok {
				if o.notApplied {
					h.fail(ErrLeadershipLost)
					return
				}
				h.result, h.term = o.result, o.term
			}
		}
		close(h.done)
	case errors.Is(err, raft.ErrNotLeader):
		h.fail(ErrNotLeader)
	case errors.Is(err, journal.ErrNoSpace):
		h.fail(ErrUnavailable) // nothing was written, nothing was sent
	default:
		h.fail(ErrLeadershipLost)
	}
}

// close makes the queue refuse new proposals. The channel drained is closed when all earlier ones are answered.
func (q *proposalQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closing = true
	q.signalIfDrained()
}

// signalIfDrained closes the channel drained if the queue is closing and has no proposal left. The caller holds the
// lock.
func (q *proposalQueue) signalIfDrained() {
	if !q.closing || len(q.submitted)+len(q.waiting)+len(q.retries) > 0 {
		return
	}
	select {
	case <-q.drained:
	default:
		close(q.drained)
	}
}

// abort fails all remaining proposals and ends the queue's goroutines, after Raft has stopped. Submitted proposals get
// [ErrLeadershipLost], because their outcome is unknown. The others get [ErrShutdown].
func (q *proposalQueue) abort() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ended = true
	close(q.stopped)
	for _, h := range q.submitted {
		h.fail(ErrLeadershipLost)
	}
	for _, p := range append(q.retries, q.waiting...) {
		p.fail(ErrShutdown)
	}
	q.submitted, q.retries, q.waiting, q.bytes = nil, nil, nil, 0
	q.changed.Broadcast()
}

// pendingBytes returns the size of all proposals that are not answered yet.
func (q *proposalQueue) pendingBytes() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}
