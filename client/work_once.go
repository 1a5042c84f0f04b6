package client

import (
	"context"
	"errors"
	"sync"
	"time"
)

// OnceStore remembers which messages have been handled. See [Once].
type OnceStore interface {
	// Do returns nil at once if key is recorded. Otherwise it calls handle, records key if that returns nil, and
	// returns its error, which it may wrap. Two calls with one key must not run handle at the same time: the second
	// waits, or returns [NotNow].
	//
	// A store in a database passes its transaction to handle in the context. Then the key and what the handler has
	// written are committed together or not at all.
	Do(ctx context.Context, key string, handle func(context.Context) error) error
}

// Once is middleware that acknowledges a message without calling the handler if the store knows that it was handled. It
// recognises a message that is delivered again, and one that its sender has sent again under the same [Key], however
// much later. Effects outside the store happen twice if the process dies before the key is recorded.
//
// Keys are text: the mailbox, the sender and the message's id, with spaces between them. Senders choose ids, so the id
// alone would let one sender suppress the messages of another.
func Once(store OnceStore) Middleware {
	return func(next Handler) Handler {
		return func(ctx context.Context, m *Message) error {
			return store.Do(ctx, m.Mailbox+" "+m.Sender+" "+m.ID.String(), func(ctx context.Context) error {
				err := next(ctx, m)
				if err == nil && m.nacked.Load() != nil {
					return errNacked
				}
				return err
			})
		}
	}
}

// errNacked keeps a store from recording a message that will come again.
var errNacked = errors.New("the handler has given its message back")

// MemoryOnce returns a store that remembers each key for the given time. It knows nothing of other processes, and
// forgets all when this one ends.
func MemoryOnce(keep time.Duration) OnceStore {
	return &memoryOnce{keep: keep, keys: map[string]chan struct{}{}}
}

type memoryOnce struct {
	keep time.Duration

	mu       sync.Mutex
	keys     map[string]chan struct{} // nil if the key is recorded; else closed when its handler has ended
	recorded []recordedKey            // oldest first
}

type recordedKey struct {
	key string
	at  time.Time
}

func (s *memoryOnce) Do(ctx context.Context, key string, handle func(context.Context) error) error {
	for ended, known := s.claim(key); known; ended, known = s.claim(key) {
		if ended == nil {
			return nil
		}
		select {
		case <-ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	handled := false
	defer func() { s.end(key, handled) }() // also after a panic
	err := handle(ctx)
	handled = err == nil
	return err
}

// claim returns what is known of a key. If nothing is, the key is the caller's until it calls end.
func (s *memoryOnce) claim(key string) (ended chan struct{}, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.recorded) > 0 && time.Since(s.recorded[0].at) > s.keep {
		delete(s.keys, s.recorded[0].key)
		s.recorded = s.recorded[1:]
	}
	if ended, known = s.keys[key]; !known {
		s.keys[key] = make(chan struct{})
	}
	return ended, known
}

func (s *memoryOnce) end(key string, handled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.keys[key])
	if delete(s.keys, key); handled {
		s.keys[key], s.recorded = nil, append(s.recorded, recordedKey{key, time.Now()})
	}
}
