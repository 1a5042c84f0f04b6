package server

import (
	"math"

	"github.com/sealmq/sealmq/broker/internal/census"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// logStalls predicts which expired messages of a snapshot become dead letters because their key is stalled. If the
// state machine deletes one after all, a reader has seen it a few minutes too long, and has missed nothing.
type logStalls struct {
	rows    storage.Reader
	mailbox *storage.Mailbox
	state   *storage.MailboxState

	until map[[8]byte]uint64 // the results of readStalledUntil; a strict mailbox has only the zero key
	dying map[uint64]bool    // by sequence number
}

// noteExpired adds an expired message to dying if it has expired during a stall.
func (s *logStalls) noteExpired(p *storage.Peeked) (err error) {
	var key [8]byte
	switch {
	case machine.Strict(s.mailbox):
	case p.Parked != nil && p.Parked.Rules.Ordered:
		key = p.Parked.Rules.Key
	default:
		return nil
	}
	if s.until == nil {
		s.until, s.dying = map[[8]byte]uint64{}, map[uint64]bool{}
	}
	if _, known := s.until[key]; !known {
		s.until[key], err = s.readStalledUntil(key)
	}
	if uint64(p.NotAfterMinutes) <= s.until[key] {
		s.dying[p.Seq] = true
	}
	return err
}

// readStalledUntil returns the Unix minute in which the last stall of a key ended, or the highest value if it lasts.
func (s *logStalls) readStalledUntil(key [8]byte) (uint64, error) {
	number := s.mailbox.Number
	if machine.Strict(s.mailbox) {
		passDead := census.PassesDead(s.mailbox)
		first, err := s.rows.StrictBlockers(number, s.state, passDead)
		if s.state.Dead > s.state.Features.Order.Skipped && !passDead || len(first) > 0 && first[0].Stalls() {
			return math.MaxUint64, err
		}
		return s.state.Features.Order.StrictStalledUntil, err
	}
	queue, err := s.rows.OrderKey(number, key)
	if err != nil {
		return 0, err
	}
	first, err := s.rows.Find(number, queue.First, storage.Retention{})
	if queue.Dead > 0 || queue.Count > 1 && first.Stalls() {
		return math.MaxUint64, err
	}
	return queue.StalledUntil, err
}
