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

func (p *Proposal) fail(err error) {
	p.err = err
	close(p.done)
}

// proposalQueue gives proposals to Raft in the order in which they came, and takes the answers in the same order, which
// is that of the log. The only way to wait for one of Raft's futures is to block, so there are two goroutines: one
// hands proposals over, the other waits for answers.
type proposalQueue struct {
	raft  *raft.Raft
	limit int64
	pause time.Duration // before retrying entries that Raft refused during a transfer of leadership

	mu        sync.Mutex
	changed   *sync.Cond
	waiting   []*Proposal  // not handed to Raft
	submitted []submission // handed to Raft, the oldest first
	retries   []*Proposal  // refused because leadership was being transferred: they go first once handed is empty
	holding   int          // transfers of leadership under way
	bytes     int64
	closing   bool
	ended     bool
	drained   chan struct{} // closed when closing and nothing is left
	stopped   chan struct{} // closed when ended is set
}

type submission struct {
	*Proposal
	future raft.Future // nil while the goroutine that hands over is still in Raft's call
}

func newProposalQueue(r *raft.Raft, limit int64, pause time.Duration) *proposalQueue {
	q := &proposalQueue{raft: r, limit: limit, pause: pause, drained: make(chan struct{}), stopped: make(chan struct{})}
	q.changed = sync.NewCond(&q.mu)
	return q
}

// add queues a proposal. The limit does not apply to barriers: they are few and have no bytes.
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

// submitProposals gives waiting proposals to Raft until the pipeline ends.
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

// takeNextWaiting moves the oldest waiting proposal to handed.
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
			q.waiting[0], q.waiting = nil, q.waiting[1:]
			q.submitted = append(q.submitted, submission{Proposal: p})
			return p, true
		default:
			q.changed.Wait()
		}
	}
}

// setShutdownChannel makes a future's Error return when stopped is closed. After a shutdown, Raft never answers an
// entry that it had not looked at or that its machine had not reached. Other futures stop waiting when their ShutdownCh
// is closed. The futures of entries have that field too, but Raft leaves it empty.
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

// collectResults takes Raft's answers until the pipeline ends.
func (q *proposalQueue) collectResults() {
	for {
		h, ok := q.awaitOldestSubmitted()
		if !ok {
			return
		}
		q.settleOldest(h, h.future.Error())
	}
}

// settleOldest completes the oldest proposal that Raft has, or keeps it to be tried again.
func (q *proposalQueue) settleOldest(h submission, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended {
		return
	}
	q.submitted[0], q.submitted = submission{}, q.submitted[1:]
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		q.retries = append(q.retries, h.Proposal)
	} else {
		q.bytes -= h.size
		h.complete(err)
	}
	q.signalIfDrained()
	q.changed.Broadcast()
}

// pauseSubmissions keeps proposals from Raft until release is called. It returns when Raft has answered the ones that
// it has, or after limit. During a transfer of leadership Raft refuses entries, and then accepts them again at any
// moment: without hold, the refused ones would end up behind later ones.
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

// awaitOldestSubmitted returns the oldest proposal that Raft has.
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

// complete turns Raft's answer into that of the proposal. Unless an error is known to be definite, the outcome is
// unknown.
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

// close makes the pipeline refuse new proposals. The channel drained is closed when all earlier ones are answered.
func (q *proposalQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closing = true
	q.signalIfDrained()
}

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

// abort stops the goroutines, after Raft has stopped. Proposals that Raft still has will not be answered, so their
// outcome is unknown. Those that Raft never had are refused.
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
