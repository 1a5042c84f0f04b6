package server

import (
	"cmp"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// searchNames is how many names may begin as a pattern does for a search to look each of them up. With more, it
	// passes over the states of the whole group, which costs far less for each.
	searchNames = 1024
	// searchPart is how many states are passed over in one go.
	searchPart = 1024
)

// searchMailboxes finds the subscription's mailboxes that have messages ready, or leased if withLeased is set. It
// counts as a listing of the principal. Meanwhile the subscription delivers from those that it knows.
//
// It begins anywhere. Otherwise programs that take a few messages and end would never get past the first mailboxes.
func (p *patternReceiver) searchMailboxes(withLeased bool) {
	place := p.conn.account.listings
	if !place.acquire(p.over, time.Time{}) {
		return
	}
	defer place.release()
	s := patternSearch{p, p.conn.listingPace(), withLeased}
	defer s.pace.chargeAndPause()
	if err := s.run(); err != nil {
		p.fail(err)
		return
	}
	p.group.patterns.mu.Lock()
	p.searching = false
	p.group.patterns.mu.Unlock()
	p.signal()
}

type patternSearch struct {
	receiver   *patternReceiver
	pace       *pace
	withLeased bool
}

// run searches a snapshot of the group by names, or by scanning all mailboxes if too many names have the pattern's
// prefix.
func (s *patternSearch) run() error {
	rows, closer, err := s.receiver.group.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	if done, err := s.scanByNames(rows); done || err != nil {
		return err
	}
	return s.scanByStates(rows)
}

// scanByStates visits the mailboxes of the whole group that have messages, starting at a random one. The group must
// have mailboxes.
func (s *patternSearch) scanByStates(rows storage.Reader) error {
	g, err := rows.Group()
	if err != nil {
		return err
	}
	start := rand.Uint64N(g.NextMailbox)
	if err := s.scanRange(rows, start, math.MaxUint64); err != nil {
		return err
	}
	return s.scanRange(rows, 0, start)
}

// scanRange visits the mailboxes that have messages and whose numbers are in [from, to).
func (s *patternSearch) scanRange(rows storage.Reader, from, to uint64) (err error) {
	look := func(mb *storage.Mailbox, state *storage.MailboxState) error {
		if mb.Number >= to {
			return storage.ErrStop
		}
		return s.visitMailbox(mb, state)
	}
	for done := false; !done && err == nil; done = from == 0 || from >= to {
		from, err = rows.Occupied(from, searchPart, look)
		err = cmp.Or(err, s.step())
	}
	return err
}

// scanByNames visits the mailboxes whose names match the pattern, in random order. It visits none and returns false if
// more than searchNames names have the pattern's prefix.
func (s *patternSearch) scanByNames(rows storage.Reader) (done bool, err error) {
	names, err := rows.Names(storage.AllNames())
	if err != nil {
		return false, err
	}
	defer func() { err = cmp.Or(err, names.Close()) }()
	within, n := spansOf([]string{s.receiver.pattern})[0], 0
	var matching []string
	for name := names.Seek(within.from); name != "" && name < within.to; name = names.Next() {
		n++
		if n > searchNames {
			return false, nil
		}
		if wire.Matches(s.receiver.pattern, name) {
			matching = append(matching, name)
		}
	}
	rand.Shuffle(len(matching), func(i, j int) { matching[i], matching[j] = matching[j], matching[i] })
	for _, name := range matching {
		var state storage.MailboxState
		mb, err := rows.MailboxByName(name)
		if err == nil {
			state, err = rows.MailboxState(mb.Number)
		}
		if err == nil {
			err = s.visitMailbox(&mb, &state)
		}
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			return false, err
		}
	}
	return true, nil
}

// visitMailbox announces a mailbox to the group's wildcard subscriptions if this one wants it and it has ready
// messages, or leased ones if the search includes those.
func (s *patternSearch) visitMailbox(mb *storage.Mailbox, state *storage.MailboxState) error {
	if ready := state.Ready(); (ready > 0 || s.withLeased && state.Leased > 0) && s.receiver.wantsMailbox(mb) {
		s.receiver.group.wakePatterns(mb.ID, ready)
	}
	return s.step()
}

// step throttles the search. It returns an error if the subscription or its connection has ended.
func (s *patternSearch) step() error {
	if s.receiver.hasEnded() {
		return errConnClosing
	}
	return s.pace.pauseIfDue()
}
