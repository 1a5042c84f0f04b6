package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// isolationWait is how long a subscription first holds up its other messages to get a suspect alone.
	isolationWait = time.Minute
	// isolationGrowth lengthens that wait after it was too short, so that a suspect gets its turn among long jobs.
	isolationGrowth = 4
)

// isolation keeps a handler that hangs from stopping the whole subscription through a suspect. The wait to handle a
// suspect alone has a limit, and after it the subscription postpones all suspects until the obstacle is gone. The
// subscription's lock guards it.
type isolation struct {
	wait       time.Duration // the limit of the next wait; 0 for isolationWait
	round      int           // counts the waits that the subscription's own handlers have outlasted
	stragglers int           // the messages of earlier rounds that workers are not done with
	crowded    bool          // the last wait has ended while another call of the client had a suspect
}

// noteFinished notes that a worker is done with a message.
func (i *isolation) noteFinished(in *incoming) {
	if in.round < i.round {
		i.stragglers--
	}
}

// isolate handles a suspect: a message that was held by processes that crashed, and may be the cause. It calls handle
// once the subscription handles no other message and the client no other suspect, and once the node knows that. A crash
// is then a failure of this message and of no other.
//
// Other subscriptions go on with their ordinary messages, because the handler may wait for one of them to answer. If
// the cause of the crashes is among their messages, it is a suspect too.
func (s *subscription) isolate(in *incoming, handle func()) {
	vacant := credit{messages: s.opts.atOnce() - 1} // idle handlers must leave messages to other receivers
	s.reserveCredit(vacant)
	defer func() {
		s.mu.Lock()
		s.isolating = false
		s.mu.Unlock()
		s.wake.Broadcast()
		s.reserveCredit(credit{}.minus(vacant))
		s.finishHandling(in)
	}()
	isAlone := s.mayIsolate() && s.awaitOwnHandlers(in) && s.awaitOtherSuspects()
	if isAlone {
		defer s.c.suspects.endTurn()
	}
	switch {
	case !isAlone && !s.isEnding():
		s.c.warn(in.from.name, "a suspected poison message was postponed, because it must be handled alone and "+
			"another handler is still running. If handlers hang, give them a time limit")
		v := postponeVerdict(in.d.lease)
		in.d.releaseItem()
		s.settleOnce(in, v, nil)
	case s.isEnding() || !s.announceAlone(in):
		s.release([]*incoming{in})
		beat.Sleep(s.running, releasePause)
	default:
		handle()
		s.awaitVerdicts() // if the next suspect crashed before the node had this verdict, both would have failed
	}
}

// mayIsolate reports whether the obstacle that has outlasted an earlier wait is gone.
func (s *subscription) mayIsolate() bool {
	isTaken := s.c.suspects.isTaken()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isolation.crowded = s.isolation.crowded && isTaken
	return s.isolation.stragglers == 0 && !s.isolation.crowded
}

// awaitOwnHandlers waits until a suspect is the only message that workers have, and reports whether it is.
func (s *subscription) awaitOwnHandlers(suspect *incoming) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, isOver := &s.isolation, false
	i.wait = max(i.wait, isolationWait)
	defer time.AfterFunc(i.wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		isOver = true
		s.wake.Broadcast()
	}).Stop()
	for s.begun > 1 && !s.closing && !isOver {
		s.wake.Wait()
	}
	if s.begun == 1 {
		i.wait = 0
		return true
	}
	i.wait *= isolationGrowth
	i.round++
	i.stragglers = s.begun - 1
	suspect.round = i.round
	return false
}

// awaitOtherSuspects waits until the client has no other suspect. If it reports true, the caller must end its turn.
func (s *subscription) awaitOtherSuspects() bool {
	ctx, cancel := context.WithTimeout(s.running, isolationWait)
	defer cancel()
	hasTurn := s.c.suspects.awaitTurn(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isolation.crowded = !hasTurn
	return hasTurn
}

// announceAlone tells the node that a message is about to be handled alone, and reports whether the node has noted it.
func (s *subscription) announceAlone(in *incoming) bool {
	s.mu.Lock()
	l := in.lease
	s.mu.Unlock()
	result := make(chan error, 1)
	v := verdict{kind: verdictExtend, leaseMillis: leaseMillis(s.opts.lease), alone: true}
	s.c.queueVerdict(settleKey{l.mailbox, l.id, v}, settleOp{seq: in.seq, then: func(err error) { result <- err }})
	select {
	case err := <-result:
		return err == nil
	case <-s.running.Done():
		return false
	}
}
