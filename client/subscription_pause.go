package client

import "context"

// PauseOn pauses the call when states delivers true, and resumes it with false or when the channel is closed. It is
// for handlers that pass their messages on to something that can stop answering. Each call needs a channel of its own,
// and reads it until it stops.
//
// A paused call takes no messages, and releases those that no handler has begun, without counting an attempt. Running
// handlers continue and keep their leases, and so does a batch that is being gathered.
func PauseOn(states <-chan bool) SubscribeOption {
	return subscribeFunc(func(o *subscribeOptions) { o.pauses = states })
}

// followPauses applies the states of [PauseOn] until the subscription stops.
func (s *subscription) followPauses() {
	for {
		select {
		case paused, open := <-s.opts.pauses:
			s.setPaused(paused)
			if !open {
				return
			}
		case <-s.running.Done():
			return
		}
	}
}

func (s *subscription) setPaused(paused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case paused == s.isPaused():
	case paused:
		s.resumed = make(chan struct{})
		notify(s.stuck)
	default:
		close(s.resumed)
		s.resumed = nil
		s.wake.Broadcast()
	}
}

// isPaused reports whether handlers must take no more messages. The caller holds the lock.
func (s *subscription) isPaused() bool { return s.resumed != nil }

// awaitResume waits until the subscription is not paused, or ctx ends. The subscription has no stream.
func (s *subscription) awaitResume(ctx context.Context) {
	for {
		s.mu.Lock()
		resumed := s.resumed
		s.mu.Unlock()
		if resumed == nil {
			return
		}
		select {
		case <-resumed:
		case <-s.stuck: // A slow node has delivered after the end of the stream.
			s.releaseQueue()
		case <-ctx.Done():
			return
		}
	}
}
