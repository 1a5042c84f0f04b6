package journal

import "fmt"

// validateRequest checks a request against all requests that were accepted before, durable or not, and records its
// effect on the group's term, vote and base. A refused request changes nothing. A term or vote that the group already
// has is accepted, but leaves nothing to write.
func (w *writer) validateRequest(r *request) error {
	if r.prior != nil && r.prior.refused != nil {
		return r.prior.refused
	}
	if r.control.kind == recordDrop {
		return w.validateDrop(&r.control)
	}
	f := w.groups[r.group]
	if f == nil {
		if len(w.groups) >= MaxGroups {
			return fmt.Errorf("adding group %d to the %d existing groups: %w", r.group, MaxGroups, ErrTooLarge)
		}
		f = &acceptedState{base: 1}
	}
	var err error
	switch r.control.kind {
	case recordVote:
		err = w.acceptVote(f, r)
	case recordBase:
		err = f.acceptBase(r)
	case recordTruncate:
	default:
		if first := r.entries[0].Index; first < f.base {
			err = fmt.Errorf("appending index %d below the base %d: %w", first, f.base, ErrStale)
		}
	}
	if err == nil {
		w.groups[r.group] = f
	}
	return err
}

// validateDrop returns ErrNeeded if a log still has entries in the segment that rec drops. If the segment is already
// gone, it clears rec, so that nothing is written.
func (w *writer) validateDrop(rec *record) error {
	if _, there := findClosed(w.j.closed, rec.index); !there {
		*rec = record{}
		return nil
	}
	for id, g := range w.j.state.groups {
		if from, to := g.runsInSegment(rec.index); from < to && g.runs[to-1].last >= w.groups[id].base {
			return fmt.Errorf("dropping segment %d, which contains entry %d of group %d: %w",
				rec.index, g.runs[to-1].last, id, ErrNeeded)
		}
	}
	return nil
}

// acceptBase raises the group's base to that of the request. It returns ErrStale if that would lower it.
func (f *acceptedState) acceptBase(r *request) error {
	if r.control.index < f.base {
		return fmt.Errorf("lowering the base to %d from %d: %w", r.control.index, f.base, ErrStale)
	}
	f.base = r.control.index
	return nil
}

// acceptVote checks that a new term or vote does not move backwards, stores it in f, and rewrites the request's record
// to hold both. A new term keeps the last vote, and a vote raises the current term to its own. If nothing changes, it
// clears the record.
func (w *writer) acceptVote(f *acceptedState, r *request) error {
	rec, now := &r.control, f.ballot
	next := now
	r.voted = true
	if rec.candidate == "" {
		if rec.term < now.term {
			return fmt.Errorf("lowering the term to %d from %d: %w", rec.term, now.term, ErrStale)
		}
		next.term = rec.term
	} else {
		if rec.voteTerm < now.voteTerm || (rec.voteTerm == now.voteTerm && rec.candidate != now.candidate) {
			return fmt.Errorf("already voted in term %d or in a later term: %w", rec.voteTerm, ErrStale)
		}
		next = ballot{term: max(now.term, rec.voteTerm), voteTerm: rec.voteTerm, candidate: rec.candidate}
	}
	if next == now {
		*rec = record{}
		return nil
	}
	if err := w.checkVotesFit(r.group, next); err != nil {
		return err
	}
	f.ballot = next
	*rec = record{kind: recordVote, group: r.group, term: next.term, voteTerm: next.voteTerm, candidate: next.candidate}
	return nil
}

// checkVotesFit returns ErrTooLarge if the terms and votes of all groups would not fit in the mark once group has the
// ballot next.
func (w *writer) checkVotesFit(group uint16, next ballot) error {
	m := mark{votes: map[uint16]ballot{group: next}}
	for id, f := range w.groups {
		if id != group && f.term > 0 {
			m.votes[id] = f.ballot
		}
	}
	_, err := m.encode()
	return err
}
