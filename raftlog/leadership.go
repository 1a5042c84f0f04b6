package raftlog

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// LeaderState is the leadership of a group as seen by this node.
type LeaderState struct {
	Group uint16
	Term  uint64
	// Leader is the name of the leader, or "" if it is unknown.
	Leader string
	// Leading is true if this node is the leader and has applied an entry of the current term. It has then also applied
	// all entries that were committed in earlier terms.
	Leading bool
}

// eventsHeld is how many events wait for a slow callback before the oldest are dropped. Every event is the whole state,
// so only history is lost.
const eventsHeld = 64

// leadership tracks who leads the group. One goroutine works out the state and drains Raft's channel, because Raft
// blocks when that is full. Another one makes the callbacks, so a callback may take its time and may propose.
type leadership struct {
	group     uint16
	raft      *raft.Raft
	proposals *proposalQueue
	retry     time.Duration
	aside     *atomic.Bool // see [Host.SetAside]

	won      chan bool             // Raft's NotifyCh
	observed chan raft.Observation // only wakes trackState

	state atomic.Pointer[LeaderState]

	mu     sync.Mutex
	events []LeaderState
	wake   chan struct{}
}

func newLeadership(group uint16, retry time.Duration) *leadership {
	l := &leadership{
		group: group, retry: retry,
		won: make(chan bool, 8), observed: make(chan raft.Observation, 1), wake: make(chan struct{}, 1),
	}
	l.state.Store(&LeaderState{Group: group})
	return l
}

// attach gives the tracker its group's Raft instance and proposal queue, and subscribes it to Raft's changes of leader
// and state.
func (l *leadership) attach(r *raft.Raft, q *proposalQueue, aside *atomic.Bool) {
	l.raft, l.proposals, l.aside = r, q, aside
	r.RegisterObserver(raft.NewObserver(l.observed, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	}))
}

// trackState publishes a new [LeaderState] whenever the term or the leader changes, until stop is closed. When this
// node wins an election, it proposes a barrier, and reports Leading only once the barrier is applied.
func (l *leadership) trackState(stop <-chan struct{}) {
	var barrier *Proposal // proposed in barrierTerm, to be applied before this node counts as leading
	var barrierTerm, readyTerm uint64
	for {
		term, leader, leads := l.current()
		if l.aside.Load() {
			leader, leads = "", false
			readyTerm = 0 // If the node leads again in this term, it first applies what it has proposed before.
		}
		if leads && readyTerm != term && barrier == nil {
			barrier, barrierTerm = newProposal(nil), term
			barrier.barrier = true
			l.proposals.add(barrier)
		}
		l.publish(LeaderState{Group: l.group, Term: term, Leader: nodeOf(leader), Leading: leads && readyTerm == term})

		var proposed <-chan struct{}
		if barrier != nil {
			proposed = barrier.done
		}
		select {
		case <-stop:
			l.publish(LeaderState{Group: l.group, Term: term})
			return
		case <-l.won:
		case <-l.observed:
		case <-proposed:
			// The barrier is an entry of barrierTerm only if the term has not changed in between.
			now, _, leads := l.current()
			switch {
			case !leads || now != barrierTerm:
			case barrier.err == nil:
				readyTerm = barrierTerm
			default:
				l.waitBeforeRetry(stop)
			}
			barrier = nil
		}
	}
}

// wakeTracker makes trackState compute the leadership state again. It does not block.
func (l *leadership) wakeTracker() {
	select {
	case l.observed <- raft.Observation{}:
	default:
	}
}

// waitBeforeRetry pauses trackState before it proposes a failed barrier again. It drains Raft's notifications
// meanwhile, so that Raft does not block.
func (l *leadership) waitBeforeRetry(stop <-chan struct{}) {
	timer := time.NewTimer(l.retry)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			return
		case <-stop:
			return
		case <-l.won:
		case <-l.observed:
		}
	}
}

// current returns the term, its leader and whether this node leads, all read within one term. Raft names the leader a
// moment after it begins to lead, and may forget the name a moment before it ends: only in between this node leads.
func (l *leadership) current() (term uint64, leader string, leads bool) {
	for {
		term = l.raft.CurrentTerm()
		leads = l.raft.State() == raft.Leader
		_, id := l.raft.LeaderWithID()
		if l.raft.CurrentTerm() == term {
			return term, string(id), leads && id != ""
		}
	}
}

// publish makes s the current state and queues it for the callback. If this node leads in two terms, publish also
// queues a state in between in which it does not lead.
func (l *leadership) publish(s LeaderState) {
	old := *l.state.Load()
	if s == old {
		return
	}
	if s.Leading && old.Leading {
		l.enqueueEvent(LeaderState{Group: s.Group, Term: s.Term, Leader: s.Leader})
	}
	l.state.Store(&s)
	l.enqueueEvent(s)
}

// enqueueEvent queues a state for the callback, and drops the oldest one if the queue is full.
func (l *leadership) enqueueEvent(s LeaderState) {
	l.mu.Lock()
	if len(l.events) == eventsHeld {
		l.events = append(l.events[:0], l.events[1:]...)
	}
	l.events = append(l.events, s)
	l.mu.Unlock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// deliverEvents calls events with each queued state, in order. It returns when stop is closed and the queue is empty.
func (l *leadership) deliverEvents(events func(LeaderState), stop <-chan struct{}) {
	for {
		l.mu.Lock()
		batch := l.events
		l.events = nil
		l.mu.Unlock()
		for _, s := range batch {
			events(s)
		}
		if len(batch) > 0 {
			continue
		}
		select {
		case <-l.wake:
		case <-stop:
			l.mu.Lock()
			done := len(l.events) == 0
			l.mu.Unlock()
			if done {
				return
			}
		}
	}
}
