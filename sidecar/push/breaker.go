package push

import (
	"sync"
	"time"
)

const (
	// maxUnanswered bounds the messages that a breaker remembers.
	maxUnanswered = 4096
	// maxOutageDelay bounds the delay of a message whose request has failed at once during an outage.
	maxOutageDelay = 5 * time.Minute
)

// A breaker is a circuit breaker. It decides whether a request without an answer is the failure of its message, or
// part of an outage. An accepted connection does not tell, because a TCP forwarder accepts it for a dead application.
// A reverse proxy's 502 or 504 counts as no answer.
//
// It numbers the requests as they begin. An answer proves only that the webhook was up when its request began, because
// an application that shuts down still finishes its requests.
type breaker struct {
	mu         sync.Mutex
	begun      uint64            // the newest request
	answered   uint64            // the newest request that has an answer
	unanswered map[string]uint64 // for each message, the value of begun when it last got no answer

	first   string // the message that began the current series of failures, or ""
	firstAt uint64 // the value of begun at that time
	open    bool   // the series has different messages
}

// beginRequest returns the number of a new request.
func (b *breaker) beginRequest() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.begun++
	return b.begun
}

// noteAnswer takes an answer of the webhook, and reports whether it ends an outage.
func (b *breaker) noteAnswer(request uint64, message string) (recovered bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.unanswered, message)
	b.answered = max(b.answered, request)
	if request > b.firstAt {
		recovered = b.open
		b.first, b.open = "", false
	}
	return recovered
}

// noteSilence takes a request without an answer, and reports whether it is part of an outage.
func (b *breaker) noteSilence(message string) (outage bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	previous, again := b.unanswered[message]
	if b.unanswered == nil || len(b.unanswered) >= maxUnanswered {
		b.unanswered = map[string]uint64{}
	}
	b.unanswered[message] = b.begun
	switch {
	case again && b.answered > previous: // The webhook has answered others between two attempts of this message.
		return false
	case b.first == "":
		b.first, b.firstAt = message, b.begun
	case b.first != message:
		b.open = true
	}
	return b.open
}

func (b *breaker) isOpen() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open
}

// chooseDelay returns how long to postpone a message during an outage. The messages that were tried may all be poison,
// so the delay grows until they leave a turn to another one. took is the duration of the request.
func (b *breaker) chooseDelay(attempts int, took time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	allTurns := time.Duration(len(b.unanswered)+1) * (took + lastPause)
	return doubled(firstPostponement+took, min(allTurns, maxOutageDelay+10*took), attempts)
}
