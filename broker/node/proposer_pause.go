package node

import (
	"context"
	"errors"
	"time"
)

var errPauseOver = errors.New("the pause has ended")

// pause is an entry that is reserved for one command. Until the pause ends, the entry and all later commands wait in
// the proposer's queue. Earlier commands go on.
type pause struct {
	proposer *proposer
	entry    *openEntry // nil once the pause has ended; the proposer's lock guards it
	result   chan entryPosition
}

// entryPosition is the place of an entry in the log, or the reason why that is unknown.
type entryPosition struct {
	index, term uint64
	err         error
}

// beginPause reserves the next entry. The pause ends by itself after limit.
func (p *proposer) beginPause(limit time.Duration) (*pause, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, ErrStopping
	}
	s := &pause{proposer: p, entry: p.queueEntry(), result: make(chan entryPosition, 1)}
	s.entry.pause = s
	time.AfterFunc(limit, s.Resume)
	p.changed.Broadcast()
	return s, nil
}

// Resume ends the pause without a command, unless it has ended already.
func (s *pause) Resume() { s.endWith() }

// commitFirst ends the pause with a command, which precedes all that have waited, and waits until it is applied.
func (s *pause) commitFirst(ctx context.Context, command func([]byte) []byte) entryPosition {
	if !s.endWith(Command{command, Nobody{}}) {
		return entryPosition{err: errPauseOver}
	}
	select {
	case at := <-s.result:
		return at
	case <-ctx.Done():
		return entryPosition{err: context.Cause(ctx)}
	}
}

// endWith fills the reserved entry and lets it leave. It returns false if the pause has ended before.
func (s *pause) endWith(commands ...Command) bool {
	p := s.proposer
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.entry == nil {
		return false
	}
	for _, c := range commands {
		p.appendCommand(s.entry, c)
	}
	s.entry = nil
	p.changed.Broadcast()
	return true
}
