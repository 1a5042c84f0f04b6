package server

import (
	"sync"
	"sync/atomic"
	"time"
)

// followers are the replays that wait for new messages in the mailboxes of one group.
type followers struct {
	waiting atomic.Int32 // lets a send skip the lock while there are none

	mu sync.Mutex
	by map[[16]byte]*followed
}

// followed is the followers of one mailbox since its last wake-up.
type followed struct {
	woken chan struct{}
	count int
}

// watch returns a channel that is closed by the next wake-up for a mailbox. The caller must call stop.
func (f *followers) watch(mailbox [16]byte) (woken <-chan struct{}, stop func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.by[mailbox]
	if w == nil {
		if f.by == nil {
			f.by = map[[16]byte]*followed{}
		}
		w = &followed{woken: make(chan struct{})}
		f.by[mailbox] = w
		f.waiting.Add(1)
	}
	w.count++
	return w.woken, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		w.count--
		if w.count == 0 && f.by[mailbox] == w {
			f.wakeAndRemove(mailbox)
		}
	}
}

// wake wakes the followers of a mailbox.
func (f *followers) wake(mailbox [16]byte) {
	if f.waiting.Load() == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.by[mailbox] != nil {
		f.wakeAndRemove(mailbox)
	}
}

// wakeAll wakes the followers of every mailbox.
func (f *followers) wakeAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for mailbox := range f.by {
		f.wakeAndRemove(mailbox)
	}
}

// wakeAndRemove wakes the followers of a mailbox and removes their entry. The caller holds the lock.
func (f *followers) wakeAndRemove(mailbox [16]byte) {
	close(f.by[mailbox].woken)
	delete(f.by, mailbox)
	f.waiting.Add(-1)
}

// followerWritesEvery is how often the followers of a group can make it write its pending changes, however many they
// are. It is also the most latency that this adds to a follower.
const followerWritesEvery = 50 * time.Millisecond

// sharedWriteOut lets many readers share few write-outs.
type sharedWriteOut struct {
	mu   sync.Mutex
	last time.Time
	next *plannedWriteOut // has not begun; nil if nobody waits
}

type plannedWriteOut struct {
	done chan struct{}
	err  error
}

// await returns when a call of write has finished that began after await was called.
func (s *sharedWriteOut) await(write func() error) error {
	s.mu.Lock()
	w, due := s.next, s.last.Add(followerWritesEvery)
	if w != nil {
		s.mu.Unlock()
		<-w.done
		return w.err
	}
	w = &plannedWriteOut{done: make(chan struct{})}
	s.next = w
	s.mu.Unlock()
	time.Sleep(time.Until(due))
	s.mu.Lock()
	s.next, s.last = nil, time.Now()
	s.mu.Unlock()
	w.err = write()
	close(w.done)
	return w.err
}
