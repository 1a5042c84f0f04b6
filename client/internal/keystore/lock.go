package keystore

import (
	"sync"

	"github.com/sealmq/sealmq/client/internal/store"
)

// storeLock keeps other processes out of a key store, and lets goroutines of this one change the keys of different
// mailboxes at the same time: a disk syncs many files nearly as fast as one. They take the lock file in rounds, so that
// other processes get their turn in between.
type storeLock struct {
	mailboxes [64]sync.Mutex // which also bounds the files that are open
	file      store.Lock

	mu   sync.Mutex
	next *lockRound // waits for the lock file
}

type lockRound struct {
	begun   chan struct{}
	err     error // why it has no lock
	members sync.WaitGroup
}

// withMailbox runs change while nobody else changes the keys of a mailbox.
func (l *storeLock) withMailbox(path string, mailbox [16]byte, change func() error) error {
	own := &l.mailboxes[int(mailbox[0])%len(l.mailboxes)]
	own.Lock()
	defer own.Unlock()
	round := l.joinRound(path)
	defer round.members.Done()
	<-round.begun
	if round.err != nil {
		return round.err
	}
	return change()
}

// joinRound adds the caller to the round that waits for the lock file, and starts one if there is none.
func (l *storeLock) joinRound(path string) *lockRound {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next == nil {
		l.next = &lockRound{begun: make(chan struct{})}
		go l.holdForRound(path, l.next)
	}
	l.next.members.Add(1)
	return l.next
}

// holdForRound holds the lock file for all that have joined a round by the time that it gets it.
func (l *storeLock) holdForRound(path string, round *lockRound) {
	run := func() error {
		l.mu.Lock()
		l.next = nil
		l.mu.Unlock()
		close(round.begun)
		round.members.Wait()
		return nil
	}
	if err := l.file.With(path, run); err != nil {
		round.err = err
		run()
	}
}
